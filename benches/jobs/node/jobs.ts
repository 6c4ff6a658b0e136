// The full loads of main.go, with the Node.js clients of mq and NATS, and with BullMQ. Prints one line of JSON.
import { setTimeout as sleep } from "node:timers/promises";
import { AckPolicy, jetstream, jetstreamManager, RetentionPolicy } from "@nats-io/jetstream";
import { connect } from "@nats-io/transport-node";
import { Queue, QueueEvents, Worker } from "bullmq";
import { Client } from "mq-client";

const WORKERS_COUNT = 8;
const PREFETCH = 64;
/** Long enough for the compiler to have optimised both clients. */
const WARM_UP_MS = 2_000;

interface Server {
  /** Resolves when the job is confirmed. */
  enqueue(id: string | undefined, job: Uint8Array): Promise<unknown>;
  /** Starts a worker on its own connection. */
  work(handle: () => string | undefined): Promise<unknown>;
}

const flag = (name: string): string => process.argv[process.argv.indexOf(name) + 1];
const address = flag("-address");
const queue = `q${Date.now()}`;
/** Whether each caller waits for the result of its job. */
const awaitsResults = process.argv.includes("-await");
/** Whether each job has an ID and a result, which the server keeps. */
const hasResults = awaitsResults || process.argv.includes("-named");

async function mq(): Promise<Server> {
  const client = new Client({ brokers: address });
  await client.createTopic(queue);
  return {
    enqueue: async (id, value) => {
      if (id === undefined) return client.send(queue, { value });
      if (!hasResults) return client.sendOnce(queue + id, queue, { value });
      const job = await client.enqueue(queue, { value }, { id });
      return awaitsResults ? job.result() : job;
    },
    work: async (handle) => {
      void new Client({ brokers: address }).work({ group: "workers", topics: queue, prefetch: PREFETCH }, handle);
    },
  };
}

async function nats(): Promise<Server> {
  const connection = await connect({ servers: address });
  const manager = await jetstreamManager(connection);
  await manager.streams.add({ name: queue, retention: RetentionPolicy.Workqueue, num_replicas: Number(flag("-replicas")) });
  await manager.consumers.add(queue, { durable_name: "workers", ack_policy: AckPolicy.Explicit });
  const client = jetstream(connection);
  return {
    enqueue: (msgID, job) => client.publish(queue, job, { msgID }),
    work: async (handle) => {
      const consumer = await jetstream(await connect({ servers: address })).consumers.get(queue, "workers");
      return consumer.consume({
        max_messages: PREFETCH,
        callback: (job) => {
          handle();
          job.ack();
        },
      });
    },
  };
}

async function bullmq(): Promise<Server> {
  const [host, port] = address.split(":");
  const connection = { host, port: Number(port) };
  const jobs = new Queue(queue, { connection });
  const events = awaitsResults ? new QueueEvents(queue, { connection }) : undefined;
  await events?.waitUntilReady();
  jobs.setMaxListeners(0);
  return {
    enqueue: async (id, value) => {
      const options = { jobId: id && `job-${id}`, removeOnComplete: !hasResults };
      const job = await jobs.add("job", Buffer.alloc(value.length, "x").toString(), options);
      return events ? job.waitUntilFinished(events) : job;
    },
    work: (handle) => new Worker(queue, async () => handle(), { connection, concurrency: PREFETCH }).waitUntilReady(),
  };
}

const server = await ({ nats, bullmq }[flag("-server")] ?? mq)();
const hasIds = !process.argv.includes("-dedup=false");
const job = new Uint8Array(200);
let sentCount = 0;
let doneCount = 0;
const handle = (): string | undefined => {
  doneCount++;
  return hasResults ? `result ${doneCount}` : undefined;
};
for (let worker = 0; worker < WORKERS_COUNT; worker++) await server.work(handle);

async function run(lengthMs: number): Promise<{ jobs: number; rate: number }> {
  const began = performance.now();
  const doneBefore = doneCount;
  const call = async (): Promise<void> => {
    while (performance.now() - began < lengthMs) {
      sentCount++;
      await server.enqueue(hasIds ? String(sentCount) : undefined, job);
    }
  };
  await Promise.all(Array.from({ length: Number(flag("-callers")) }, call));
  while (doneCount < sentCount) {
    if (performance.now() - began > lengthMs + 60_000) throw new Error("the workers do not finish");
    await sleep(1);
  }
  const jobs = doneCount - doneBefore;
  return { jobs, rate: (jobs * 1000) / (performance.now() - began) };
}

await run(WARM_UP_MS);
console.log("started");
console.log(JSON.stringify(await run(Number.parseInt(flag("-for"), 10) * 1000)));
process.exit(0);
