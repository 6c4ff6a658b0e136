// Prints partition 0 of the topic hello, from an offset on.
import { setTimeout } from "node:timers/promises";
import { credentials, loadPackageDefinition, status } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const options = { includeDirs: ["../.."], longs: Number, enums: String, defaults: true };
const { mq } = /** @type {any} */ (loadPackageDefinition(loadSync("mq/v1/consumer_service.proto", options)));
// Records of any size, and pings, which find out that a broker hangs.
const settings = { "grpc.max_receive_message_length": -1, "grpc.keepalive_time_ms": 10_000 };
const brokers = process.argv[2].split(",");
let offset = Number(process.argv[3] ?? 0);
for (let attempt = 0; ; attempt++) {
  const client = new mq.v1.ConsumerService(brokers[attempt % brokers.length], credentials.createInsecure(), settings);
  try {
    for await (const response of client.read({ topic: "hello", partitions: [0], start: { offset } })) {
      for (const record of response.records) console.log(`${record.offset} ${record.value}`);
      offset = response.nextOffset;
    }
  } catch (/** @type {any} */ error) {
    if (error.code !== status.UNAVAILABLE) throw error;
    console.error(error.message);
  }
  client.close();
  await setTimeout(500);
}
