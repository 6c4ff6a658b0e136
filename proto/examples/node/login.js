import { readFileSync } from "node:fs";
import { Metadata, credentials, loadPackageDefinition } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const { MQ_CA, MQ_USER, MQ_PASSWORD } = process.env;
const metadata = new Metadata();
metadata.set("authorization", `Basic ${Buffer.from(`${MQ_USER}:${MQ_PASSWORD}`).toString("base64")}`);
const login = credentials.createFromMetadataGenerator((_, send) => send(null, metadata));
const secured = credentials.combineChannelCredentials(credentials.createSsl(readFileSync(MQ_CA)), login);

const options = { includeDirs: ["../.."], longs: Number, enums: String, defaults: true };
const { mq } = loadPackageDefinition(loadSync("mq/v1/producer_service.proto", options));
const producer = new mq.v1.ProducerService(process.argv[2], secured);
producer.produce({ topic: "hello", records: [{ value: Buffer.from("from Node") }] }, (error, response) => {
  if (error) throw error;
  console.log(`stored at offset ${response.partitions[0].baseOffset}`);
});
