// Prints the topic hello as a member of a consumer group.
import { Brokers, shutdownSignal } from "./brokers.js";

const brokers = new Brokers(process.argv[2]);
const stopping = shutdownSignal();
await brokers.retry(consume, stopping);
brokers.close();

async function consume() {
  if (stopping.aborted) return;
  const stream = brokers.service("GroupService").receive();
  stream.write({ start: { group: "readers", topics: ["hello"], maxRecords: 100 } });

  // A signal half-closes the stream. Cancelling it could lose the last commit.
  let busy = Promise.resolve();
  stopping.onabort = () => busy.then(() => stream.end());
  for await (const response of stream) {
    if (stopping.aborted) continue;
    busy = handle(response).then((request) => stream.write(request));
    await busy;
  }
}

// Returns the request that commits the finished records.
async function handle({ topicPartition, records }) {
  for (const { offset, value } of records) {
    await new Promise((done) => process.stdout.write(`${offset} ${value}\n`, done)); // console.log does not wait
    if (stopping.aborted) return { commit: { offsets: [{ topicPartition, nextOffset: offset + 1 }] } };
  }
  return { processed: {} };
}
