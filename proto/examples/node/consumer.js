import { setTimeout } from "node:timers/promises";
import { credentials, loadPackageDefinition, status } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const options = { includeDirs: ["../.."], longs: Number, enums: String, defaults: true };
const { mq } = loadPackageDefinition(loadSync("mq/v1/group_service.proto", options));
const print = (text) => new Promise((done) => process.stdout.write(text, done)); // console.log does not wait
// Records of any size, and pings, which find out that a broker hangs.
const settings = { "grpc.max_receive_message_length": -1, "grpc.keepalive_time_ms": 10_000 };
const brokers = process.argv[2].split(",");
for (let attempt = 0; ; attempt++) {
  const client = new mq.v1.GroupService(brokers[attempt % brokers.length], credentials.createInsecure(), settings);
  try {
    const stream = client.receive();
    stream.write({ start: { group: "readers", topics: ["hello"] } });
    for await (const { records } of stream) {
      for (const record of records) await print(`${record.offset} ${record.value}\n`);
      stream.write({ processed: {} });
    }
  } catch (error) {
    if (error.code !== status.UNAVAILABLE) throw error;
    console.error(error.message);
  }
  client.close();
  await setTimeout(500);
}
