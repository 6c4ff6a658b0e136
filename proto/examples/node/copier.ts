// Copies the topic hello to the topic copies, exactly once.
import { Client } from "mq-client";

const stopping = new AbortController();
process.once("SIGTERM", () => stopping.abort());

// What the function returns is stored together with the offset of its input, or not at all.
const client = new Client();
await client.process({ group: "copiers", topics: "hello", maxRecords: 5_000, signal: stopping.signal }, (records) =>
  records.map((record) => ({ topic: "copies", record })),
);
await client.close();
