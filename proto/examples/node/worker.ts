// Runs the records of the topic hello as jobs, eight at a time.
import { Client } from "mq-client";

const stopping = new AbortController();
process.once("SIGTERM", () => stopping.abort());

const client = new Client();
await client.work({ group: "workers", topics: "hello", concurrency: 8, signal: stopping.signal }, async (job) => {
  console.log(`${job.offset} ${job.value}`);
});
await client.close();
