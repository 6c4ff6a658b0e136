/** The calls with an idempotency key. */

import { randomUUID } from "node:crypto";
import type { Brokers } from "./brokers.js";
import {
  ProduceAtomicRequest,
  ProduceOnceRequest,
  type ProduceOnceResponse,
  ProducerServiceService,
} from "./generated/mq/v1/producer_service.js";
import { GroupOffsets } from "./generated/mq/v1/record.js";
import { callSendHook } from "./hooks.js";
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

export function sendOnce(brokers: Brokers, key: string, write: Write, signal: AbortSignal | undefined): Promise<Stored> {
  return store(brokers, [write], ([{ message, partition }]) => {
    const request = ProduceOnceRequest.create({
      idempotencyKey: text("the idempotency key", key),
      topic: write.topic,
      records: [message],
      partitions: [partition],
    });
    return brokers.call(ProducerServiceService.produceOnce, request, signal);
  });
}

export function sendAtomic(
  brokers: Brokers,
  writes: readonly Write[],
  options: AtomicOptions,
  memberCommit?: GroupOffsets,
): Promise<Stored> {
  return store(brokers, writes, (records) => {
    const request = ProduceAtomicRequest.create({ idempotencyKey: options.idempotencyKey ?? randomUUID(), commit: memberCommit });
    if (options.commit !== undefined) {
      const offsets = options.commit.nextOffsets.map((next) => ({ topicPartition: next, nextOffset: next.offset }));
      request.commit = GroupOffsets.create({ group: options.commit.group, offsets });
    }

    for (const [index, { message, partition }] of records.entries()) {
      const { topic } = writes[index];
      if (request.writes.at(-1)?.topic !== topic) request.writes.push({ topic, records: [], partitions: [] });
      const run = request.writes[request.writes.length - 1];
      run.records.push(message);
      run.partitions.push(partition);
    }
    return brokers.call(ProducerServiceService.produceAtomic, request, options.signal);
  });
}

/** Makes a call with the converted records, inside the send hook. */
async function store(
  brokers: Brokers,
  writes: readonly Write[],
  call: (records: Outgoing[]) => Promise<ProduceOnceResponse>,
): Promise<Stored> {
  const topics = writes.map(({ topic }) => text("the topic", topic));
  const records = writes.map((write) => outgoing(write.record, write));
  const hooked: (Settler<Position> | undefined)[] = [];
  try {
    for (const [index, write] of writes.entries()) {
      hooked.push(callSendHook(brokers.settings.hooks.send, write, records[index], brokers.warn));
    }
    const { partitions, offsets, isRepeat } = await call(records);

    const positions = topics.map((topic, index) => ({ topic, partition: partitions[index], offset: offsets[index] }));
    for (const [index, position] of positions.entries()) hooked[index]?.resolve(position);
    return { positions, isRepeat };
  } catch (error) {
    for (const settler of hooked) settler?.reject(error);
    throw error;
  }
}
