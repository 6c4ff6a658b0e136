// Copies the topic hello to the topic copies, exactly once.
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { credentials, loadPackageDefinition, status } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const options = { includeDirs: ["../.."], longs: Number, enums: String, defaults: true };
const files = ["mq/v1/group_service.proto", "mq/v1/producer_service.proto"];
const { mq } = /** @type {any} */ (loadPackageDefinition(loadSync(files, options)));
// Records of any size, and pings, which find out that a broker hangs.
const settings = { "grpc.max_receive_message_length": -1, "grpc.keepalive_time_ms": 10_000 };
// After these, a new stream begins where the last stored copy has ended. FAILED_PRECONDITION: the member is fenced.
const passing = [status.UNAVAILABLE, status.UNKNOWN, status.RESOURCE_EXHAUSTED, status.FAILED_PRECONDITION];
const brokers = process.argv[2].split(",");
for (let attempt = 0; ; attempt++) {
  const broker = brokers[attempt % brokers.length];
  const groups = new mq.v1.GroupService(broker, credentials.createInsecure(), settings);
  const producer = new mq.v1.ProducerService(broker, credentials.createInsecure(), settings);
  const stream = groups.receive();
  stream.on("error", () => {}); // the loop gets the errors, except for that of `cancel`
  try {
    stream.write({ start: { group: "copiers", topics: ["hello"], atomic: true } });
    for await (const { records, commit } of stream) {
      await promisify(producer.produceAtomic).call(producer, { writes: [{ topic: "copies", records }], commit });
      stream.write({ processed: {} });
    }
  } catch (/** @type {any} */ error) {
    if (!passing.includes(error.code)) throw error;
    console.error(error.message);
  }
  stream.cancel();
  groups.close();
  producer.close();
  await setTimeout(500);
}
