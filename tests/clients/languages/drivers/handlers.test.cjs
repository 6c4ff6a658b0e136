// What only Node.js has of sends and handlers: promise chains, asynchronous contexts, loops, and the check of an IP address.
const assert = require("node:assert/strict");
const { AsyncLocalStorage } = require("node:async_hooks");
const { execFileSync } = require("node:child_process");
const { once } = require("node:events");
const { mkdtempSync, readFileSync, rmSync } = require("node:fs");
const { connect, createServer } = require("node:net");
const { tmpdir } = require("node:os");
const { dirname, join } = require("node:path");
const { pipeline } = require("node:stream");
const { after, before, test } = require("node:test");
const { setImmediate: nextTurn } = require("node:timers/promises");
const { Client, RecordError } = require("mq-client");
const { Broker } = require("mq-client/testing");
const { AdminServiceService } = require("mq-client/v1/admin_service");

const UNKNOWN = { reason: "UNKNOWN_TOPIC" };
const EMPTY = { value: "" };
let broker;
let admin;

before(async () => {
  broker = await Broker.start();
  admin = new Client({ brokers: broker.address });
  await admin.createTopic("out", { partitions: 1 });
});
after(() => admin.close().finally(() => broker.close()));

/** Runs a test with a client of its own, whose `close` must have nothing left to report. */
function withClient(name, body, options = {}) {
  test(name, { timeout: 300_000 }, async () => {
    const client = new Client({ brokers: broker.address, logger: { warn() {} }, ...options });
    try {
      await body(client);
    } finally {
      await client.close();
    }
  });
}

async function fill(topic, values, options = {}) {
  await admin.createTopic(topic, { partitions: 1 });
  await Promise.all(values.map((value) => admin.send(topic, { value }, options)));
  return { group: topic, topics: topic };
}

async function firstOf(records) {
  for await (const record of await records) return record;
}

/** Works until the handler has been called this often. */
function workFor(client, options, count, handler) {
  const stopping = new AbortController();
  let calledCount = 0;
  return client.work({ ...options, signal: stopping.signal }, (job) => {
    if (++calledCount === count) stopping.abort();
    return handler(job);
  });
}

const outcomeOf = (promise) => promise.then(() => "ok", (error) => error.reason);

withClient("only a chain that ends in an error callback handles a failure", async (client) => {
  for (const chain of [(sent) => sent.then(String).then(String), (sent) => sent.finally(String)]) {
    chain(client.send("mistyped", EMPTY));
    await assert.rejects(client.flush(), UNKNOWN);

    await assert.rejects(chain(client.send("mistyped", EMPTY)), UNKNOWN);
    await client.flush();
  }
});

withClient("a failure that is handled late does not hide the next", async (client) => {
  const [first] = [1, 2].map(() => client.send("out", "no record"));
  await assert.rejects(first, TypeError);
  await assert.rejects(client.flush(), TypeError);
});

withClient("concurrent requests get their own outcomes", async (client) => {
  const request = (topic) => {
    client.send(topic, EMPTY);
    return outcomeOf(client.flush());
  };
  assert.deepEqual(await Promise.all(["out", "mistyped", "out"].map(request)), ["ok", "UNKNOWN_TOPIC", "ok"]);
});

withClient("a task that began in the sender's turn does not take its failure away", async (client) => {
  const sendAndFlushAfter = async (topic, turn) => {
    client.send(topic, EMPTY);
    await turn();
    return outcomeOf(client.flush());
  };
  const sender = sendAndFlushAfter("mistyped", () => nextTurn().then(() => sibling));
  const sibling = sendAndFlushAfter("out", nextTurn);
  assert.equal(await sender, "UNKNOWN_TOPIC");
});

withClient("a flush covers the functions that its caller has awaited, also beside another flush", async (client) => {
  await nextTurn().then(() => void client.send("mistyped", EMPTY));
  const other = outcomeOf(client.flush());
  await assert.rejects(client.flush(), UNKNOWN);
  await other;
});

withClient("a loop commits up to the record whose own send has failed", async (client) => {
  const options = { ...(await fill("loop", ["a", "b", "careless", "d"])), maxRecords: 10 };
  let sendElsewhere;
  const elsewhere = new Promise((resolve) => {
    sendElsewhere = resolve;
  }).then(() => void client.send("out", "no record"));

  await assert.rejects(async () => {
    for await (const { value } of await client.consume(options)) {
      sendElsewhere();
      await elsewhere;
      client.send(String(value) === "careless" ? "mistyped" : "out", EMPTY);
    }
  }, UNKNOWN);
  assert.equal(String((await firstOf(client.consume(options))).value), "careless");
  await assert.rejects(client.flush(), TypeError);
});

withClient("a job owns its sends again after a loop inside it", async (client) => {
  const options = await fill("nested", ["a"]);
  await client.createQueue("nested", "nested", { "backoff.ms": "1" });
  const attempts = [];
  await workFor(client, options, 2, async ({ attempt }) => {
    attempts.push(attempt);
    for await (const _ of await client.consume({ group: "inner", topics: "nested" })) break;
    if (attempt === 1) client.send("mistyped", EMPTY);
  });
  assert.deepEqual(attempts, [1, 2]);
});

const tenant = new AsyncLocalStorage();
const tenantsOfTokens = new Set();
const token = () => {
  tenantsOfTokens.add(tenant.getStore());
  return "unchecked";
};
withClient(
  "a context reaches neither the token function nor the next job",
  async (client) => {
    const options = await fill("contexts", ["a", "b", "c"]);
    await tenant.run("request", () => Promise.all([client.send("out", EMPTY), client.sendOnce("key", "out", EMPTY)]));

    const seen = [];
    await tenant.run("worker", workFor, client, options, 3, () => {
      seen.push(tenant.getStore());
      tenant.enterWith("job");
    });
    assert.deepEqual(seen, ["worker", "worker", "worker"]);
    assert.deepEqual([...tenantsOfTokens], [undefined]);
  },
  { token },
);

withClient("an extension that its job does not await fails quietly", async (client) => {
  const extensions = [];
  await workFor(client, await fill("extended", ["a"]), 1, (job) => void extensions.push(job.extend(60_000)));
  await assert.rejects(extensions[0], { reason: "LOCK_LOST" });
});

withClient("a dead letter keeps no header that would delay it, and any thrown value is its reason", async (client) => {
  const consumer = await client.consume(await fill("poison", ["a", "b"], { ttlMs: 600_000 }));
  await client.createTopic("dead", { partitions: 1 });
  const thrown = "half a pair: \ud83d";
  const onError = ({ offset }) => (offset === 0n ? { action: "deadLetter", topic: "dead" } : undefined);
  const isSecond = (error) => error instanceof RecordError && error.offset === 1n && error.cause === thrown;
  await assert.rejects(consumer.run(() => Promise.reject(thrown), onError), isSecond);

  const { headers } = await firstOf(client.read({ topic: "dead", partition: 0 }));
  const texts = Object.fromEntries(headers.map(({ key, value }) => [key, String(value)]));
  assert.deepEqual([texts["mq-ttl-ms"], texts["mq-dead-ttl-ms"]], [undefined, "600000"]);
  assert.equal(texts["mq-dead-reason"], "half a pair: \ufffd");
});

const hooked = [];
const send = ({ topic }, setHeader) => {
  setHeader("tenant", tenant.getStore() ?? "nobody");
  return ({ position, error }) => hooked.push(`${topic} ${tenant.getStore()} ${position?.partition ?? error.reason}`);
};
withClient(
  "the send hook sees each kind of send and its outcome, and handles no failure",
  async (client) => {
    const options = await fill("input", ["a"]);
    await client.createTopic("hooked", { partitions: 1 });
    const record = Object.freeze({ value: "", headers: Object.freeze({ tenant: "old" }) });
    await tenant.run("plain", () => client.send("hooked", record));
    await tenant.run("once", () => client.sendOnce("hooked", "hooked", record));
    await tenant.run("atomic", () => client.sendAtomic([{ topic: "hooked", record }]));

    const stopping = new AbortController();
    const copy = () => stopping.abort() ?? [{ topic: "hooked", record }];
    await tenant.run("process", () => client.process({ ...options, signal: stopping.signal }, copy));
    tenant.run("careless", () => client.send("mistyped", record));
    await assert.rejects(client.flush(), UNKNOWN);

    const stored = ["plain", "once", "atomic", "process"].map((kind) => `hooked ${kind} 0`);
    assert.deepEqual(hooked, [...stored, "mistyped careless UNKNOWN_TOPIC"]);
    const { headers } = await firstOf(client.read({ topic: "hooked", partition: 0 }));
    assert.deepEqual(headers, [{ key: "tenant", value: Buffer.from("plain") }]);
  },
  { hooks: { send } },
);

test("a certificate must cover the broker's IP address", async (context) => {
  const certs = mkdtempSync(join(tmpdir(), "certs-"));
  context.after(() => rmSync(certs, { recursive: true }));
  const mqctl = process.env.MQD ? join(dirname(process.env.MQD), "mqctl") : "mqctl";
  execFileSync(mqctl, ["generate", "certs", join(certs, "new"), "--brokers", "mq1"], { stdio: "pipe" });
  const secured = await Broker.start({ "tls.dir": join(certs, "new", "mq1") });
  context.after(() => secured.close());

  const describeAt = (address) => {
    const client = new Client({ brokers: address, tls: { ca: readFileSync(join(certs, "new", "ca.crt")) } });
    return client.call(AdminServiceService.describeTopic, { topic: "mistyped" }).finally(() => client.close());
  };
  await assert.rejects(describeAt(secured.address), UNKNOWN);

  // The certificate covers `localhost`, which is what Node.js checks when it has no server name.
  const port = Number(secured.address.split(":")[1]);
  const relay = createServer((socket) => pipeline(socket, connect(port, "127.0.0.1"), socket, () => {}));
  context.after(() => relay.close());
  await once(relay.listen(0, "127.0.0.2"), "listening");
  await assert.rejects(describeAt(`127.0.0.2:${relay.address().port}`), /not valid for 127\.0\.0\.2/);
});

const passingHook = { hooks: { handle: async (_, next) => void (await next()) } };
for (const [kind, options] of Object.entries({ "without hooks": {}, "with a hook": passingHook })) {
  withClient(
    `a handler's value is its result ${kind}, and one that cannot be encoded is dropped`,
    async (client) => {
      const topic = `results-${kind.replaceAll(" ", "-")}`;
      const queue = await fill(topic, []);
      await client.createQueue(topic, topic);
      const values = { text: "é", bytes: Uint8Array.of(104, 105), promised: Promise.resolve("later"), object: {}, nothing: null };
      const ids = Object.keys(values);
      const working = workFor(client, queue, ids.length, (job) => values[job.id]);

      const results = await Promise.all(ids.map((id) => client.call(topic, EMPTY, { id })));
      assert.equal(results.map(String).join(), "é,hi,later,null,null");
      await working;
    },
    options,
  );
}

withClient("results that exceed a message together all arrive", async (client) => {
  const queue = await fill("large-results", []);
  await client.createQueue(queue.group, queue.topics);
  const jobs = await Promise.all(Array.from({ length: 300 }, (_, id) => client.enqueue(queue.topics, EMPTY, { id: `${id}` })));
  const resultOf = ({ id }) => Buffer.alloc(65_536, id);

  await workFor(client, { ...queue, concurrency: jobs.length }, jobs.length, resultOf);
  for (const job of jobs) assert.ok(resultOf(job).equals(await job.result()));
});

withClient("a job without an ID is found by its position", async (client) => {
  const { group, topics: topic } = await fill("positions", []);
  await client.createQueue(group, topic);
  const first = await client.enqueue(topic, EMPTY, { idempotencyKey: "k" });
  const repeat = await client.enqueue(topic, EMPTY, { idempotencyKey: "k" });
  assert.deepEqual([first.offset, repeat.offset], [0n, 0n]);

  const job = client.job(topic, { partition: 0, offset: 0n });
  const at = new Date(Date.now() + 3_600_000);
  await job.reschedule({ at });
  const { state, dueAt } = await job.status();
  assert.equal(state, "delayed");
  assert.ok(Math.abs(dueAt - at) <= 1_000);
  assert.throws(() => client.job(topic, { partition: 0, offset: 0 }), TypeError);
});
