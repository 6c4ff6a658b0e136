// Appends a record to the topic hello.
import { Client } from "mq-client";

const client = new Client();
const { offset } = await client.send("hello", { key: "greeting", value: "from Node" });
console.log(`stored at offset ${offset}`);
await client.close();
