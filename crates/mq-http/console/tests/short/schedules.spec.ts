import { create } from "@bufbuild/protobuf";
import { timestampNow } from "@bufbuild/protobuf/wkt";
import { createClient } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-web";
import { ListSchedulesResponseSchema, ScheduleService } from "../../src/gen/mq/v1/schedule_service_pb";
import type { Cluster } from "../cluster";
import { change, expect, expectUsable, follow, fulfill, press, test } from "../fixtures";

const MARKUP = "<img src=x onerror=alert(1)>";

/** Starts a broker with the topic `reports`, and returns a client for its schedules. */
async function start(cluster: Cluster) {
  await cluster.start();
  cluster.mqctl("topic create reports -p 1");
  return createClient(ScheduleService, createConnectTransport({ baseUrl: cluster.url }));
}

test("a schedule is created, paused, run, resumed and deleted", async ({ page, cluster }) => {
  const client = await start(cluster);
  const dialog = page.getByRole("dialog");
  const row = page.getByRole("row", { name: /^nightly/ });
  await page.goto(`${cluster.url}#/schedules`);

  await press(page, "Create schedule");
  const fields = { Name: " nightly ", Topic: "reports ", "Cron expression": "0 2 29 2 *", Value: "sales" };
  for (const [label, text] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(text);
  await dialog.getByLabel("Time zone").fill("Europe/Atlantis");
  await expect(dialog.getByRole("alert")).toContainText("Europe/Atlantis");
  await expectUsable(page);
  await dialog.getByLabel("Time zone").fill("Europe/Berlin");
  await page.keyboard.press("Enter");
  await expect(row).toContainText(/0 2 29 2 \*\s*Europe\/Berlin.*\d{4}-0[23]-\d\d/);
  await expect(row.getByRole("link", { name: "reports" })).toHaveAttribute("href", "#/topics/reports");

  await press(page, "Create schedule");
  for (const [label, text] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(text);
  await expect(dialog.getByRole("alert")).toContainText("already exists");
  await press(page, "Cancel");

  await change(page, "Pause nightly");
  await expect(row).toContainText("paused");
  await change(page, "Run nightly");
  expect(cluster.mqctl("consume reports -o start:end")).toBe("sales\n");
  await change(page, "Resume nightly");
  await expect(row).not.toContainText("paused");

  cluster.mqctl("topic delete reports --yes");
  await follow(page, "Overview");
  await follow(page, "schedule nightly");
  await expect(row).toContainText("blocked");
  await change(page, "Delete nightly", {}, "nightly");
  await expect(page.getByText("No schedules match")).toBeVisible();
  expect((await client.listSchedules({})).schedules).toEqual([]);
});

test("an edit keeps the bytes of the record, and overwrites no other change", async ({ page, cluster }) => {
  const client = await start(cluster);
  const stored = async () => (await client.listSchedules({})).schedules[0].schedule;
  const [key, value] = [Uint8Array.of(), Uint8Array.of(0xff, 0, 13)];
  const headers = [{ key: "a=b\nc", value: Uint8Array.of(0xfe) }, { key: "null" }];
  await client.setSchedule({ schedule: { name: "raw", topic: "reports", everyMs: 86_400_001n, key, value, headers } });
  const original = await stored();
  await page.goto(`${cluster.url}#/schedules`);

  await change(page, "Edit raw", {
    "Input encoding": "text",
    Headers: "a=b c=fe\nnull\nnew=one",
    "Ticks missed in an outage": "skip",
    "If the previous job is unfinished": "skip",
  });
  const added = expect.objectContaining({ key: "new", value: new TextEncoder().encode("one") });
  const edited = await stored();
  expect(edited).toEqual({
    ...original,
    headers: [...original.headers, added],
    skipMissed: true,
    skipIfUnfinished: true,
  });

  await page.reload();
  await press(page, "Edit raw");
  await page.getByLabel("Or an interval").fill("2h");
  await expect(page.locator("dialog .command")).toContainText("2h");
  await client.setSchedule({ schedule: original });
  await press(page, "Save");
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText("has changed since it was shown");
  expect(await stored()).toEqual(original);
});

test("the list has pages and filters, and shows the state of a schedule as text", async ({ page, cluster }) => {
  const client = await start(cluster);
  const names = Array.from({ length: 52 }, (_, index) => `s${100 + index}`);
  await Promise.all(names.map((name) => client.setSchedule({ schedule: { name, topic: "reports", cron: "@yearly" } })));
  const shown = page.locator("tbody strong");
  await page.goto(`${cluster.url}#/schedules`);

  await press(page, "Next");
  await expect(shown).toHaveText(names.slice(50));
  await page.getByLabel("Exact name").fill("s107");
  await expect(shown).toHaveText(["s107"]);
  await page.getByLabel("Exact topic").fill("other");
  await expect(page.getByText("No schedules match")).toBeVisible();

  const info = {
    schedule: { name: "hidden", topic: "reports", everyMs: 90_000n },
    recordHidden: true,
    partition: 2,
    lastRun: { time: timestampNow(), offset: 7n },
    lastSkipTime: timestampNow(),
    problem: MARKUP,
  };
  const response = create(ListSchedulesResponseSchema, { schedules: [info] });
  await page.route("**/ListSchedules", (route) => fulfill(route, ListSchedulesResponseSchema, response));
  await page.goto(`${cluster.url}#/schedules`);
  await expect(page.locator("tbody td")).toContainText([MARKUP, "every 1m30s", "skipped"]);
  await expect(page.locator("tbody a").last()).toHaveAttribute("href", "#/topics/reports?record=2%2F7");
  await expectUsable(page);
  await press(page, "Edit hidden");
  await expect(page.locator(".toast")).toContainText("its record is hidden");
  await expect(page.getByRole("dialog")).toBeHidden();
});
