import { credentials, loadPackageDefinition } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const options = { includeDirs: ["../.."], longs: Number, enums: String, defaults: true };
const { mq } = loadPackageDefinition(loadSync("mq/v1/queue_service.proto", options));
const stream = new mq.v1.QueueService(process.argv[2], credentials.createInsecure()).streamingPull();
stream.write({ start: { group: "workers", topics: ["hello"], maxOutstandingRecords: 10 } });
for await (const { locked } of stream) {
  for (const { record, lockToken } of locked?.deliveries ?? []) {
    console.log(`${record.offset} ${record.value}`);
    stream.write({ ack: { acks: [{ lockTokens: [lockToken], action: "ACK_ACTION_ACCEPT" }] } });
  }
}
