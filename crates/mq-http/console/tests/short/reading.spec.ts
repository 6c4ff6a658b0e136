// Pages of records, lists and traces show what their inputs and their URL say.

import { findProgram } from "../cluster";
import { change, expect, expectUsable, press, search, test } from "../fixtures";

function numbered(count: number): { value: string }[] {
  return Array.from({ length: count }, (_, number) => ({ value: `r${number}` }));
}

test("an empty page says what was not read", async ({ page, cluster }) => {
  await cluster.start();
  const title = page.locator(".empty strong");
  cluster.mqctl("topic create wide --partitions 201");
  cluster.mqctl("produce wide found -p 150");
  await page.goto(`${cluster.url}#/topics/wide`);
  await expect(title).toHaveText("No records in partition 0");
  await expect(page.getByText("Only partition 0 of 201 was read")).toBeVisible();
  await press(page, "Partition 150");
  await expect(page.locator("td.fill")).toHaveText("found");

  await press(page, "Newer");
  await expect(title).toHaveText("No newer records in partition 150");
  await expectUsable(page);
  cluster.mqctl("produce wide later -p 150");
  await press(page, "Newer");
  await expect(page.locator("td.fill")).toHaveText("later");
  await press(page, "Older");
  await expect(page.locator("td.fill")).toHaveText("found");
  await page.getByLabel("Partition", { exact: true }).fill("15x");
  await expect(page.getByRole("alert")).toContainText("“15x” is not a partition number");

  cluster.mqctl("topic create t --partitions 1");
  await page.goto(`${cluster.url}#/topics/t`);
  await expect(title).toHaveText("No records yet");
  const kcat = findProgram("kcat");
  if (!kcat) return console.log("transactions: skipped: kcat is not installed");

  const args = ["-P", "-b", cluster.brokers[0].listen.kafka, "-t", "t", "-X", "transactional.id=open"];
  cluster.spawn(kcat, args).stdin.write("record\n".repeat(1000));
  await expect(async () => {
    await press(page, "Search");
    await expect(title).toHaveText("No committed records", { timeout: 1000 });
  }).toPass({ timeout: 60_000 });
  const link = page.getByRole("link", { name: "open transaction", exact: true });
  await expect(link).toHaveAttribute("href", "#/transactions");
  await press(page, "Live");
  await expect(title).toHaveText("Waiting for committed records");
});

test("a typed filter is marked until it applies, which it does before any other control", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t --partitions 1");
  cluster.produce("t", numbered(3));
  const filter = page.getByLabel("Filter", { exact: true });
  const values = page.locator("td.fill");
  await page.goto(`${cluster.url}#/topics/t`);

  await filter.fill("r1");
  await expect(filter).toHaveAttribute("title", /Not applied/);
  await press(page, "Live");
  await expect(values).toHaveText(["r1"]);
  await expect(page.getByText("Following new records")).toBeVisible();
  await expect(filter).not.toHaveAttribute("title", /Not applied/);

  await filter.fill("");
  await expect(values).toHaveText(["r2", "r1", "r0"]);
  await filter.fill("r2");
  await page.getByLabel("Jump to").focus();
  await page.getByLabel("Partition", { exact: true }).focus();
  await expect(values).toHaveText(["r2"]);
});

test("a trace follows the typed key, and reads headers as Publish does", async ({ page, cluster }) => {
  await cluster.start();
  const bindings = { number: '{"size": 3}', text: '{"size": "3"}', spaced: '{"city": "New York"}' };
  for (const [queue, headers] of Object.entries(bindings)) {
    cluster.mqctl(`queue declare ${queue}`);
    cluster.mqctl(`exchange bind amq.headers ${queue} --arguments`, headers);
    cluster.mqctl(`exchange bind amq.direct ${queue} --key ${queue}`);
  }
  const reached = page.getByText("This message would reach");

  await page.goto(`${cluster.url}#/routing?exchange=amq.direct&trace=1&key=text`);
  await expect(reached).toContainText("1 queue: text");
  await page.getByLabel("Routing key").fill("number");
  await expect(reached).toContainText("1 queue: number");

  await page.getByLabel("Exchange", { exact: true }).selectOption("amq.headers");
  await page.getByLabel("Headers", { exact: true }).fill("size=3");
  await expect(page.getByRole("alert")).toContainText("Enter the headers as JSON");
  for (const [queue, headers] of Object.entries(bindings)) {
    await page.getByLabel("Headers", { exact: true }).fill(headers);
    await expect(reached).toContainText(`1 queue: ${queue}`);
    await change(page, "Publish amq.headers", { Body: `for ${queue}` });
    expect(cluster.mqctl(`consume ${queue} -o start:end`)).toBe(`for ${queue}\n`);
  }
});

test.describe(() => {
  test.use({ timezoneId: "Asia/Kolkata" });

  test("a URL has the page of records and the time zone", async ({ page, cluster }) => {
    await cluster.start();
    cluster.mqctl("topic create t --partitions 1");
    cluster.produce("t", numbered(120));
    const first = page.locator("td.fill").first();
    await page.goto(`${cluster.url}#/topics/t`);
    await press(page, "Older");
    await expect(first).toHaveText("r69");

    cluster.produce("t", numbered(7));
    await page.getByRole("button", { name: "0/60", exact: true }).click();
    await page.reload();
    await press(page, "Close");
    await expect(first).toHaveText("r69");
    await search(page, { Filter: "r11" });
    await expect(first).toHaveText("r119");

    const at = () => new URLSearchParams(page.url().split("?")[1]).get("at");
    await search(page, { "Jump to": "2026-01-31 12:00" });
    await expect.poll(at).toBe("2026-01-31 12:00:00+05:30");
    await search(page, { "Jump to": "2026-01-31 12:00" });
    await expect(page.getByLabel("Jump to")).toHaveValue(at());
    await search(page, { "Jump to": "-1h 30m" });
    await expect.poll(() => Math.round((Date.now() - Date.parse(at())) / 600_000)).toBe(9);
    await expect(first).toHaveText("r11");
  });
});

test("a URL has the page of a list, whether the broker or the console cuts it", async ({ page, cluster }) => {
  await cluster.start();
  for (let number = 10; number < 62; number++) {
    const policy = { name: `p${number}`, pattern: "^none", definition: '{"max-length": 1}' };
    cluster.post("mq.v1.ExchangeService/SetPolicy", { policy });
  }
  await page.goto(`${cluster.url}#/routing`);
  await press(page, "Next");
  await page.reload();
  await expect(page.locator("tbody td:first-child")).toHaveText(["p60", "p61"]);
  await press(page, "Previous");
  await expect(page.locator("tbody tr")).toHaveCount(50);

  cluster.mqctl("topic create t --partitions 60");
  cluster.mqctl("group seek g --topic t --to start");
  await page.goto(`${cluster.url}#/groups/g`);
  await press(page, "Next");
  await page.reload();
  await expect(page.getByText("51–60 of 60")).toBeVisible();
});
