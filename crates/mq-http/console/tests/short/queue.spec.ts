import { change, expect, press, search, test, tile } from "../fixtures";

test("a queue shows its rates, and the dead letters that match a search are redriven", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create jobs -p 1");
  cluster.mqctl("produce jobs tea rice Teapot");
  cluster.rejectAll("jobs", "workers", 3, "failed");
  await page.goto(`${cluster.url}#/queues/jobs/workers`);
  for (const label of ["Published", "Delivered", "Acknowledged"])
    await expect(tile(page, label)).toHaveText(/^\d+\/s$/);

  await search(page, { "Search dead letters": "tea" });
  await expect(page.getByText("Search complete: scanned 3 of 3 dead letters · 2 matching")).toBeVisible();
  await change(page, "Redrive 2 matching");
  await expect(page.locator(".toast")).toHaveText("Redrove 2 records.");
  await expect(tile(page, "Oldest record")).toHaveText(/^[\d.]+ m?s$/);
  expect(cluster.json("queue describe jobs workers")).toMatchObject({ ready_count: 2, dead_count: 1 });
});

test("a queue is paused, for a duration or until it is resumed", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create jobs -p 1");
  cluster.mqctl("queue alter jobs workers --set paused.until.ms=1");
  const configs = () => cluster.post("mq.v1.QueueService/ListQueues").queues.map((it) => it.configs);
  const notice = page.getByText("This queue is paused");
  await page.goto(`${cluster.url}#/queues/jobs/workers`);

  await change(page, "Pause");
  await expect(notice).toContainText("until it is resumed");
  expect(configs()).toMatchObject([{ paused: "true" }]);

  await change(page, "Resume");
  await expect(notice).toBeHidden();
  expect(configs()).toEqual([{}]);

  const beforeMs = Date.now();
  await change(page, "Pause", { Duration: "1h 30m" });
  await expect(notice).toContainText(/until .*\d\d:\d\d:\d\d\.$/);
  const startMs = Number(configs()[0]["paused.until.ms"]) - 90 * 60_000;
  expect(startMs).toBeGreaterThanOrEqual(beforeMs);
  expect(startMs).toBeLessThanOrEqual(Date.now());

  // A queue that was deleted meanwhile is not created again.
  await press(page, "Resume");
  cluster.post("mq.v1.QueueService/DeleteQueue", { topic: "jobs", group: "workers" });
  await page.getByRole("dialog").getByRole("button", { name: "Resume" }).click();
  await expect(page.getByRole("dialog").getByRole("alert")).toBeVisible();
  expect(configs()).toEqual([]);
});
