// The steps of the scenario in Node. steps.rs says what each must do and print.

import assert from "node:assert";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";
import { promisify } from "node:util";
import { credentials, loadPackageDefinition, status } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const files = ["admin", "producer", "group"].map((name) => `mq/v1/${name}_service.proto`);
const options = { includeDirs: ["../.."], longs: Number, enums: String, defaults: true };
const { v1 } = loadPackageDefinition(loadSync(files, options)).mq;

const [brokers, topic, step, ...args] = process.argv.slice(2);
const connect = (Service) => brokers.split(",").map((broker) => new Service(broker, credentials.createInsecure()));
const producers = connect(v1.ProducerService);
const [admin] = connect(v1.AdminService);
const [consumer] = connect(v1.ConsumerService);
const [groups] = connect(v1.GroupService);

const call = (client, method, request) => promisify(client[method]).call(client, request);
const print = (...words) => console.log(words.join(" "));
const numbered = (number) => ({ topic, partition: 0, records: [{ value: Buffer.from(`${number}`) }] });

const steps = {
  async create() {
    const request = { topic, partitionCount: 3, configs: { "retention.ms": "3600000" } };
    print((await call(admin, "createTopic", request)).topic.topicId.toString("hex"));
  },

  async produce() {
    const headers = [{ key: "h", value: Buffer.from("1") }, { key: "h" }];
    const records = [
      { key: Buffer.from("a"), value: Buffer.from([0, 255]), headers },
      { key: Buffer.from("b"), value: Buffer.alloc(0) },
      { key: Buffer.from("a") },
    ];
    for (const result of (await call(producers[0], "produce", { topic, records })).partitions) {
      print(result.topicPartition.partition, result.baseOffset, result.recordCount);
    }
  },

  async stream() {
    const stream = producers[0].produceStream();
    for (let n = 0; n < 100; n++) stream.write({ correlationId: 1000 + n, request: numbered(n) });
    stream.end();
    for await (const { correlationId, error, response } of stream) {
      assert.ifError(error);
      print(correlationId, response.partitions[0].baseOffset);
    }
  },

  async read(kind, number) {
    const show = (bytes) => (bytes ? `0x${bytes.toString("hex")}` : "null");
    const time = { seconds: Math.floor(number / 1000), nanos: (number % 1000) * 1e6 };
    const start = kind === "offset" ? { offset: number } : { time };
    for await (const { records } of consumer.read({ topic, start, stop: { anchor: "ANCHOR_LATEST" } })) {
      for (const { offset, key, value, headers } of records) {
        print(offset, show(key), show(value), ...headers.map((header) => `${header.key}=${show(header.value)}`));
      }
    }
  },

  async member(memberId, sessionTimeoutMs) {
    const stream = groups.consume();
    stream.write({ subscribe: { group: topic, topics: [topic], memberId, sessionTimeoutMs } });
    for await (const { fetched, committed } of stream) {
      assert.ifError(fetched?.error ?? committed?.error);
      if (committed) print("committed", committed.correlationId);
      for (const { offset, value } of fetched?.records ?? []) {
        print(fetched.topicPartition.partition, offset, value);
        const offsets = [{ topicPartition: fetched.topicPartition, nextOffset: offset + 1 }];
        if (`${value}` !== "hold") stream.write({ commit: { correlationId: offset + 1, offsets } });
        if (`${value}` === "leave") stream.end();
      }
    }
  },

  async commit() {
    const offsets = [{ topicPartition: { topic }, nextOffset: 2, metadata: "note" }];
    await call(groups, "commitOffsets", { group: topic, offsets });
    for (const offset of (await call(groups, "fetchOffsets", { group: topic })).offsets) {
      print(offset.topicPartition.partition, offset.nextOffset, offset.metadata);
    }
  },

  async errors() {
    const report = ({ code, metadata }) => print(code, metadata.get("mq-reason"), metadata.get("mq-retriable"));
    await call(admin, "createTopic", { topic }).catch(report);
    await call(producers[0], "produce", { ...numbered(0), expectedNextOffset: 7 }).catch(report);
    await consumer.read({ topic: "missing" }).toArray().catch(report);
    const partitions = [{ topicPartition: { topic }, start: { offset: 7 } }];
    const { error } = (await call(consumer, "fetch", { partitions })).partitions[0];
    print(error.reason, error.metadata.high_watermark);
  },

  async retry() {
    const identity = await call(producers[0], "initProducer", {});
    for await (const number of createInterface(process.stdin)) {
      const request = { ...numbered(number), producer: { ...identity, baseSequence: number } };
      let response;
      while (!response) {
        try {
          response = await call(producers[0], "produce", request);
        } catch (error) {
          if (![status.UNAVAILABLE, status.UNKNOWN].includes(error.code)) throw error;
          producers.push(producers.shift());
          await setTimeout(100);
        }
      }
      print(response.partitions[0].baseOffset, response.partitions[0].duplicate);
    }
  },
};

await steps[step](...args);
