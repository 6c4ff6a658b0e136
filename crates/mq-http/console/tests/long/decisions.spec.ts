import { change, expect, expectUsable, follow, logIn, test } from "../fixtures";

test("a delayed record is recalled, and half messages are resolved", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t");
  cluster.mqctl("produce t later --delay 1h -H weight=70");
  cluster.mqctl("queue alter t q --set", "filter=weight > 50");
  for (const value of ["unpaid", "paid"]) cluster.mqctl("half prepare t", value);
  await page.goto(`${cluster.url}#/queues/t/q?state=parked`);
  await expect(page.locator("main")).toContainText("filter weight > 50");
  await change(page, "Recall 0/0", {}, "t");
  expect(cluster.mqctl("queue peek t q")).not.toContain("later");
  await expect.poll(() => cluster.mqctl("queue peek t~half unresolved --state parked")).not.toContain("paid");
  await page.goto(`${cluster.url}#/queues/t~half/unresolved`);
  await expectUsable(page);
  await change(page, "Roll back 0/0", {}, "t");
  await change(page, "Commit 0/1", {}, "t");
  expect(cluster.mqctl("consume t -o 1 -n 1").trim()).toBe("paid");
});

test("an access key is shown once, and deleted", async ({ page, cluster }) => {
  await cluster.start({ enforced: true });
  await page.goto(`${cluster.url}#/access`);
  await logIn(page, "admin");
  await follow(page, "Keys");
  await change(page, "Create key");
  const [{ id }] = JSON.parse(cluster.mqctl("key list -o json"));
  await expect(page.locator("main")).toContainText(`The secret of ${id} is`);
  await expectUsable(page);
  await change(page, `Delete ${id}`, {}, id);
  expect(cluster.mqctl("key list")).not.toContain(id);
});
