// Prints the topic hello as a member of a consumer group.
import { Client } from "mq-client";

const stopping = new AbortController();
process.once("SIGTERM", () => stopping.abort());

const client = new Client();
for await (const record of await client.consume({ group: "readers", topics: "hello", signal: stopping.signal })) {
  console.log(`${record.offset} ${record.value}`);
}
await client.close();
