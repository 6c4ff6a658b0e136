import { change, expect, expectUsable, follow, press, test } from "../fixtures";

test("one lock is released, and then all", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create jobs -p 1");
  cluster.mqctl("produce jobs a b c");
  cluster.post("mq.v1.QueueService/Pull", { group: "workers", topics: ["jobs"], lockMs: 600_000, maxWaitMs: 20_000 });
  await page.goto(`${cluster.url}#/queues`);
  await follow(page, "jobs / workers");
  await press(page, "Locked");
  await expectUsable(page);

  await change(page, "Release 0/1");
  await expect(page.locator("button.opens")).toHaveText(["0/0", "0/2"]);

  await change(page, "Release all", {}, "jobs");
  await expect(page.getByText("No locked records")).toBeVisible();
  expect(cluster.json("queue describe jobs workers")).toMatchObject({ ready_count: 3, locked_count: 0 });
});
