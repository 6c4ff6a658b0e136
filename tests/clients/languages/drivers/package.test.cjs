// What only the Node.js package has: `require`, bundling, exact offsets, its checks of arguments, and its test broker.
const assert = require("node:assert/strict");
const { test } = require("node:test");
const { Client } = require("mq-client");
const { Broker } = require("mq-client/testing");
const { AdminServiceService, ListTopicsRequest } = require("mq-client/v1/admin_service");
const { Record } = require("mq-client/v1/record");

test("an offset beyond 2^53 is exact", () => {
  const offset = 2n ** 63n - 1n;
  assert.equal(Record.decode(Record.encode(Record.create({ offset })).finish()).offset, offset);
});

test("a client works with the test broker", async (context) => {
  const broker = await Broker.start();
  const warnings = [];
  const client = new Client({ brokers: broker.address, logger: { warn: (text) => warnings.push(text) } });
  context.after(() => client.close().finally(() => broker.close()));
  await client.createTopic("t", { partitions: 1 });

  await context.test("through a restart", async () => {
    await client.send("t", { value: "before" });
    await broker.restart();
    assert.equal((await client.send("t", { value: "after" })).offset, 1n);
    assert.equal((await client.call(AdminServiceService.listTopics, ListTopicsRequest.create())).topics.length, 1);
  });

  await context.test("a wrong argument is refused", async () => {
    await assert.rejects(client.send("t", "text"), /has no value/);
    await assert.rejects(client.send("t", { value: { order: 7 } }), /JSON.stringify/);
    await assert.rejects(client.send("t", { value: "", headers: new Map() }), /collection/);
    await assert.rejects(client.send("t", { value: "" }, { delayMs: Number.NaN }), /delayMs/);
    await assert.rejects(client.read({ topic: "t", partition: 0, start: 1 }), /bigint/);
    await assert.rejects(client.work({ group: "g", topics: "t", concurrency: 4, prefetch: 2 }, String), /prefetch/);
    assert.throws(() => new Client({ brokers: "" }), /no broker/);
    assert.throws(() => new Client({ brokers: "https://mq" }), /not a broker's address/);
  });

  await context.test("flush reports a failure that nobody has awaited, once", async () => {
    client.send("mistyped", { value: "" });
    await assert.rejects(client.flush(), { reason: "UNKNOWN_TOPIC", outcomeUnknown: false });
    await client.flush();
  });

  await context.test("a full buffer refuses records until it has room", async () => {
    const small = new Client({ brokers: broker.address, bufferBytes: 10_000 });
    context.after(() => small.close());
    await small.createTopic("buffered", { partitions: 1 });
    const large = small.send("buffered", { value: Buffer.alloc(20_000) });
    await assert.rejects(small.send("buffered", { value: "" }), { reason: "RESOURCE_EXHAUSTED", outcomeUnknown: false });
    await large;
    await assert.rejects(small.send("mistyped", { value: Buffer.alloc(20_000) }), { reason: "UNKNOWN_TOPIC" });

    const loop = async () => {
      for (let count = 0; count < 50; count++) {
        await small.waitForRoom();
        small.send("buffered", { value: "a" });
      }
    };
    await Promise.all([loop(), loop(), loop()]);
    await small.flush();
    assert.equal((await small.send("buffered", { value: "last" })).offset, 151n);
  });

  await context.test("break leaves the record in progress to the group", async () => {
    const seen = [];
    for (const _ of [1, 2]) {
      for await (const { value } of await client.consume({ group: "g", topics: "t" })) {
        seen.push(String(value));
        if (String(value) === "after") break;
      }
    }
    assert.deepEqual(seen, ["before", "after", "after"]);
    assert.match(warnings.join(), /could not send/);
  });
});
