import { randomUUID } from "node:crypto";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { credentials, loadPackageDefinition, status } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const options = { includeDirs: ["../.."], longs: Number, enums: String, defaults: true };
const { mq } = loadPackageDefinition(loadSync("mq/v1/producer_service.proto", options));
const passing = [status.UNAVAILABLE, status.UNKNOWN, status.DEADLINE_EXCEEDED, status.RESOURCE_EXHAUSTED];
const record = { key: Buffer.from("greeting"), value: Buffer.from("from Node") };
// With its key, the request may be sent any number of times.
const request = { idempotencyKey: randomUUID(), topic: "hello", records: [record] };
const brokers = process.argv[2].split(",");
for (let attempt = 0; ; attempt++) {
  const producer = new mq.v1.ProducerService(brokers[attempt % brokers.length], credentials.createInsecure());
  try {
    const response = await promisify(producer.produceOnce).call(producer, request, { deadline: Date.now() + 5_000 });
    console.log(`stored at offset ${response.offsets[0]}`);
    break;
  } catch (error) {
    if (attempt === 20 || !passing.includes(error.code)) throw error;
  } finally {
    producer.close();
  }
  await setTimeout(500);
}
