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
import { text } from "./options.js";
import { type OutgoingRecord, outgoing, type Position, type SendOptions } from "./records.js";

/** A record with its destination. */
export interface Write extends SendOptions {
  topic: string;
  record: OutgoingRecord;
}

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

export async function sendOnce(brokers: Brokers, key: string, write: Write, signal: AbortSignal | undefined): Promise<Stored> {
  const { message, partition } = outgoing(write.record, write);
  const request = ProduceOnceRequest.create({
    idempotencyKey: text("the idempotency key", key),
    topic: text("the topic", write.topic),
    records: [message],
    partitions: [partition],
  });
  return stored([write], await brokers.call(ProducerServiceService.produceOnce, request, signal));
}

export async function sendAtomic(
  brokers: Brokers,
  writes: readonly Write[],
  options: AtomicOptions,
  memberCommit?: GroupOffsets,
): Promise<Stored> {
  const request = ProduceAtomicRequest.create({ idempotencyKey: options.idempotencyKey ?? randomUUID(), commit: memberCommit });
  if (options.commit !== undefined) {
    const offsets = options.commit.nextOffsets.map((next) => ({ topicPartition: next, nextOffset: next.offset }));
    request.commit = GroupOffsets.create({ group: options.commit.group, offsets });
  }

  for (const write of writes) {
    const { message, partition } = outgoing(write.record, write);
    if (request.writes.at(-1)?.topic !== text("the topic", write.topic)) {
      request.writes.push({ topic: write.topic, records: [], partitions: [] });
    }
    const run = request.writes[request.writes.length - 1];
    run.records.push(message);
    run.partitions.push(partition);
  }
  return stored(writes, await brokers.call(ProducerServiceService.produceAtomic, request, options.signal));
}

function stored(writes: readonly Write[], { partitions, offsets, isRepeat }: ProduceOnceResponse): Stored {
  return {
    positions: writes.map(({ topic }, index) => ({ topic, partition: partitions[index], offset: offsets[index] })),
    isRepeat,
  };
}
