// Prints partition 0 of the topic hello, from an offset on.
import { Brokers, shutdownSignal } from "./brokers.js";

const brokers = new Brokers(process.argv[2]);
const stopping = shutdownSignal();
let offset = Number(process.argv[3] ?? 0);
await brokers.retry(read);
brokers.close();

async function read() {
  if (stopping.aborted) return;
  const stream = brokers.service("ConsumerService").read({ topic: "hello", partitions: [0], start: { offset } });
  stopping.onabort = () => stream.cancel();
  try {
    for await (const response of stream) {
      for (const record of response.records) console.log(`${record.offset} ${record.value}`);
      offset = response.nextOffset;
    }
  } catch (error) {
    if (!stopping.aborted) throw error;
  }
}
