import amqp from "amqplib";
import { end, findProgram, PASSWORD } from "../cluster";
import { change, expect, expectUsable, follow, logIn, press, test } from "../fixtures";

test("a topic from its creation to its purge", async ({ page, cluster }) => {
  await cluster.start();
  await page.goto(cluster.url);
  await change(page, "Create the first one", {
    Name: "a.b",
    Partitions: "2",
    Replicas: "1",
    "Cleanup policy": "acked",
  });
  await change(page, "Add partitions", { "New total": "3" }, "a.b");
  await change(page, "Produce", { Key: "k", Value: "it's 9007199254740993", Headers: "h=1=2", Partition: "2" });
  expect(cluster.mqctl("consume a.b -o start:end -f", "%p %k %h %v")).toBe("2 k h=1=2 it's 9007199254740993");
  await change(page, "Trim", { "Delete all records before": "end" }, "a.b");
  expect(cluster.mqctl("consume a.b -o start:end")).toBe("");
  await follow(page, "Configs");
  await change(page, "Edit retention.ms", { Value: "123456" }, "a.b");
  expect(cluster.mqctl("topic describe a.b")).toMatch(/cleanup.policy\W+acked.*retention.ms\W+123456/s);
  await change(page, "Delete", {}, "a.b");
  await change(page, "Undo");
  cluster.mqctl("topic delete a.b --yes");
  await follow(page, "Trash");
  await change(page, "Purge a.b", {}, "a.b");
  expect(cluster.mqctl("topic trash list")).not.toContain("a.b");
});

test("a config that can delete records is changed only after their number was shown", async ({ page, cluster }) => {
  await cluster.start();
  for (const line of ["topic create t", "queue alter t g --set lock.ms=1m", "produce t a b c"]) cluster.mqctl(line);
  await page.goto(`${cluster.url}#/queues`);
  await follow(page, "t / g");
  await follow(page, "Configs");
  await press(page, "Edit filter");
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Value", { exact: true }).fill("a = 1");
  await dialog.locator("[type=submit]").click();
  await expect(dialog).toContainText("a new filter can delete records: up to 3");
  expect(cluster.mqctl("queue describe t g")).not.toContain("a = 1");
  await dialog.locator("[type=submit]").click();
  await expect(dialog).toBeHidden();
  expect(cluster.mqctl("queue describe t g")).toContain("a = 1");
});

test("an old tab cannot delete a new topic of the same name", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create orders");
  await page.goto(`${cluster.url}#/topics/orders`);
  await press(page, "Delete");
  await page.getByLabel("cannot be undone").fill("orders");
  await expect(page.locator("dialog [type=submit]")).toBeEnabled();
  cluster.mqctl("topic delete orders --yes");
  cluster.mqctl("topic create orders");
  await page.keyboard.press("Enter");
  await expect(page.locator("dialog [role=alert]")).toBeVisible();
  await expect(page.locator("main")).toContainText("was deleted and created again");
  expect(cluster.mqctl("topic list")).toContain("orders");
});

test("lists are filtered, sorted and paged", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create", ...Array.from({ length: 60 }, (_, n) => `t${n + 10}`));
  cluster.mqctl("produce t66 a b");
  await page.goto(`${cluster.url}#/topics`);
  await press(page, "Next");
  await expect(page.locator("tbody a").first()).toHaveText("t60");
  await press(page, "Records");
  await expect(page.locator("tbody a").first()).toHaveText("t66");
  await page.getByLabel("Filter topics").pressSequentially("T42", { delay: 160 });
  await expect(page.locator("tbody a")).toHaveText(["t42"]);
});

test("a filter keeps a key that is typed just before the browser stalls", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t1 t4");
  await page.clock.install();
  await page.goto(`${cluster.url}#/topics`);
  await expect(page.locator("tbody a")).toHaveText(["t1", "t4"]);
  await page.clock.pauseAt(Date.now() + 60_000);
  const filter = page.getByLabel("Filter topics");
  await filter.press("t");
  await page.clock.runFor(100);
  await filter.press("4");
  await page.clock.fastForward(1_000);
  await page.clock.resume();
  await expect(filter).toHaveValue("t4");
  await expect(page.locator("tbody a")).toHaveText(["t4"]);
});

test("queues and groups", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create t");
  cluster.mqctl("produce t a b c d");
  for (const reason of ["one", "two", "three"]) cluster.reject("t/a%2Fb", reason);
  const counts = () => cluster.json("queue describe t a/b");
  await page.goto(`${cluster.url}#/queues`);
  await follow(page, "t / a/b");
  await change(page, "Drop 0/0", {}, "t");
  await change(page, "Redrive all");
  expect(counts()).toMatchObject({ ready_count: 3, dead_count: 0 });
  await press(page, "Ready");
  await change(page, "Purge", {}, "t");
  expect(counts()).toMatchObject({ ready_count: 0 });
  await follow(page, "Configs");
  await change(page, "Edit lock.ms", { Value: "54321" });
  expect(cluster.mqctl("queue describe t a/b")).toContain("54321");
  await change(page, "Delete", {}, "t");
  expect(cluster.mqctl("queue list")).not.toContain("a/b");

  // A member that is killed stays in its group until its session times out.
  const consumer = cluster.spawnMqctl("consume t --group=--readers --auto-ack");
  await expect.poll(() => cluster.mqctl("group list")).toContain("--readers");
  await end(consumer);
  const { members } = cluster.post("mq.v1.GroupService/DescribeGroup", { group: "--readers" });
  await page.goto(`${cluster.url}#/groups/--readers?tab=members`);
  await change(page, `Remove ${members[0].memberId}`);
  await change(page, "Delete", {}, "--readers");
  expect(cluster.mqctl("group list")).not.toContain("--readers");
});

test("users, roles, rules and quotas", async ({ page, cluster }) => {
  await cluster.start({ enforced: true });
  await page.goto(`${cluster.url}#/access?tab=roles`);
  await logIn(page, "admin");
  await change(page, "Create role", { Name: "shop" });
  await follow(page, "Users");
  await change(page, "Create user", { Name: "ada", Password: PASSWORD, Roles: "writer" });
  await change(page, "Edit ada", { Roles: "shop" });
  await change(page, "Quota ada", { Requests: "77" });
  expect(cluster.mqctl("quota list")).toMatch(/ada.*77/);
  await expectUsable(page);
  await follow(page, "Rules");
  await change(page, "Add rule", { Principal: "role:shop", Operation: "alter-configs", Resource: "topic:eu-*" });
  expect(cluster.mqctl("acl explain ada alter-configs topic:eu-1")).toContain("role:shop");
  await follow(page, "Check");
  await page.getByLabel("Operation").selectOption("alter-configs");
  await page.getByLabel("Resource").fill("topic:eu-1");
  await press(page, "Check");
  await expect(page.getByText("Allowed by this rule:")).toBeVisible();
  await change(page, "Remove allow role:shop alter-configs topic:eu-*");
  await expect(page.getByText("Denied: no rule matches the request.")).toBeVisible();
  await follow(page, "Users");
  await change(page, "Delete ada", {}, "ada");
  expect(cluster.mqctl("user list")).not.toContain("ada");
  await change(page, "Change mode", { Mode: "observe" });
  expect(cluster.mqctl("auth status")).toContain("observe");
});

test("moves, drains and a rebalance", async ({ page, cluster }) => {
  await cluster.start({ count: 3 });
  cluster.mqctl("topic create t --partitions 3 -r 1");
  const broker = () => cluster.json("cluster brokers")[2];
  await page.goto(`${cluster.url}#/brokers`);
  await change(page, "Drain broker 3", { "What to move": "all replicas" });
  await expect.poll(broker).toMatchObject({ replica_count: 0 });
  await change(page, "Undrain broker 3");
  await change(page, "Rebalance");
  await expect.poll(broker).toMatchObject({ replica_count: 1 });
  await page.goto(`${cluster.url}#/topics/t?tab=partitions`);
  await change(page, "Move t/0", { Brokers: "3, 2, 1" });
  expect(cluster.mqctl("partition list t")).toContain("3,2,1");
});

test("a traced key lights up its path in a graph of at most 100 nodes; a connection is closed", async ({
  page,
  cluster,
}) => {
  await cluster.start();
  const connection = await amqp.connect(`amqp://${cluster.brokers[0].listen.amqp}`);
  const channel = await connection.on("error", () => {}).createChannel();
  for (let n = 100; n < 220; n++)
    await channel.bindQueue((await channel.assertQueue(`q${n}`)).queue, "amq.topic", `${n}.*`);
  await page.goto(`${cluster.url}#/routing`);
  await expect(page.getByText("This is a partial view")).toBeVisible();
  await page.getByLabel("Exchange", { exact: true }).selectOption("amq.topic");
  await page.getByLabel("Routing key").fill("219.paid");
  await press(page, "Trace");
  await expect(page.locator(".node.lit title")).toHaveText(["q219", "amq.topic"]);
  await expect(page.locator(".node")).toHaveCount(100);
  expect(cluster.mqctl("consume q219 -o start:end")).toBe("");

  const [id] = cluster.mqctl("connection list --protocol amqp").match(/1-\w+/);
  await follow(page, "Connections");
  await change(page, `Disconnect ${id}`, { Reason: "a test" }, id);
  await expect.poll(() => cluster.mqctl("connection list")).not.toContain(id);
});

test("an open transaction is found from its topic, and aborted", async ({ page, cluster }) => {
  expect(findProgram("kcat"), "kcat is installed").toBeTruthy();
  await cluster.start();
  cluster.mqctl("topic create t");
  cluster
    .spawn(findProgram("kcat"), [
      "-P",
      "-b",
      cluster.brokers[0].listen.kafka,
      "-t",
      "t",
      "-X",
      "transactional.id=stuck",
    ])
    .stdin.write("record\n".repeat(1000));
  await page.goto(`${cluster.url}#/topics/t`);
  await page.locator(".finding a").click({ timeout: 60_000 });
  await change(page, "Abort stuck", {}, "stuck");
  expect(cluster.mqctl("transaction describe stuck")).toContain("abort");
});

test("a virtual host gets an exchange, a queue, a policy and a message", async ({ page, cluster }) => {
  await cluster.start();
  await page.goto(`${cluster.url}#/routing`);
  await change(page, "New virtual host", { Name: "shop" });
  await change(page, "New queue", { Name: "orders" });
  await change(page, "New policy", { Name: "short", Pattern: "^orders", Definition: '{"max-length": 1}' });
  await change(page, "New exchange", { Name: "events", Type: "topic" });
  await change(page, "Bind events", { Name: "orders", "Routing key": "*.paid" });
  await expectUsable(page);
  await change(page, "Publish events", { "Routing key": "eu.paid", Body: "it's one" });
  expect(cluster.mqctl("policy list")).toMatch(/shop\s+short\s+\^orders/);
  expect(cluster.mqctl("queue list -o json")).toMatch(/"ready[_a-z]*": 1/);
  await change(page, "Unbind orders");
  await change(page, "Delete events", {}, "events");
  await change(page, "Delete short");
  await change(page, "Delete virtual host", {}, "shop");
  expect(cluster.mqctl("vhost list")).not.toContain("shop");
});
