// Prints the topic hello as a worker on a queue.
import { randomUUID } from "node:crypto";
import { Brokers, shutdownSignal } from "./brokers.js";

const brokers = new Brokers(process.argv[2]);
const stopping = shutdownSignal();
// The broker keeps the locks of this session, also while the worker reconnects.
const session = { sessionId: randomUUID(), streamNumber: 0 };
let stream;
let hasStopped = false;
let waiting = [];
let running;
// The acks without a result, which the next stream repeats.
let unconfirmed = [];
let lastId = 0;

stopping.onabort = () => stream?.write({ stop: {} });
await brokers.retry(work);
brokers.close();

async function work() {
  const heldLockTokens = unconfirmed.flatMap(({ acks }) => acks[0].lockTokens);
  if (running) heldLockTokens.push(running.lockToken);
  if (stopping.aborted && heldLockTokens.length === 0) return;

  stream = brokers.service("QueueService").work();
  session.streamNumber++;
  stream.write({ start: { group: "workers", topics: ["hello"], maxOutstandingRecords: 1, ...session, heldLockTokens } });
  repeatAcks();
  if (stopping.aborted) stream.write({ stop: {} });

  try {
    for await (const { acked, locked, reclaim, stopped } of stream) {
      if (acked) confirm(acked);
      if (locked) waiting.push(...locked.deliveries);
      if (reclaim) returnWaiting();
      if (stopped) hasStopped = true;
      advance();
    }
  } finally {
    stream = undefined;
    hasStopped = false;
    waiting = []; // the broker takes back the jobs that the next stream does not name
  }
}

function advance() {
  if (stopping.aborted) returnWaiting();
  if (running) return;

  running = waiting.shift();
  if (running) {
    // The job is not awaited, so that the worker can reconnect in the meantime.
    run(running.record).then((action) => {
      acknowledge([{ lockTokens: [running.lockToken], action }]);
      running = undefined;
      advance();
    });
  } else if (hasStopped && unconfirmed.length === 0) {
    stream.end({ close: {} });
  }
}

async function run({ offset, value }) {
  await new Promise((done) => process.stdout.write(`${offset} ${value}\n`, done)); // console.log does not wait
  return "ACK_ACTION_ACCEPT";
}

function returnWaiting() {
  for (const { lockToken } of waiting.splice(0)) acknowledge([{ lockTokens: [lockToken], action: "ACK_ACTION_RETURN" }]);
}

function acknowledge(acks) {
  const ack = { correlationId: ++lastId, acks };
  unconfirmed.push(ack);
  stream?.write({ ack });
}

function repeatAcks() {
  for (const { acks } of unconfirmed.splice(0)) acknowledge(acks);
}

function confirm({ correlationId, failures }) {
  for (const { error } of failures) {
    if (error.retriable || error.reason === "ERROR_REASON_OUTCOME_UNKNOWN") return repeatAcks();
    console.error(`a job may run again: ${error.message}`);
  }
  unconfirmed = unconfirmed.filter((ack) => ack.correlationId > correlationId);
}
