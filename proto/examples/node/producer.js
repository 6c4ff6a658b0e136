import { credentials, loadPackageDefinition } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const options = { includeDirs: ["../.."], longs: Number, enums: String, defaults: true };
const { mq } = loadPackageDefinition(loadSync("mq/v1/producer_service.proto", options));
const producer = new mq.v1.ProducerService(process.argv[2], credentials.createInsecure());
const record = { key: Buffer.from("greeting"), value: Buffer.from("from Node") };
producer.produce({ topic: "hello", records: [record] }, (error, response) => {
  if (error) throw error;
  console.log(`stored at offset ${response.partitions[0].baseOffset}`);
});
