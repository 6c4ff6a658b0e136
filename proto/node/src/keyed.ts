/** The atomic call, and the result of the calls with an idempotency key. */

import { randomUUID } from "node:crypto";
import type { Brokers } from "./brokers.js";
import { ProduceAtomicRequest, ProducerServiceService } from "./generated/mq/v1/producer_service.js";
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

/** Makes the call inside the send hook. */
export async function sendAtomic(
  brokers: Brokers,
  writes: readonly Write[],
  options: AtomicOptions,
  memberCommit?: GroupOffsets,
): Promise<Stored> {
  const topics = writes.map(({ topic }) => text("the topic", topic));
  const records = writes.map((write) => outgoing(write.record, write));
  const hooked: (Settler<Position> | undefined)[] = [];
  try {
    for (const [index, write] of writes.entries()) {
      hooked.push(callSendHook(brokers.settings.hooks.send, write, records[index], brokers.warn));
    }
    const request = atomicRequest(topics, records, options, memberCommit);
    const { partitions, offsets, isRepeat } = await brokers.call(ProducerServiceService.produceAtomic, request, options.signal);

    const positions = topics.map((topic, index) => ({ topic, partition: partitions[index], offset: offsets[index] }));
    for (const [index, position] of positions.entries()) hooked[index]?.resolve(position);
    return { positions, isRepeat };
  } catch (error) {
    for (const settler of hooked) settler?.reject(error);
    throw error;
  }
}

function atomicRequest(
  topics: string[],
  records: Outgoing[],
  options: AtomicOptions,
  memberCommit?: GroupOffsets,
): ProduceAtomicRequest {
  const request = ProduceAtomicRequest.create({ idempotencyKey: options.idempotencyKey ?? randomUUID(), commit: memberCommit });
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
