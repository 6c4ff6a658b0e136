// Copies the topic hello to the topic copies, exactly once.
import { promisify } from "node:util";
import { Brokers, shutdownSignal, trailer } from "./brokers.js";

const brokers = new Brokers(process.argv[2]);
const stopping = shutdownSignal();
while (!stopping.aborted) await brokers.retry(copy);
brokers.close();

// The stream may be cancelled at any time, because a new one begins after the last stored copy.
async function copy() {
  if (stopping.aborted) return;
  const producer = brokers.service("ProducerService");
  const stream = brokers.service("GroupService").receive();
  stream.on("error", () => {}); // the loop gets the errors, except for that of the last `cancel`
  stopping.onabort = () => stream.cancel();
  try {
    stream.write({ start: { group: "copiers", topics: ["hello"], atomic: true, maxRecords: 5_000 } });
    for await (const { records, commit } of stream) {
      await promisify(producer.produceAtomic).call(producer, { writes: [{ topic: "copies", records }], commit });
      stream.write({ processed: {} });
    }
  } catch (/** @type {any} */ error) {
    // After FENCED_EPOCH the member has lost the partition, and must join again.
    if (!stopping.aborted && trailer(error, "mq-reason") !== "FENCED_EPOCH") throw error;
  } finally {
    stream.cancel();
  }
}
