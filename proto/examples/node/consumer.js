import { credentials, loadPackageDefinition } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const options = { includeDirs: ["../.."], longs: Number, enums: String, defaults: true };
const { mq } = loadPackageDefinition(loadSync("mq/v1/group_service.proto", options));
const stream = new mq.v1.GroupService(process.argv[2], credentials.createInsecure()).consume();
stream.write({ subscribe: { group: "readers", topics: ["hello"] } });
for await (const { fetched } of stream) {
  if (!fetched) continue;
  if (fetched.error) throw new Error(fetched.error.message);
  for (const record of fetched.records) console.log(`${record.offset} ${record.value}`);
  stream.write({ commit: { offsets: [{ topicPartition: fetched.topicPartition, nextOffset: fetched.nextOffset }] } });
}
