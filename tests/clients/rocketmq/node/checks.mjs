// Prints ../expected.txt, by RocketMQ's client for Node.

import { setTimeout } from "node:timers/promises";
import rocketmq from "rocketmq-client-nodejs";

const { ConsumeResult, FilterExpression, Producer, PushConsumer, SimpleConsumer } = rocketmq;
const [COMMIT, ROLLBACK, SQL] = [1, 2, 2];
const config = {
  endpoints: process.env.ROCKETMQ,
  namespace: "",
  requestTimeout: 10_000,
  sessionCredentials: process.env.KEY && { accessKey: process.env.KEY, accessSecret: process.env.SECRET },
};

const listed = (items) => `[${items.join(", ")}]`;
const texts = (messages) => listed([...new Set(messages.map((it) => String(it.body)))].sort());
const message = (topic, text, fields) => ({ topic, body: Buffer.from(text), ...fields });
const started = (client) => client.startup().then(() => client);
const producer = (topic, checker) => started(new Producer({ ...config, topic, checker }));

function pushConsumer(topic, succeeds) {
  const messageListener = { consume: (got) => (succeeds(got) ? ConsumeResult.SUCCESS : ConsumeResult.FAILURE) };
  return started(new PushConsumer({ ...config, consumerGroup: topic, subscriptions: new Map([[topic, "*"]]), messageListener }));
}

/** Acknowledges so many messages, and any that come within a further poll. */
async function receive(topic, consumerGroup, count, filter = "*") {
  const subscriptions = new Map([[topic, filter]]);
  const consumer = await started(new SimpleConsumer({ ...config, consumerGroup, subscriptions, awaitDuration: 5_000 }));
  const got = [];
  for (let poll = 0; poll < 20; poll++) {
    const batch = await consumer.receive(16, 30_000);
    if (batch.length === 0 && got.length >= count) break;
    for (const received of batch) await consumer.ack(received);
    got.push(...batch);
  }
  return got;
}

const checks = {
  async fields(topic) {
    const sent = message(topic, "hello", { tag: "air", keys: ["k1"], properties: new Map([["weight", "5"]]) });
    const receipt = await (await producer(topic)).send(sent);
    const [got] = await receive(topic, topic, 1);
    const same = got.messageId === receipt.messageId ? "the same" : "another";
    return `${got.tag} ${listed(got.keys)} {weight=${got.properties.get("weight")}} attempt ${got.deliveryAttempt}, ${same} id`;
  },
  async filters(topic) {
    const sender = await producer(topic);
    for (const [text, tag, weight] of ["a air 5", "b sea 900", "c rail 70"].map((it) => it.split(" ")))
      await sender.send(message(topic, text, { tag, properties: new Map([["weight", weight]]) }));
    const bySql = receive(topic, `${topic}-2`, 1, new FilterExpression("weight > 50 AND TAGS <> 'rail'", SQL));
    return `${texts(await receive(topic, topic, 2, "air || rail"))} ${texts(await bySql)}`;
  },
  async order(topic) {
    const [sender, seen] = [await producer(topic), []];
    for (const text of ["a0", "b0", "a1", "b1", "a2", "b2"]) await sender.send(message(topic, text, { messageGroup: text[0] }));
    await pushConsumer(topic, ({ body }) => {
      const fails = String(body) === "a1" && !seen.includes("a1");
      seen.push(String(body));
      return !fails;
    });
    for (let look = 0; look < 900 && seen.length < 7; look++) await setTimeout(100);
    return ["a", "b"].map((group) => listed(seen.filter((text) => text[0] === group))).join(" ");
  },
  async dead(topic) {
    const attempts = [];
    await (await producer(topic)).send(message(topic, "poison"));
    await pushConsumer(topic, (got) => !attempts.push(got.deliveryAttempt));
    return `${texts(await receive(`%DLQ%${topic}`, `${topic}-2`, 1))} after attempts ${listed(attempts)}`;
  },
  async recall(topic) {
    const [sender, deliveryTimestamp] = [await producer(topic), new Date(Date.now() + 8_000)];
    await sender.recallMessage(topic, (await sender.send(message(topic, "recalled", { deliveryTimestamp }))).recallHandle);
    await sender.send(message(topic, "kept", { deliveryTimestamp }));
    return texts(await receive(topic, topic, 1));
  },
  async transactions(topic) {
    const sender = await producer(topic, { check: async ({ body }) => (/committed|forgotten/.test(body) ? COMMIT : ROLLBACK) });
    for (const text of ["abandoned", "forgotten", "rolled back", "committed"]) {
      const transaction = sender.beginTransaction();
      await sender.send(message(topic, text), transaction);
      if (text === "rolled back") await transaction.rollback();
      if (text === "committed") await transaction.commit();
    }
    return texts(await receive(topic, topic, 2));
  },
};

const lines = Object.entries(checks).map(async ([name, check]) => `${name}: ${await check(`node-${name}`).catch(String)}`);
console.log((await Promise.all(lines)).join("\n"));
process.exit(0);
