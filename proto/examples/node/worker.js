import { setTimeout } from "node:timers/promises";
import { credentials, loadPackageDefinition, status } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const options = { includeDirs: ["../.."], longs: Number, enums: String, defaults: true };
const { mq } = loadPackageDefinition(loadSync("mq/v1/queue_service.proto", options));
const print = (text) => new Promise((done) => process.stdout.write(text, done)); // console.log does not wait
// Records of any size, and pings, which find out that a broker hangs.
const settings = { "grpc.max_receive_message_length": -1, "grpc.keepalive_time_ms": 10_000 };
const brokers = process.argv[2].split(",");
for (let attempt = 0; ; attempt++) {
  const client = new mq.v1.QueueService(brokers[attempt % brokers.length], credentials.createInsecure(), settings);
  try {
    const stream = client.streamingPull();
    // One job at a time, which may take 30 minutes. If this program dies, the job comes again at once.
    stream.write({ start: { group: "workers", topics: ["hello"], maxOutstandingRecords: 1, lockMs: 30 * 60_000 } });
    for await (const { acked, locked } of stream) {
      for (const { error } of acked?.failures ?? []) console.error(`a job may run again: ${error.message}`);
      for (const { record, lockToken } of locked?.deliveries ?? []) {
        await print(`${record.offset} ${record.value}\n`);
        stream.write({ ack: { acks: [{ lockTokens: [lockToken], action: "ACK_ACTION_ACCEPT" }] } });
      }
    }
  } catch (error) {
    if (error.code !== status.UNAVAILABLE) throw error;
    console.error(error.message);
  }
  client.close();
  await setTimeout(500);
}
