// What holds for every dialog: a creation replaces nothing, text is read alike, and Enter submits.

import type { Locator, Page } from "@playwright/test";
import { PASSWORD } from "../cluster";
import { change, expect, follow, logIn, press, test } from "../fixtures";

/** Opens a dialog and fills it in. */
async function fill(page: Page, button: string, fields: Record<string, string>): Promise<Locator> {
  await press(page, button);
  const dialog = page.getByRole("dialog");
  for (const [label, text] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(text);
  return dialog;
}

async function expectRefused(page: Page, button: string, fields: Record<string, string>, reason: string | RegExp) {
  const dialog = await fill(page, button, fields);
  await expect(dialog.getByRole("alert"), button).toContainText(reason);
  await expect(dialog.locator("[type=submit]")).toBeDisabled();
  await press(page, "Cancel");
}

test("a name that is taken while its dialog is open, or before, is refused", async ({ page, cluster }) => {
  await cluster.start({ enforced: true });
  cluster.mqctl("topic create t");
  await page.goto(cluster.url);
  await logIn(page, "admin", PASSWORD);

  const creations: [string, string, Record<string, string>, string][] = [
    ["routing", "New policy", { Definition: '{"max-length": 9}' }, 'policy set a ^old {"max-length":1}'],
    ["routing", "New virtual host", { Description: "new" }, "vhost create a --description old"],
    ["routing", "New exchange", {}, "exchange create a"],
    ["routing", "New queue", {}, "queue declare a"],
    ["schedules", "Create schedule", { Topic: "t", "Or an interval": "9d" }, "schedule set a t --every 1d"],
    ["access", "Create user", {}, "user create a --role reader --no-password"],
    ["access?tab=roles", "Create role", {}, "role create a"],
  ];
  for (const [path, button, others, rival] of creations) {
    await page.goto(`${cluster.url}#/${path}`);
    // With the spaces of a pasted name, it is the same name.
    const fields = { Name: " a ", ...others };
    const dialog = await fill(page, button, fields);
    await expect(dialog.locator("[type=submit]")).toBeEnabled();
    cluster.mqctl(rival);
    const state = () => cluster.json(`${rival.split(" ")[0]} list`);
    const before = state();

    await dialog.locator("[type=submit]").click();
    await expect(dialog.getByRole("alert"), button).toContainText("exists");
    await press(page, "Cancel");
    await expectRefused(page, button, fields, "exists");
    expect(state(), button).toEqual(before);
  }

  await page.goto(`${cluster.url}#/routing`);
  const dialog = await fill(page, "Change a", { Pattern: "^new" });
  await expect(dialog.getByLabel("Name")).toHaveCount(0);
  await page.keyboard.press("Enter");
  await expect(dialog).toBeHidden();
  expect(cluster.json("policy list")).toMatchObject([{ name: "a", pattern: "^new" }]);
});

test("a bad number is named, and only a broker that is down is not responding", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t");
  await page.goto(`${cluster.url}#/topics`);
  for (const Partitions of ["1.5", "-1", "1e3", "two"])
    await expectRefused(page, "Create topic", { Name: "u", Partitions }, `Partitions: “${Partitions}” is not a whole`);
  await expectRefused(page, "Create topic", { Name: "u", Partitions: "9999999999" }, /not sent.*partition_count/);

  await page.goto(`${cluster.url}#/topics/t?partition=9999999999`);
  await expect(page.getByRole("alert")).toContainText("The request was not sent");
  // An empty field would mean all partitions.
  await expectRefused(page, "Trim", { "Delete all records before": "end", Partition: "1-" }, "is not a whole number");

  await page.route("**/DeleteRecords", (route) => route.abort());
  await expectRefused(page, "Trim", { "Delete all records before": "end" }, "The broker is not responding");
});

test("durations and sizes take mqctl's units", async ({ page, cluster }) => {
  await cluster.start({ enforced: true });
  cluster.mqctl("topic create t");
  cluster.mqctl("queue alter t g --set lock.ms=1000");
  await page.goto(`${cluster.url}#/topics/t?tab=configs`);
  await logIn(page, "admin", PASSWORD);

  await change(page, "Edit segment.ms", { Value: " 1h 30m " });
  // The row moves to the top, and the focus must not pass to the button that takes its place.
  await expect(page.locator("tbody tr").first()).toContainText("segment.ms");
  await expect(page.getByRole("button", { name: "Edit segment.bytes" })).not.toBeFocused();
  await change(page, "Edit segment.bytes", { Value: "64 MiB" });
  expect(cluster.mqctl("topic describe t")).toMatch(/segment.bytes\W+67108864.*segment.ms\W+5400000/s);
  const trim = await fill(page, "Trim", { "Delete all records before": "-1w 2d" });
  const ago = async () => Date.now() - Date.parse((await trim.locator(".command code").textContent()).split("@")[1]);
  expect(Math.round((await ago()) / 3_600_000)).toBe(9 * 24);
  await press(page, "Cancel");

  await page.goto(`${cluster.url}#/queues/t/g?tab=configs`);
  await change(page, "Edit lock.ms", { Value: "2m" });
  await expect(page.getByRole("row", { name: /^lock\.ms/ })).toContainText("120000");
  await expectRefused(page, "Pause", { Duration: "30m 1h" }, "larger units first");

  await follow(page, "Access");
  await expectRefused(page, "Default quota", { "Bytes in": "7d" }, /Bytes in: .*expected a size/);
  await change(page, "Default quota", { "Bytes in": "10MiB", "Bytes out": "1.5 kB" });
  expect(cluster.json("quota list")).toMatchObject([{ bytes_in_per_second: 10 << 20, bytes_out_per_second: 1500 }]);
});

test("Enter submits from any field, also during the check, unless that shows what to read first", async ({
  page,
  cluster,
}) => {
  await cluster.start();
  const dialog = page.getByRole("dialog");
  await page.goto(`${cluster.url}#/topics`);
  await fill(page, "Create topic", { Name: " t " });
  await page.keyboard.press("Enter");
  await expect(dialog).toBeHidden();

  await page.goto(`${cluster.url}#/topics/t`);
  await fill(page, "Produce", { Key: " k ", Value: "a" });
  await page.keyboard.press("End");
  await page.keyboard.press("Enter");
  await page.keyboard.press("Control+Enter");
  await expect(dialog).toBeHidden();
  expect(cluster.mqctl("consume t -o start:end -f [%k][%v]")).toBe("[ k ][a\n]");

  await page.goto(`${cluster.url}#/routing`);
  await fill(page, "New exchange", { Name: "e" });
  await dialog.getByLabel("Type").press("Enter");
  await expect(dialog).toBeHidden();

  await fill(page, "New queue", { Name: "t" });
  await page.keyboard.press("Enter");
  await expect(dialog).toContainText("The topic t exists");
  await expect(dialog.locator("[type=submit]")).toHaveText("Create");
  expect(cluster.json("queue list")).toEqual([]);
  await page.keyboard.press("Enter");
  await expect(dialog).toBeHidden();

  cluster.mqctl('policy set p ^x {"max-length":1}');
  await page.reload();
  await press(page, "Delete p");
  await page.keyboard.press("Enter");
  await expect(page.getByText("Deleted the policy p.")).toBeVisible();
});
