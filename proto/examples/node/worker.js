// Prints the topic hello as a worker on a queue.
import { Metadata } from "@grpc/grpc-js";
import { Brokers, shutdownSignal } from "./brokers.js";

const brokers = new Brokers(process.argv[2]);
const stopping = shutdownSignal();
// The acks without a result, which the next stream repeats.
let unconfirmed = [];
let lastId = 0;
await brokers.retry(work);
brokers.close();

async function work() {
  if (stopping.aborted && unconfirmed.length === 0) return;
  // With this header, the job in progress stays locked when the broker restarts.
  const headers = new Metadata();
  headers.set("mq-keep-locks", "true");
  const stream = brokers.service("QueueService").streamingPull(headers);

  // One job at a time, which may take 30 minutes. If this program dies, the job comes again at once.
  stream.write({ start: { group: "workers", topics: ["hello"], maxOutstandingRecords: 1, lockMs: 30 * 60_000 } });
  repeatAcks(stream);
  const stop = () => stream.write({ stop: {} });
  stopping.onabort = stop;
  if (stopping.aborted) stop();

  let hasStopped = false;
  for await (const { acked, locked, stopped } of stream) {
    if (acked) confirm(stream, acked);
    for (const { record, lockToken } of locked?.deliveries ?? []) {
      acknowledge(stream, [{ lockTokens: [lockToken], action: await run(record) }]);
    }
    hasStopped ||= Boolean(stopped);
    if (hasStopped && unconfirmed.length === 0) stream.end();
  }
}

async function run({ offset, value }) {
  if (stopping.aborted) return "ACK_ACTION_RETURN";
  await new Promise((done) => process.stdout.write(`${offset} ${value}\n`, done)); // console.log does not wait
  return "ACK_ACTION_ACCEPT";
}

function acknowledge(stream, acks) {
  const ack = { correlationId: ++lastId, acks };
  unconfirmed.push(ack);
  stream.write({ ack });
}

function repeatAcks(stream) {
  for (const { acks } of unconfirmed.splice(0)) acknowledge(stream, acks);
}

function confirm(stream, { correlationId, failures }) {
  for (const { error } of failures) {
    if (error.retriable || error.reason === "ERROR_REASON_OUTCOME_UNKNOWN") return repeatAcks(stream);
    console.error(`a job may run again: ${error.message}`);
  }
  unconfirmed = unconfirmed.filter((ack) => ack.correlationId > correlationId);
}
