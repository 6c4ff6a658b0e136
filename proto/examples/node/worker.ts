// Runs the records of the topic hello as jobs, eight at a time.
import { Client } from "mq-client";

const stopping = new AbortController();
process.once("SIGTERM", () => stopping.abort());

const client = new Client();
const options = { group: "workers", topics: "hello", concurrency: 8, signal: stopping.signal, stopTimeoutMs: 20_000 };
await client.work(options, async (job) => {
  console.log(`${job.offset} ${job.value}`);
});
await client.close();
