import { end, PASSWORD } from "../cluster";
import { change, expect, expectUsable, follow, logIn, press, search, test } from "../fixtures";

test("an operator's day on three brokers with TLS and rules", async ({ page, cluster }) => {
  await cluster.start({ count: 3, tls: true, enforced: true });
  cluster.mqctl("topic create orders --partitions 3");
  cluster.mqctl("topic create jobs");
  cluster.produce(
    "orders",
    Array.from({ length: 300 }, (_, n) => ({ partition: n % 3, value: `{"id":${2n ** 53n + BigInt(n)}}` })),
  );
  cluster.mqctl("produce jobs first second");
  cluster.reject("jobs/workers", "no such mailbox");
  cluster.reject("jobs/workers", "mailbox full");
  cluster.mqctl("group seek billing --topic orders --to 80");

  await test.step("log in", async () => {
    await page.goto(cluster.url);
    await logIn(page, "admin", "a wrong guess");
    await expect(page.getByRole("alert")).toHaveText(/wrong user or password/);
    await expectUsable(page);
    await logIn(page, "admin");
    await expect(page.getByText("3 of 3")).toBeVisible();
    expect(cluster.mqctl("connection list --of-user admin")).toContain("Mozilla");
    const stored = await page.context().storageState();
    expect(stored.cookies).toEqual([]);
    expect(JSON.stringify(stored)).not.toContain(PASSWORD);
  });

  await test.step("find a record by a field", async () => {
    await follow(page, "orders");
    await search(page, { Filter: "value.id=9007199254740993" });
    await expect(page.getByText("scanned 300 records")).toBeVisible();
    await expect(page.locator(".opens")).toHaveText(["1/0"]);
    await press(page, "1/0");
    await expect(page.locator(".value")).toContainText('"id": 9007199254740993');
    expect(cluster.mqctl("consume orders -p 1 -o 0 -n 1")).toBe('{"id":9007199254740993}\n');
    await page.keyboard.press("Escape");
  });

  await test.step("redrive a dead letter", async () => {
    await follow(page, "Queues");
    await follow(page, "jobs / workers");
    await expect(page.getByRole("row", { name: /second.*mailbox full/ })).toBeVisible();
    await change(page, "Redrive 0/1");
    await expect(page.locator(".opens")).toHaveText(["0/0"]);
    expect(cluster.mqctl("consume jobs --queue workers -n 1 --auto-ack")).toBe("second\n");
  });

  await test.step("seek a group, and undo it", async () => {
    const offsets = () => cluster.json("group describe billing").partitions.map((it) => it.committed_offset);
    await follow(page, "Groups");
    await follow(page, "billing");
    await press(page, "Seek");
    await expect(page.getByText("rereads 80")).toHaveCount(3);
    expect(offsets(), "a preview changes nothing").toEqual([80, 80, 80]);
    await press(page, "Cancel");
    await change(page, "Seek", { Position: "10" });
    expect(offsets()).toEqual([10, 10, 10]);
    await change(page, "Undo seek");
    expect(offsets()).toEqual([80, 80, 80]);
  });

  await test.step("a tail outlasts a killed leader", async () => {
    await expect(() => cluster.mqctl("partition transfer orders/0 --to 3")).toPass();
    await page.goto(`${cluster.url}#/topics/orders?live=1`);
    await expect(page.locator(".opens")).toHaveCount(50);
    await end(cluster.brokers[2].child);
    cluster.mqctl("produce orders -p 0 after-the-kill");
    await expect(page.locator("tbody tr").first()).toContainText("after-the-kill");
  });

  await test.step("the broker appears and goes in the findings", async () => {
    await follow(page, "Overview");
    await expect(page.locator(".finding", { hasText: "BROKER_DOWN" })).toContainText("broker 3");
    expect(() => cluster.mqctl("cluster health")).toThrow(
      expect.objectContaining({ stdout: expect.stringContaining("BROKER_DOWN") }),
    );
    await expectUsable(page);
    await cluster.startBroker(3);
    await expect(page.getByText("BROKER_DOWN")).toBeHidden();
    await expect(page.getByText("3 of 3")).toBeVisible();
    // The command fails until the broker's replicas have caught up.
    await expect(() => expect(cluster.mqctl("cluster health")).not.toContain("BROKER_DOWN")).toPass();
  });

  await test.step("a user sees and does only what the rules allow", async () => {
    cluster.mqctl("user create ada --new-password-file password");
    cluster.mqctl("acl allow ada read topic:jobs");
    await press(page, "Log out");
    await logIn(page, "ada");
    await expect(page.getByText("No groups yet")).toBeVisible();
    await expect(page.locator("tbody a")).toHaveText(["jobs"]);
    await follow(page, "jobs");
    await press(page, "Delete");
    await page.getByLabel("cannot be undone").fill("jobs");
    await expect(page.getByRole("alert")).toContainText("may not delete");
    await expect(page.locator("dialog [type=submit]")).toBeDisabled();
    await page.goto(`${cluster.url}#/topics/orders`);
    await expect(page.getByRole("alert")).toContainText("There is no topic “orders”");
    cluster.mqctl("user alter ada --new-password-file password");
    await expect(page.getByRole("heading", { name: "Log in to mq" })).toBeVisible();
  });
});
