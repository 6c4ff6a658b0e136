// The loads of main.go, with the Node.js library: features -for 2s FEATURE. Prints "started", and then one line of JSON.
import { randomBytes, randomInt } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, type Job, RetryAfter } from "mq-client";

const WORKERS_COUNT = 8;
const WORKER_CONCURRENCY = 64;
const MANY_KEYS_COUNT = 100_000;
/** Long enough for the compiler to have optimised the client. */
const WARM_UP_MS = 1_000;
const WARM_UP_TIMEOUT_MS = 20_000;

/** Absent values stand for those of the load "plain". */
interface Feature {
  callersCount?: number;
  valueBytes?: number;
  partitionsCount?: number;
  /** Starts the receivers, and sets `load.send` if the feature does not send plain records. */
  start(load: Load): Promise<void>;
}

/** Gets the client of its worker. */
type Handler = (job: Job, own: Client) => unknown;

/** One run of a feature. A receiver's failure is an unhandled rejection, which ends the program. */
class Load {
  readonly client = new Client();
  readonly topic = `t${Date.now()}`;
  /** How often each record is received. */
  copiesCount = 1;
  /** The longest that a record is held back on purpose. The rate does not count that time. */
  delayMaxMs = 0;
  sentCount = 0;
  receivedCount = 0;
  /** Sends the record with this number, and waits. */
  send = (_number: number): Promise<unknown> => this.client.send(this.topic, { value: this.value });

  constructor(readonly value: Buffer) {}

  readonly count = (): void => {
    this.receivedCount++;
  };

  get leftCount(): number {
    return this.copiesCount * this.sentCount - this.receivedCount;
  }

  async createSecondTopic(): Promise<string> {
    const name = `${this.topic}b`;
    await this.client.createTopic(name, { partitions: 1 });
    return name;
  }

  /** Creates a queue and starts its workers, each with its own connection. */
  async work(topic: string, group: string, count: number, handle: Handler, configs?: Record<string, string>): Promise<void> {
    await this.client.createQueue(group, topic, configs);
    for (let worker = 0; worker < count; worker++) {
      const own = new Client();
      void own.work({ group, topics: topic, concurrency: WORKER_CONCURRENCY }, (job) => handle(job, own));
    }
  }

  async run(callersCount: number, lengthMs: number, drainTimeoutMs: number): Promise<{ jobs: number; rate: number; left: number }> {
    const began = performance.now();
    const receivedBefore = this.receivedCount;
    const call = async (): Promise<void> => {
      while (performance.now() - began < lengthMs) await this.send(++this.sentCount);
    };
    await Promise.all(Array.from({ length: callersCount }, call));

    const deadline = performance.now() + drainTimeoutMs;
    while (this.leftCount > 0 && performance.now() < deadline) await sleep(1);

    const jobs = this.receivedCount - receivedBefore;
    return { jobs, rate: Math.round((1000 * jobs) / (performance.now() - began - this.delayMaxMs)), left: this.leftCount };
  }
}

function plain(load: Load, configs?: Record<string, string>): Promise<void> {
  return load.work(load.topic, "w", WORKERS_COUNT, load.count, configs);
}

function withKeys(keysCount: number, configs?: Record<string, string>): Feature["start"] {
  return (load) => {
    load.send = (number) => load.client.send(load.topic, { key: String(number % keysCount), value: load.value });
    return plain(load, configs);
  };
}

function priority(load: Load): Promise<void> {
  load.send = (number) => load.client.send(load.topic, { value: load.value }, { priority: number % 10 });
  return plain(load, { "priority.max": "9" });
}

function delay(load: Load): Promise<void> {
  load.delayMaxMs = 1_000;
  load.send = () => load.client.send(load.topic, { value: load.value }, { delayMs: randomInt(load.delayMaxMs) });
  return plain(load);
}

/** Fails the first attempt of every tenth job. */
function retry(load: Load): Promise<void> {
  return load.work(load.topic, "w", WORKERS_COUNT, (job) => {
    if (job.attempt === 1 && job.offset % 10n === 0n) throw new RetryAfter(10);
    load.count();
  });
}

async function fanOut(load: Load): Promise<void> {
  load.copiesCount = 20;
  for (let number = 0; number < load.copiesCount; number++) await load.work(load.topic, `w${number}`, 1, load.count);
}

function idempotencyKey(load: Load): Promise<void> {
  load.send = (number) => load.client.sendOnce(`${load.topic}${number}`, load.topic, { value: load.value });
  return plain(load);
}

async function atomicCall(load: Load): Promise<void> {
  const writes = [load.topic, await load.createSecondTopic()].map((topic) => ({ topic, record: { value: load.value } }));
  load.send = () => load.client.sendAtomic(writes);
  await plain(load);
}

/** Starts workers that send each job on to a second topic, whose name it returns. */
async function forward(load: Load): Promise<string> {
  const next = await load.createSecondTopic();
  await load.work(load.topic, "w", WORKERS_COUNT / 2, (job, own) => own.send(next, job));
  return next;
}

async function pipeline(load: Load): Promise<void> {
  await load.work(await forward(load), "w", WORKERS_COUNT / 2, load.count);
}

/** Makes the caller wait until its job has passed through both topics. */
async function roundTrip(load: Load): Promise<void> {
  let reply = (): void => {};
  await load.work(await forward(load), "w", 1, () => {
    load.count();
    reply();
  });

  load.send = () => {
    const replied = new Promise<void>((resolve) => {
      reply = resolve;
    });
    return Promise.all([load.client.send(load.topic, { value: load.value }), replied]);
  };
}

async function group(load: Load): Promise<void> {
  const consumer = await new Client().consume({ group: load.topic, topics: load.topic });
  void consumer.run(load.count);
}

async function exactlyOnce(load: Load): Promise<void> {
  const next = await load.createSecondTopic();
  void new Client().process({ group: load.topic, topics: load.topic }, (records) => {
    load.receivedCount += records.length;
    return records.map((record) => ({ topic: next, record }));
  });
}

const FEATURES: Record<string, Feature | undefined> = {
  plain: { start: plain },
  "partitions-48": { start: withKeys(MANY_KEYS_COUNT), partitionsCount: 48 },
  "key-order": { start: withKeys(MANY_KEYS_COUNT, { "key.order": "true" }) },
  "key-order-64-keys": { start: withKeys(64, { "key.order": "true" }) },
  priority: { start: priority },
  delay: { start: delay },
  retry: { start: retry },
  "fan-out-20": { start: fanOut },
  "idempotency-key": { start: idempotencyKey },
  "atomic-2-topics": { start: atomicCall },
  pipeline: { start: pipeline },
  group: { start: group },
  "exactly-once": { start: exactlyOnce },
  "64-kib": { start: plain, callersCount: 64, valueBytes: 64 << 10 },
  "one-caller": { start: plain, callersCount: 1 },
  "one-caller-once": { start: idempotencyKey, callersCount: 1 },
  "round-trip": { start: roundTrip, callersCount: 1 },
};

const [flag, length, name] = process.argv.slice(2);
const feature = FEATURES[name];
if (flag !== "-for" || !/^[\d.]+s$/.test(length) || feature === undefined) {
  throw new Error(`expected -for SECONDSs and one of ${Object.keys(FEATURES).join(", ")}`);
}
const lengthMs = 1000 * Number.parseFloat(length);
const { callersCount = 256, valueBytes = 200, partitionsCount = 1 } = feature;

const load = new Load(randomBytes(valueBytes));
await load.client.createTopic(load.topic, { partitions: partitionsCount });
await feature.start(load);
await load.run(callersCount, WARM_UP_MS, WARM_UP_TIMEOUT_MS);

console.log("started");
console.log(JSON.stringify(await load.run(callersCount, lengthMs, lengthMs + load.delayMaxMs)));
// The library would turn the exit code into 1 for the sends that the workers of a pipeline have in progress.
process.removeAllListeners("exit");
process.exit(0);
