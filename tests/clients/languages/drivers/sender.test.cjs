// How the Node.js client shares requests. Scripted brokers show each request, and fail in ways that a real one rarely does.
const assert = require("node:assert/strict");
const { EventEmitter, once } = require("node:events");
const { dirname, join } = require("node:path");
const { test } = require("node:test");
const { promisify } = require("node:util");
const { Metadata, Server, ServerCredentials, status } = require("@grpc/grpc-js");
const { Client } = require("mq-client");
const { Broker } = require("mq-client/testing");
const { AdminServiceService, DescribeTopicResponse } = require("mq-client/v1/admin_service");
const { ErrorReason } = require("mq-client/v1/error");
const { AwaitJobsResponse, EnqueueResponse, JobServiceService, JobState } = require("mq-client/v1/job_service");
const { ProduceManyRequest, ProduceManyResponse, ProducerServiceService } = require("mq-client/v1/producer_service");
const { Window } = require(join(dirname(require.resolve("mq-client")), "window.js"));

const PARTITION_COUNT = 48;
const KIB = 1024;
const EMPTY = { value: "" };
const LIMIT = { timeout: 300_000 };
const NO_LEADER = { reason: ErrorReason.ERROR_REASON_NO_LEADER, retriable: true };
const FORBIDDEN = { reason: ErrorReason.ERROR_REASON_FORBIDDEN };
const HANG = Symbol("no outcome");

const times = (count, make) => Array.from({ length: count }, (_, index) => make(index));

/** Sends one response. `errorOf` returns an item's error, HANG, or nothing for a success. */
function respond(stream, errorOf = () => undefined) {
  const outcomes = (items, response) =>
    items.map((item, index) => ({ index, error: errorOf(item), response })).filter(({ error }) => error !== HANG);
  const batches = outcomes(stream.request.batches, { partitions: [{ baseOffset: 0n }] });
  const calls = outcomes(stream.request.calls, { partitions: [0], offsets: [0n] });

  stream.write(ProduceManyResponse.create({ batches, calls }));
  if (batches.length + calls.length === stream.request.batches.length + stream.request.calls.length) stream.end();
}

function refuse(stream, reason) {
  const metadata = new Metadata();
  metadata.set("mq-reason", reason);
  stream.emit("error", { code: status.FAILED_PRECONDITION, details: "as scripted", metadata });
}

/** Starts a broker whose `serve` gets each ProduceMany call. It emits "request" afterwards. */
async function scriptedBroker(context) {
  const broker = Object.assign(new EventEmitter(), { requests: [], serve: respond });
  const partitions = times(PARTITION_COUNT, () => ({ leaderId: 1, replicas: [{ inSync: true }] }));
  const server = new Server();
  server.addService(AdminServiceService, {
    describeTopic: (_, reply) => reply(null, DescribeTopicResponse.create({ topic: { partitions } })),
  });
  server.addService(ProducerServiceService, {
    initProducer: (_, reply) => reply(null, { producerId: 1n, producerEpoch: 0 }),
    produceMany: (stream) => {
      broker.requests.push(stream.request);
      broker.serve(stream);
      broker.emit("request");
    },
  });

  const port = await promisify(server.bindAsync).call(server, "127.0.0.1:0", ServerCredentials.createInsecure());
  broker.address = `127.0.0.1:${port}`;
  context.after(() => server.forceShutdown());
  return broker;
}

function connect(context, brokers, options = {}) {
  const client = new Client({ brokers: brokers.map(({ address }) => address), timeoutMs: 60_000, ...options });
  context.after(() => client.close());
  return client;
}

test("the sends and keyed calls of one turn share a request", LIMIT, async (context) => {
  const broker = await scriptedBroker(context);
  const client = connect(context, [broker]);
  await Promise.all(["a", "b"].map((topic) => client.send(topic, EMPTY)));
  broker.requests.length = 0;

  const sends = times(4 * PARTITION_COUNT, (number) => client.send("a", EMPTY, { partition: number % PARTITION_COUNT }));
  await Promise.all([...sends, client.send("b", EMPTY), ...times(100, (number) => client.sendOnce(`k${number}`, "c", EMPTY))]);
  const counts = broker.requests.map(({ batches, calls }) => [batches.length, calls.length]);
  assert.deepEqual(counts, [[PARTITION_COUNT + 1, 100]]);
});

test("a request has at most 16,384 items, however large the window", () => {
  const { SharedRequest } = require(join(dirname(require.resolve("mq-client")), "request.js"));
  const request = new SharedRequest(undefined, 0, new Window());
  while (request.reserve(1)) request.addCall({}, {});
  assert.equal(request.itemCount, 16_384);
});

test("an item's error concerns only that item, which is retried at the next broker", LIMIT, async (context) => {
  const [first, second] = [await scriptedBroker(context), await scriptedBroker(context)];
  const errors = { moved: NO_LEADER, secret: FORBIDDEN };
  first.serve = (stream) => respond(stream, ({ idempotencyKey }) => errors[idempotencyKey]);
  const client = connect(context, [first, second]);

  const [stored, moved, secret] = ["stored", "moved", "secret"].map((key) => client.sendOnce(key, "t", EMPTY));
  await Promise.all([stored, moved, assert.rejects(secret, { reason: "FORBIDDEN", outcomeUnknown: false })]);
  const keys = second.requests.flatMap(({ calls }) => calls.map(({ idempotencyKey }) => idempotencyKey));
  assert.deepEqual(keys, ["moved"]);
});

test("after a broken request, only the batches without an outcome are repeated, unchanged", LIMIT, async (context) => {
  const broker = await scriptedBroker(context);
  const client = connect(context, [broker]);
  let broken;
  broker.serve = (stream) => {
    broken = stream;
    respond(stream, ({ partition }) => (partition === 1 ? HANG : undefined));
  };

  const [stored, inDoubt] = [0, 1].map((partition) => client.send("t", EMPTY, { partition }));
  await stored;
  const behind = client.send("t", EMPTY, { partition: 1 });
  broker.serve = respond;
  broken.emit("error", { code: status.UNAVAILABLE });
  await Promise.all([inDoubt, behind]);

  const [original, repeat, next] = broker.requests.map(({ batches }) => batches);
  assert.deepEqual(repeat, [original[1]]);
  assert.deepEqual(next[0].producer, { ...original[1].producer, baseSequence: 1 });
});

test("a refusal has a known outcome only before the first response", LIMIT, async (context) => {
  const broker = await scriptedBroker(context);
  const client = connect(context, [broker]);
  broker.serve = (stream) => refuse(stream, "UNAUTHENTICATED");
  await assert.rejects(client.sendOnce("a", "t", EMPTY), { reason: "UNAUTHENTICATED", outcomeUnknown: false });

  broker.serve = (stream) => {
    respond(stream, () => HANG);
    refuse(stream, "UNAUTHENTICATED");
  };
  await assert.rejects(client.sendOnce("b", "t", EMPTY), { reason: "UNAUTHENTICATED", outcomeUnknown: true });
});

test("keyed calls that hang do not use up the connection's streams", LIMIT, async (context) => {
  const broker = await scriptedBroker(context);
  const client = connect(context, [broker]);
  const open = new Set();
  let openCountMax = 0;
  broker.serve = (stream) => {
    open.add(stream);
    stream.on("cancelled", () => open.delete(stream));
    openCountMax = Math.max(openCountMax, open.size);
    respond(stream, ({ topic }) => (topic === "down" ? HANG : undefined));
  };

  const hanging = [];
  for (let number = 0; number < 200; number++) {
    hanging.push(client.sendOnce(`k${number}`, "down", EMPTY));
    await Promise.all([client.send("up", EMPTY), client.sendOnce(`k${number}`, "up", EMPTY)]);
  }
  assert.ok(openCountMax < 128, `${openCountMax} requests were open`);

  broker.serve = respond;
  for (const stream of open) stream.end();
  await Promise.all(hanging);
});

test("batches are cut to the window, and lanes take turns", LIMIT, async (context) => {
  const broker = await scriptedBroker(context);
  const client = connect(context, [broker]);
  const value = Buffer.alloc(10 * KIB);

  await Promise.all(times(1_000, (number) => client.send("t", { value }, { partition: number % 4 })));
  const firstBytes = ProduceManyRequest.encode(broker.requests[0]).finish().length;
  assert.ok(firstBytes > 200 * KIB && firstBytes <= 256 * KIB, `the first request has ${firstBytes} bytes`);
  const partitions = broker.requests.flatMap(({ batches }) => batches.map(({ partition }) => partition));
  assert.deepEqual(partitions.slice(0, 4).sort(), [0, 1, 2, 3]);
});

test("the window follows the time until the first response", () => {
  const window = new Window();
  const after = (count, ...receipt) => {
    times(count, () => window.noteReceipt(...receipt));
    return window.room.sizeBytes;
  };
  assert.equal(after(1, 256 * KIB, false, 10), 256 * KIB);
  assert.equal(after(1, 10 * KIB, true, 10), 256 * KIB);
  assert.equal(after(1, 256 * KIB, true, 1_000), 256 * KIB);
  assert.equal(after(1, 256 * KIB, true, 10), 512 * KIB);
  assert.equal(after(10, 4_000_000, true, 10), 4_000_000);
  assert.equal(after(1, KIB, false, 3_000), 2048 * KIB);
  assert.equal(after(10, KIB, false, 3_000), 16 * KIB);

  window.occupy(KIB);
  assert.deepEqual(window.room, { sizeBytes: 15 * KIB, isAlone: false });
  window.occupy(KIB);
  assert.equal(window.room.sizeBytes, 0);
});

test("a keyed call ends at its signal or its timeout, and is not refused for the buffer of sends", LIMIT, async (context) => {
  const broker = await scriptedBroker(context);
  broker.serve = (stream) => respond(stream, () => HANG);
  const client = connect(context, [broker], { bufferBytes: 1 });
  const stopping = new AbortController();

  const aborted = client.sendOnce("a", "t", EMPTY, { signal: stopping.signal });
  const second = client.sendOnce("b", "t", EMPTY, { signal: stopping.signal });
  if (broker.requests.length === 0) await once(broker, "request");
  stopping.abort(new Error("enough"));
  await Promise.all([aborted, second].map((call) => assert.rejects(call, /enough/)));
  await assert.rejects(client.sendOnce("c", "t", EMPTY, { signal: stopping.signal }), /enough/);

  const impatient = connect(context, [broker], { timeoutMs: 300 });
  await assert.rejects(impatient.sendOnce("d", "t", EMPTY), { reason: "DEADLINE_EXCEEDED", outcomeUnknown: true });
  broker.serve = respond;
  await client.sendOnce("e", "t", EMPTY);
  await client.close();
  await assert.rejects(client.sendOnce("f", "t", EMPTY), { reason: "CLOSED", outcomeUnknown: false });
});

test("under a low limit for requests, only an oversized record fails", LIMIT, async (context) => {
  const broker = await Broker.start({ "limits.request_bytes_max": "64KiB" });
  const client = connect(context, [broker]);
  context.after(() => broker.close());
  await client.createTopic("t", { partitions: 4 });
  const [value, large] = [Buffer.alloc(5 * KIB), { value: Buffer.alloc(200 * KIB) }];
  const tooLarge = { reason: "BATCH_TOO_LARGE", outcomeUnknown: false };

  const sends = times(100, (number) => client.send("t", { value }, { partition: number % 2 }));
  const refused = [client.send("t", large, { partition: 0 }), client.sendOnce("large", "t", large)];
  const calls = times(100, (number) => client.sendOnce(`k${number}`, "t", { value }, { partition: 2 }));
  await Promise.all([...sends, ...calls, ...refused.map((send) => assert.rejects(send, tooLarge))]);

  const sendOffsets = (await Promise.all(sends)).map(({ offset }) => Number(offset));
  const callOffsets = (await Promise.all(calls)).map(({ positions }) => Number(positions[0].offset));
  assert.deepEqual(
    sendOffsets,
    times(100, (number) => number >> 1),
  );
  assert.deepEqual(new Set(callOffsets), new Set(times(100, Number)));
});

/** Starts a broker that passes each job to `errorOf`, and each wait to `answer`. It emits "wait" afterwards. */
async function scriptedJobBroker(context) {
  const broker = Object.assign(new EventEmitter(), { requests: [], streams: [], errorOf() {}, answer() {} });
  const server = new Server();
  server.addService(JobServiceService, {
    enqueue: (call, reply) => {
      const { jobs } = call.request;
      broker.requests.push(jobs);
      if (jobs.some(({ id }) => id === "malformed")) return refuse({ emit: (_, error) => reply(error) }, "INVALID_REQUEST");
      reply(null, EnqueueResponse.create({ jobs: jobs.map((job) => ({ error: broker.errorOf(job), offset: 7n })) }));
    },
    awaitJobs: (stream) => {
      broker.streams.push(stream);
      stream.on("data", ({ waits }) => {
        for (const wait of waits) {
          const answer = broker.answer(wait);
          if (answer) stream.write(AwaitJobsResponse.create({ answers: [{ correlationId: wait.correlationId, ...answer }] }));
          broker.emit("wait");
        }
      });
    },
  });

  const port = await promisify(server.bindAsync).call(server, "127.0.0.1:0", ServerCredentials.createInsecure());
  broker.address = `127.0.0.1:${port}`;
  context.after(() => server.forceShutdown());
  return broker;
}

const echoId = ({ job }) => ({ status: { state: JobState.JOB_STATE_SUCCEEDED, result: Buffer.from(job.id) } });

test("concurrent calls share requests of up to 1,000 jobs, and one stream", LIMIT, async (context) => {
  const broker = await scriptedJobBroker(context);
  broker.answer = echoId;
  const client = connect(context, [broker]);

  const ids = times(2_500, String);
  const results = await Promise.all(ids.map((id) => client.call("t", EMPTY, { id })));
  assert.deepEqual(results.map(String), ids);
  assert.deepEqual(broker.requests.map(({ length }) => length).sort(), [1_000, 1_000, 500]);
  assert.equal(broker.streams.length, 1);
});

test("a job is retried with its key, and no later job with its ID overtakes it", LIMIT, async (context) => {
  const broker = await scriptedJobBroker(context);
  const client = connect(context, [broker]);
  const enqueue = (value) => client.enqueue("t", { value }, { id: "a", replace: true });
  const stored = [];
  let third;
  broker.errorOf = (job) => {
    third ??= enqueue("third");
    if (broker.requests.length <= 2) return { reason: ErrorReason.ERROR_REASON_OUTCOME_UNKNOWN };
    stored.push(job);
  };

  await Promise.all([enqueue("first"), enqueue("second")]);
  await third;
  assert.equal(stored.map(({ record }) => record.value).join(), "first,second,third");
  assert.deepEqual(stored.slice(0, 2), broker.requests[0]);
});

test("a job for which a whole request is refused fails alone", LIMIT, async (context) => {
  const client = connect(context, [await scriptedJobBroker(context)]);
  const outcomes = await Promise.allSettled(["a", "b", "malformed", "c", "d"].map((id) => client.enqueue("t", EMPTY, { id })));
  assert.equal(outcomes.map(({ value, reason }) => value?.id ?? reason.reason).join(), "a,b,INVALID_REQUEST,c,d");
});

test("a job that is never confirmed fails at the client's timeout, with its doubt", LIMIT, async (context) => {
  const broker = await scriptedJobBroker(context);
  broker.errorOf = () => ({ reason: ErrorReason.ERROR_REASON_OUTCOME_UNKNOWN });
  const client = connect(context, [broker], { timeoutMs: 500 });
  await assert.rejects(client.enqueue("t", EMPTY, { id: "a" }), { transient: true, outcomeUnknown: true });
});

test("a wait that is refused or ends early is sent again, for the job that it has found", LIMIT, async (context) => {
  const broker = await scriptedJobBroker(context);
  const answers = [{ error: NO_LEADER }, { status: { state: JobState.JOB_STATE_RUNNING, offset: 3n } }];
  const offsets = [];
  broker.answer = (wait) => {
    offsets.push(wait.job.offset);
    return answers.shift() ?? echoId(wait);
  };

  assert.equal(String(await connect(context, [broker]).job("t", "a").result()), "a");
  assert.deepEqual(offsets, [undefined, undefined, 3n]);
});

test("waits leave a broker that keeps refusing them", LIMIT, async (context) => {
  const [first, second] = [await scriptedJobBroker(context), await scriptedJobBroker(context)];
  first.answer = () => ({ error: NO_LEADER });
  second.answer = echoId;
  const client = connect(context, [first, second], { logger: { warn() {} } });
  assert.equal(String(await client.job("t", "a").result()), "a");
});

test("a wait without an answer ends by its timeout or its signal, and the idle stream is closed", LIMIT, async (context) => {
  const broker = await scriptedJobBroker(context);
  const job = connect(context, [broker]).job("t", "a");
  const stopping = new AbortController();
  const aborted = assert.rejects(job.wait({ signal: stopping.signal }), { name: "AbortError" });
  await once(broker, "wait");
  await assert.rejects(job.wait({ timeoutMs: 10 }), { name: "TimeoutError" });

  stopping.abort();
  await Promise.all([aborted, once(broker.streams[0], "cancelled")]);
});
