// What the page of a queue says about its workers and its dead letters.

import amqp from "amqplib";
import { change, expect, expectUsable, follow, press, search, test } from "../fixtures";

test("dead letters are filtered by reason, with counts, whatever their values contain", async ({ page, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create jobs -p 1");
  cluster.mqctl("produce jobs tea rice timeout silent");
  for (const reason of ["timeout", "timeout", "invalid: no address", ""]) cluster.reject("jobs/workers", reason);
  const reason = page.getByLabel("Reason");
  const places = page.locator("button.opens");
  await page.goto(`${cluster.url}#/queues/jobs/workers`);
  await expect(reason.locator("option")).toHaveText([
    "All reasons",
    "rejected: timeout (2)",
    "rejected (1)",
    "rejected: invalid: no address (1)",
  ]);

  await search(page, { "Search dead letters": "timeout" });
  await expect(page.getByText("In 1 dead letter, the text is only in the key, value or headers")).toBeVisible();
  await reason.selectOption("rejected:timeout");
  await expect(places).toHaveText(["0/0", "0/1"]);

  // A search that is typed, but not submitted, is applied when the user turns to something else.
  await page.getByLabel("Search dead letters").fill("rice");
  await reason.focus();
  await expect(places).toHaveText(["0/1"]);
  await search(page, { "Search dead letters": "" });
  await expectUsable(page);

  await change(page, "Redrive all with this reason");
  await expect(page.getByText("No dead letters have this reason")).toBeVisible();
  await expect(reason.locator("option:checked")).toHaveText("rejected: timeout (0)");
  await reason.selectOption("rejected:");
  await change(page, "Purge all with this reason", {}, "jobs");
  await reason.selectOption("rejected:invalid: no address");
  await expect(places).toHaveText(["0/2"]);
  expect(cluster.json("queue describe jobs workers")).toMatchObject({ ready_count: 2, dead_count: 1 });
});

test("a page of dead letters is in the URL, and an emptied one does not deny the others", async ({
  page,
  context,
  cluster,
}) => {
  await cluster.start();
  cluster.mqctl("topic create jobs -p 1");
  cluster.produce("jobs", Array(51).fill({ value: "job" }));
  cluster.rejectAll("jobs", "workers", 51, "failed");
  await page.goto(`${cluster.url}#/queues/jobs/workers`);
  await press(page, "Next");
  await expect(page.locator("button.opens")).toHaveText(["0/50"]);

  expect(page.url()).toContain("state=dead");
  const colleague = await context.newPage();
  await colleague.goto(page.url());
  await expect(colleague.locator("button.opens")).toHaveText(["0/50"]);
  await colleague.close();

  await change(page, "Redrive 0/50");
  await expect(page.getByText("No results on this page")).toBeVisible();
  await expect(page.getByText("No dead records")).toBeHidden();
  await press(page, "Previous");
  await expect(page.locator("button.opens")).toHaveCount(50);
});

test("a busy HTTP worker is shown with its name and the age of its lock", async ({ page, request, cluster }) => {
  await cluster.start();
  cluster.mqctl("topic create jobs -p 1");
  cluster.mqctl("produce jobs a b c");
  const name = `mailer-${"7f9c".repeat(20)}`;
  const pull = `http://${cluster.brokers[0].listen.grpc}/v1/queues/jobs/workers/pull?wait_ms=60000&lock_ms=600000`;
  for (const headers of [{ "mq-client-id": name }, { "user-agent": "reports/2.1" }])
    await expect(await request.post(pull, { headers: { ...headers, "content-type": "application/json" } })).toBeOK();
  await page.goto(`${cluster.url}#/queues/jobs/workers?state=locked`);

  await expect(page.locator(".finding")).toContainText("busy with earlier ones");
  const holders = page.locator("td.whole");
  await expect(holders).toHaveText([new RegExp(`^${name} anonymous@127.0.0.1:`), /^reports\/2.1 anonymous@/]);
  expect(await holders.first().evaluate((cell) => cell.scrollWidth - cell.clientWidth)).toBe(0);
  await expect(page.locator("td.whole + td").first()).toHaveText(/^\d+ s$/);
  await expectUsable(page);

  await follow(page, "Consumers");
  await expect(page.getByRole("row", { name: /^Workers that poll/ })).toContainText("busy");
});

test("an AMQP queue goes by its name, names its holder, and has its rates plotted", async ({ page, cluster }) => {
  await cluster.start();
  const name = "orders: EU/west";
  const connection = await amqp.connect(`amqp://${cluster.brokers[0].listen.amqp}`, {
    clientProperties: { connection_name: "billing" },
  });
  const channel = await connection.on("error", () => {}).createChannel();
  await channel.assertQueue(name, { durable: true });
  const acknowledge = (message: amqp.Message): void => {
    if (String(message.content) !== "held") channel.ack(message);
  };
  await channel.consume(name, acknowledge, { consumerTag: "worker-1" });
  channel.sendToQueue(name, Buffer.from("held"));

  await page.goto(`${cluster.url}#/queues`);
  await follow(page, name);
  await expect(page.locator("h1")).toHaveText(name);
  await press(page, "Locked");
  await expect(page.locator("td.whole")).toHaveText(/^billing worker-1 /);

  const sending = setInterval(() => channel.sendToQueue(name, Buffer.from("job")), 100);
  const legends = page.locator("figure", { hasText: "Queue rates" }).locator(".legend");
  await expect(legends)
    .toHaveText([/^published 0?\.?[1-9]/, /^delivered 0?\.?[1-9]/, /^acknowledged 0?\.?[1-9]/])
    .finally(() => clearInterval(sending));
  await connection.close();

  await press(page, "Pause");
  await expect(page.getByRole("dialog", { name: `Pause the queue ${name}` })).toBeVisible();
  await press(page, "Cancel");
  await change(page, "Delete", {}, name);
});

test("a broker ID that is no number is refused instead of ignored", async ({ page, cluster }) => {
  await cluster.start();
  await page.goto(`${cluster.url}#/connections`);
  await page.getByLabel("Broker ID").fill("one");
  await expect(page.getByRole("alert")).toContainText("“one” is not a broker ID");
  await page.getByLabel("Broker ID").fill("1");
  await expect(page.locator("tbody tr").first()).toBeVisible();
});
