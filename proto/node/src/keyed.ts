/** The atomic call, and the result of the calls with an idempotency key. */

import { randomUUID } from "node:crypto";
import type { Brokers } from "./brokers.js";
import { ProduceAtomicRequest, ProducerServiceService } from "./generated/mq/v1/producer_service.js";
import { GroupOffsets } from "./generated/mq/v1/record.js";
import { callSendHook } from "./hooks.js";
import { KeyedCall, type KeyedCalls, storedAt } from "./once.js";
import { text } from "./options.js";
import { type Outgoing, outgoing, type Position, type Write } from "./records.js";
import type { Settler } from "./send.js";

/** Where the records of a call are. */
export interface Stored {
  /** Has an element for each record, in the order of the call. */
  positions: Position[];
  /** Whether an earlier attempt with the same idempotency key had reached the cluster. */
  isRepeat: boolean;
}

export interface AtomicOptions {
  /** Lets the program repeat the call, as with `sendOnce`. The default is a random key. */
  idempotencyKey?: string;
  /** Offsets for a group without members. Each names the next record to read. */
  commit?: { group: string; nextOffsets: readonly Position[] };
  /** Ends the wait. The records may have been stored. */
  signal?: AbortSignal;
}

/** A call without offsets shares a request with the other `calls`. */
export function sendAtomic(brokers: Brokers, calls: KeyedCalls, writes: readonly Write[], options: AtomicOptions): Promise<Stored> {
  return insideSendHook(brokers, writes, (topics, records) => {
    const request = atomicRequest(topics, records, options);
    if (request.commit === undefined && topics.length > 0) return enqueue(calls, request, topics, options.signal);
    return sendAlone(brokers, request, topics, options.signal);
  });
}

/** Stores the writes together with the offsets of a group's member. */
export function sendWithCommit(brokers: Brokers, writes: readonly Write[], commit: GroupOffsets): Promise<Stored> {
  return insideSendHook(brokers, writes, (topics, records) =>
    sendAlone(brokers, { ...atomicRequest(topics, records, {}), commit }, topics),
  );
}

async function insideSendHook(
  brokers: Brokers,
  writes: readonly Write[],
  store: (topics: string[], records: Outgoing[]) => Promise<Stored>,
): Promise<Stored> {
  const topics = writes.map(({ topic }) => text("the topic", topic));
  const records = writes.map((write) => outgoing(write.record, write));
  const hooked: (Settler<Position> | undefined)[] = [];
  try {
    for (const [index, write] of writes.entries()) {
      hooked.push(callSendHook(brokers.settings.hooks.send, write, records[index], brokers.warn));
    }
    const stored = await store(topics, records);

    for (const [index, position] of stored.positions.entries()) hooked[index]?.resolve(position);
    return stored;
  } catch (error) {
    for (const settler of hooked) settler?.reject(error);
    throw error;
  }
}

async function sendAlone(brokers: Brokers, request: ProduceAtomicRequest, topics: string[], signal?: AbortSignal): Promise<Stored> {
  return storedAt(topics, await brokers.call(ProducerServiceService.produceAtomic, request, signal));
}

function enqueue(calls: KeyedCalls, request: ProduceAtomicRequest, topics: string[], signal?: AbortSignal): Promise<Stored> {
  signal?.throwIfAborted();
  const idempotencyKey = text("the idempotency key", request.idempotencyKey);
  const message = { idempotencyKey, topic: "", records: [], partitions: [], compression: 0, atomicWrites: request.writes };
  return new Promise((resolve, reject) => new KeyedCall(calls, message, topics).start({ resolve, reject }, signal));
}

function atomicRequest(topics: string[], records: Outgoing[], options: AtomicOptions): ProduceAtomicRequest {
  const request = ProduceAtomicRequest.create({ idempotencyKey: options.idempotencyKey ?? randomUUID() });
  if (options.commit !== undefined) {
    const offsets = options.commit.nextOffsets.map((next) => ({ topicPartition: next, nextOffset: next.offset }));
    request.commit = GroupOffsets.create({ group: options.commit.group, offsets });
  }

  for (const [index, { message, partition }] of records.entries()) {
    const topic = topics[index];
    if (request.writes.at(-1)?.topic !== topic) request.writes.push({ topic, records: [], partitions: [] });
    const run = request.writes[request.writes.length - 1];
    run.records.push(message);
    run.partitions.push(partition);
  }
  return request;
}
