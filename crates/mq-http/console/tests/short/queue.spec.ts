import { change, expect, search, test, tile } from "../fixtures";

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
