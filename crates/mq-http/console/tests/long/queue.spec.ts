import { setTimeout } from "node:timers/promises";
import { fromBinary } from "@bufbuild/protobuf";
import { PeekRequestSchema } from "../../src/gen/mq/v1/queue_service_pb";
import { end } from "../cluster";
import { change, expect, press, search, test, tile } from "../fixtures";

const RATES = ["Published", "Delivered", "Acknowledged"];

test("a queue shows its rates, and no spike after a leader change", async ({ page, context, cluster }) => {
  await cluster.start({ count: 3 });
  cluster.mqctl("topic create jobs -p 2");
  for (const partition of [0, 1])
    await expect(() => cluster.mqctl(`partition transfer jobs/${partition} --to 1`)).toPass();
  cluster.mqctl("queue alter jobs workers --set attempts.max=3");
  const url = `${cluster.url}#/queues/jobs/workers`;
  await page.goto(url);
  await expect(tile(page, "Oldest record")).toHaveText("none");

  cluster.produce(
    "jobs",
    Array.from({ length: 2000 }, (_, n) => ({ partition: n % 2, value: "job" })),
  );
  await expect(tile(page, "Published")).toHaveText(/^[1-9]\d+\/s$/);
  await expect(tile(page, "Delivered")).toHaveText("0/s");
  await expect(tile(page, "Oldest record")).toHaveText(/^[\d.]+ m?s$/);

  cluster.mqctl("consume jobs --queue workers -n 2000 --auto-ack");
  await Promise.all(RATES.slice(1).map((label) => expect(tile(page, label)).toHaveText(/^[1-9]\d+\/s$/)));
  for (const label of RATES) await expect(tile(page, label)).toHaveText("0/s");

  // Broker 1 keeps the counters of partition 0, and loses those of partition 1. The queue is idle from here on.
  cluster.mqctl("partition transfer jobs/1 --to 2");
  const late = await context.newPage();
  await late.goto(url);
  const seen = new Set<string>();
  for (const deadline = Date.now() + 15_000; Date.now() < deadline; await setTimeout(100))
    for (const tab of [page, late]) for (const label of RATES) seen.add(await tile(tab, label).textContent());
  expect([...seen].filter((text) => !["0/s", "unknown", "–"].includes(text))).toEqual([]);
  for (const label of RATES) await expect(tile(page, label)).toHaveText("0/s");
});

test("a search of many dead letters is stopped, fails, resumes and misses none", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create jobs -p 2");
  const records = Array.from({ length: 13_000 }, (_, n) => ({
    partition: n < 12_000 ? 0 : 1,
    value: n % 10 === 0 ? "other" : "wanted",
  }));
  cluster.produce("jobs", records);
  cluster.rejectAll("jobs", "workers", records.length, "failed");
  await page.goto(`${cluster.url}#/queues/jobs/workers`);
  await expect(page.locator("button.opens")).toHaveCount(50);

  // The search's second call hangs, and its repetition fails. Only the search asks for 1,000 records.
  let callCount = 0;
  await page.route("**/Peek", (route) => {
    const { maxRecords } = fromBinary(PeekRequestSchema, route.request().postDataBuffer().subarray(5));
    const call = maxRecords === 1000 ? ++callCount : 0;
    if (call !== 2) return call === 3 ? route.abort() : route.continue();
  });
  await search(page, { "Search dead letters": "wanted" });
  await expect(page.getByText("Searching: scanned 1,000 of 13,000 dead letters · 900 matching")).toBeVisible();
  await press(page, "Stop");
  await press(page, "Redrive 900 matching");
  await expect(page.getByRole("dialog")).toContainText("Search incomplete: scanned 1,000 of 13,000");
  await press(page, "Cancel");

  await press(page, "Resume");
  await expect(page.getByText("Search incomplete: scanned 2,000 of 13,000")).toBeVisible();
  await expect(page.getByText("1 partition (0) could not be searched completely")).toBeVisible();
  await press(page, "Resume");
  await expect(
    page.getByText("Search complete: scanned 13,000 of 13,000 dead letters · 11,700 matching"),
  ).toBeVisible();

  cluster.mqctl("produce jobs -p 1 wanted");
  cluster.reject("jobs/workers", "late");
  await expect(page.getByText("1 dead letter that this search did not cover")).toBeVisible();

  // One match is redriven elsewhere, and the second of the four requests fails.
  cluster.mqctl("queue redrive jobs workers -p 1 --offset 1");
  let redriveCount = 0;
  await page.route("**/Redrive", (route) => (++redriveCount === 2 ? route.abort() : route.continue()));
  await press(page, "Redrive 11,700 matching");
  await press(page, "Redrive");
  await expect(page.getByRole("alert")).toContainText("Redrove 5,000 of 11,700 records, and then partition 0 failed");
  await press(page, "Redrive");
  await expect(page.locator(".toast")).toContainText("Redrove 11,699 records. Skipped 1 record");
  expect(cluster.json("queue describe jobs workers")).toMatchObject({ ready_count: 11_700, dead_count: 1_301 });
});

test("the dead letters, rates and memory of a broker that is down are reported as missing", async ({
  page,
  cluster,
}) => {
  await cluster.start({ count: 3 });
  cluster.mqctl("topic create jobs -p 3 -r 1");
  cluster.produce(
    "jobs",
    [0, 1, 2].map((partition) => ({ partition, value: "wanted" })),
  );
  cluster.rejectAll("jobs", "workers", 3, "failed");
  await end(cluster.brokers[2].child);

  await page.goto(`${cluster.url}#/brokers`);
  await expect(page.getByRole("row", { name: /^Broker 2/ })).toContainText(/MB of \d/);
  await expect(page.getByRole("row", { name: /^Broker 3/ })).not.toContainText(/MB of \d/);

  await page.goto(`${cluster.url}#/queues/jobs/workers`);
  await expect(page.getByText("This list omits 1 unavailable partition")).toBeVisible();
  await expect(tile(page, "Delivered")).toHaveText("unknown");
  await search(page, { "Search dead letters": "wanted" });
  await expect(page.getByText("Search incomplete: scanned 2 dead letters · 2 matching")).toBeVisible();
  await expect(page.getByText("could not be searched completely")).toBeVisible();

  await cluster.startBroker(3);
  await expect(tile(page, "Dead")).toHaveText("3");
  await press(page, "Resume");
  await change(page, "Redrive 3 matching");
  await expect(page.locator(".toast")).toHaveText("Redrove 3 records.");
});
