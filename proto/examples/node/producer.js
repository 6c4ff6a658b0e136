// Appends a record to the topic hello.
import { randomUUID } from "node:crypto";
import { promisify } from "node:util";
import { Brokers } from "./brokers.js";

const brokers = new Brokers(process.argv[2]);
const record = { key: Buffer.from("greeting"), value: Buffer.from("from Node") };
// The key makes retries safe for five minutes, so they must end before then.
const request = { idempotencyKey: randomUUID(), topic: "hello", records: [record] };
const response = await brokers.retry(() => {
  const producer = brokers.service("ProducerService");
  return promisify(producer.produceOnce).call(producer, request, { deadline: Date.now() + 5_000 });
}, AbortSignal.timeout(60_000));
console.log(`stored at offset ${response.offsets[0]}`);
brokers.close();
