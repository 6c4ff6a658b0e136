// The driver of the Node.js library. README.md says what each command does.
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, MqError, type ReceivedRecord, Reject, RetryAfter } from "mq-client";
import { obeyScenario } from "./obey.js";
import { manageSchedules } from "./schedules.js";

const [command, topic, ...words] = process.argv.slice(2);
const { TOKEN_FILE, CERT_DIR, HANG } = process.env;
const milliseconds = (name: string) => (process.env[name] ? Number(process.env[name]) : undefined);
const pem = (name: string) => readFileSync(`${CERT_DIR}/${name}`);
const client = new Client({
  deliveryTimeoutMs: milliseconds("DELIVERY_TIMEOUT_MS"),
  token: TOKEN_FILE ? () => readFile(TOKEN_FILE, "utf8") : undefined,
  tls: CERT_DIR ? { ca: pem("ca.crt"), cert: pem("tls.crt"), key: pem("tls.key") } : undefined,
});

const stopping = new AbortController();
process.once("SIGTERM", () => stopping.abort());
const subscription = { group: topic, topics: topic, signal: stopping.signal };

async function handle(record: ReceivedRecord): Promise<string> {
  if (HANG) {
    console.log("hanging");
    await new Promise(() => {});
  }
  const value = String(record.value);
  await sleep(value === "slow" ? 13_000 : Number(words[0]));
  if (words[1]) client.send(words[1], record);
  return value;
}

const commands: Record<string, () => Promise<void>> = {
  obey: () => obeyScenario(topic),
  schedules: () => manageSchedules(client, topic),

  async create() {
    for (const _ of [1, 2]) await client.createTopic(topic, { partitions: 3, configs: { "retention.ms": "3600000" } });
    await client.createQueue(topic, topic, { "attempts.max": "7" });
  },

  async send() {
    for await (const line of createInterface(process.stdin)) {
      const [key, value] = line.split(" ");
      const partition = key.startsWith("@") ? Number(key.slice(1)) : undefined;
      const bytes = value === "large" ? Buffer.alloc(2_000_000) : Buffer.from(value);
      await client.waitForRoom();
      const began = performance.now();
      client.send(topic, { key: key === "-" || partition !== undefined ? null : key, value: bytes }, { partition }).then(
        (position) => console.log(`stored ${value} ${position.partition} ${position.offset}`),
        (error) => console.log(`failed ${value} ${error.reason} ${Math.round(performance.now() - began)}`),
      );
      bytes.fill(0);
    }
    await client.flush();
  },

  async schedule() {
    await client.send(topic, { value: "later", headers: { "mq-priority": "1" } }, { delayMs: 60_000, ttlMs: 120_000, priority: 3 });
  },

  async once() {
    const { positions, isRepeat } = await client.sendOnce(words[0], topic, { value: words[1] });
    console.log(`${positions[0].offset} ${isRepeat}`);
  },

  async atomic() {
    const writes = [
      { topic, record: { value: "a" } },
      { topic: words[0], record: { value: "b" } },
    ];
    const commit = { group: topic, nextOffsets: [{ topic, partition: 0, offset: 1n }] };
    console.log((await client.sendAtomic(writes, { commit })).positions.map(({ offset }) => offset).join(" "));
  },

  async read() {
    const start = words[0] === "time" ? new Date(Number(words[1])) : BigInt(words[1]);
    for await (const { offset, value } of await client.read({ topic, partition: 0, start })) console.log(`${offset} ${value}`);
  },

  async tail() {
    const consumer = await client.consume({ ...subscription, start: "latest" });
    await client.send(topic, { value: "marker" });
    for await (const { value } of consumer) console.log(String(value));
  },

  async consume() {
    const consumer = await client.consume({ ...subscription, rebalanceTimeoutMs: milliseconds("PATIENCE_MS") });
    for await (const record of consumer) console.log(await handle(record));
  },

  async work() {
    await client.work({ ...subscription, concurrency: 4, holdMs: milliseconds("PATIENCE_MS") }, async (job) => {
      const value = await handle(job);
      if (value === "fail" && job.attempt === 1) throw new Error("a planned failure");
      if (value === "later" && job.attempt === 1) throw new RetryAfter(100);
      if (value === "reject") throw new Reject("no use");
      console.log(`${value} ${job.attempt}`);
    });
  },
};

try {
  await commands[command]();
  await client.close();
} catch (error) {
  if (!(error instanceof MqError)) throw error;
  console.log(`error ${error.reason}`);
}
