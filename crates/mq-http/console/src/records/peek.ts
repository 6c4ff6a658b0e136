// Reads the records of a queue without consuming them.

import { type Timestamp, timestampMs } from "@bufbuild/protobuf/wkt";
import type { CallOptions } from "@connectrpc/connect";
import { api } from "../api";
import { type DeathFilter, type QueuedRecord, type QueuePartition, RecordState } from "../gen/mq/v1/queue_service_pb";
import { PAGE_ROWS } from "../ui/table";

/** A page ends after so many calls, however few records they have found. */
const PEEKS_MAX = 16;

export interface QueueName {
  topic: string;
  group: string;
  /** The name under which an AMQP client has declared the queue. Its topic's name may be an encoding of it. */
  amqpName?: string;
}

export function titleOf({ topic, group, amqpName }: QueueName): string {
  return amqpName || `${topic} / ${group}`;
}

/** What the user types to confirm a change of the queue. */
export function confirmNameOf({ topic, amqpName }: QueueName): string {
  return amqpName || topic;
}

export interface Place {
  partition: number;
  offset: bigint;
}

/** A lock or a death as it was shown. The version is empty if the partition's leader runs 0.15. */
export interface Shown extends Place {
  version: string;
}

/** Which records to list. */
export interface Listing {
  state: State;
  filter?: DeathFilter;
}

export type Row = QueuedRecord & Place;
export type State = "ready" | "locked" | "parked" | "dead";

const RECORD_STATES: Record<State, RecordState> = {
  ready: RecordState.READY,
  locked: RecordState.LOCKED,
  parked: RecordState.PARKED,
  dead: RecordState.DEAD,
};

/** Unknown if a leader has not answered. */
export function sumOf(partitions: QueuePartition[], state: State): bigint | undefined {
  return partitions.some((it) => it.error) ? undefined : partitions.reduce((sum, it) => sum + it[`${state}Count`], 0n);
}

/** The time of the counts. A change with this `asOf` spares later locks and deaths. Undefined if a leader runs 0.15. */
export function countedAt(partitions: QueuePartition[]): Timestamp | undefined {
  const answered = partitions.filter((it) => !it.error);
  const times = answered.flatMap((it) => it.asOf ?? []);
  if (times.length < answered.length) return undefined;
  return times.toSorted((one, other) => timestampMs(one) - timestampMs(other)).at(-1);
}

export function placeOf({ partition, offset }: Place): string {
  return `${partition}/${offset}`;
}

/** Records of one partition, from an offset on. `nextOffset` is negative at the end of the partition. */
export async function peek(
  queue: QueueName,
  { state, filter }: Listing,
  { partition, offset }: Place,
  maxRecords: number,
  options: CallOptions,
): Promise<{ rows: Row[]; nextOffset: bigint }> {
  const { records, nextOffset } = await api.queue.peek(
    { ...queue, partition, fromOffset: offset, state: RECORD_STATES[state], filter, maxRecords },
    options,
  );
  return { rows: records.map((record) => ({ ...record, partition })), nextOffset };
}

/** A page over the partitions that have such records. Its token is the place at which it begins. */
export async function peekPage(
  queue: QueueName,
  partitions: QueuePartition[],
  listing: Listing,
  token: string,
  options: CallOptions,
): Promise<{ rows: Row[]; nextPageToken: string }> {
  const [first = 0n, firstOffset = 0n] = token.split("/").map(BigInt);
  const rows: Row[] = [];
  let callCount = 0;
  for (const { partition } of partitions.filter((it) => it.partition >= first && it[`${listing.state}Count`] > 0n)) {
    for (let offset = partition === Number(first) ? firstOffset : 0n; offset >= 0n; callCount++) {
      if (rows.length >= PAGE_ROWS || callCount >= PEEKS_MAX)
        return { rows, nextPageToken: placeOf({ partition, offset }) };
      const page = await peek(queue, listing, { partition, offset }, PAGE_ROWS - rows.length, options);
      rows.push(...page.rows);
      offset = page.nextOffset;
    }
  }
  return { rows, nextPageToken: "" };
}
