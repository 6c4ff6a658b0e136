/** Records as programs send and receive them, and their conversion from and to the messages of the API. */

import { Anchor, type Record as Message, type OffsetSpec, type TopicPartition } from "./generated/mq/v1/record.js";
import { text, wholeNumber } from "./options.js";

/** A string is stored as UTF-8. Null differs from an empty key or value. */
export type Data = string | Uint8Array | null;

/** Headers are ordered, and their keys may repeat. */
export interface Header<Value = Buffer | null> {
  key: string;
  value: Value;
}

/** A record to send. A `ReceivedRecord` is one too. */
export interface OutgoingRecord {
  /** Chooses the partition. */
  key?: Data;
  value: Data;
  headers?: readonly Header<Data>[] | { readonly [key: string]: Data };
  /** The default is the broker's time. */
  timestamp?: Date;
}

/** Where a record is stored. */
export interface Position {
  topic: string;
  partition: number;
  offset: bigint;
}

export interface ReceivedRecord extends Position {
  key: Buffer | null;
  value: Buffer | null;
  headers: Header[];
  timestamp: Date;
}

/** The delay, the TTL and the priority are headers, and take effect only in queues. */
export interface SendOptions {
  /** Chooses the partition, instead of the record's key. */
  partition?: number;
  /** Keeps queues from delivering the record until this time has passed. */
  delayMs?: number;
  /** Makes the record expire if no worker has received it in time. */
  ttlMs?: number;
  /** Queues with the config `priority.max` deliver a record before those with a lower priority. */
  priority?: number;
}

/** Where reading begins. A `Date` stands for the first record that was appended at or after it. */
export type Start = "earliest" | "latest" | bigint | Date;

/** Lets the key choose. */
export const ANY_PARTITION = -1;

export interface Outgoing {
  message: Message;
  partition: number;
}

/** Copies the record, because it may be sent after the program has reused its buffers. */
export function outgoing(record: OutgoingRecord, options: SendOptions): Outgoing {
  if (record?.value === undefined) throw new TypeError("the record has no value; expected { value }, with null for a tombstone");
  const { timestamp } = record;
  if (timestamp !== undefined && !(timestamp instanceof Date && Number.isFinite(timestamp.getTime()))) {
    throw new TypeError(`the timestamp is ${timestamp}; expected a valid Date`);
  }

  let headers = headerList(record.headers).map(({ key, value }) => ({
    key: text("a header's key", key),
    value: bytes("a header's value", value),
  }));
  const setHeader = (key: string, name: "delayMs" | "ttlMs" | "priority", base: number): void => {
    if (options[name] === undefined) return;
    const value = Buffer.from(String(base + wholeNumber(name, options[name], 0, 2 ** 48)));
    headers = [...headers.filter((header) => header.key !== key), { key, value }];
  };
  setHeader("mq-deliver-at", "delayMs", Date.now());
  setHeader("mq-ttl-ms", "ttlMs", 0);
  setHeader("mq-priority", "priority", 0);

  return {
    message: { key: bytes("the key", record.key), value: bytes("the value", record.value), headers, timestamp, offset: 0n },
    partition: options.partition === undefined ? ANY_PARTITION : wholeNumber("partition", options.partition),
  };
}

function headerList(headers: OutgoingRecord["headers"]): readonly Header<Data>[] {
  if (headers === undefined || Array.isArray(headers)) return headers ?? [];
  // Object.entries would silently find nothing in a Map.
  if (Symbol.iterator in headers) throw new TypeError("the headers are a collection; expected an array or a plain object");
  return Object.entries(headers).map(([key, value]) => ({ key, value }));
}

function bytes(name: string, data: Data | undefined): Buffer | undefined {
  if (data === null || data === undefined) return undefined;
  if (typeof data === "string" || ArrayBuffer.isView(data)) return Buffer.from(data);
  throw new TypeError(`${name} has the type ${typeof data}; expected a string or bytes, for example from JSON.stringify()`);
}

export function received(from: TopicPartition, message: Message): ReceivedRecord {
  return {
    topic: from.topic,
    partition: from.partition,
    offset: message.offset,
    key: message.key ?? null,
    value: message.value ?? null,
    headers: message.headers.map(({ key, value }) => ({ key, value: value ?? null })),
    timestamp: required(message.timestamp),
  };
}

export function offsetSpec(start: Start): OffsetSpec {
  if (start === "earliest") return { anchor: Anchor.ANCHOR_EARLIEST };
  if (start === "latest") return { anchor: Anchor.ANCHOR_LATEST };
  if (typeof start === "bigint") return { offset: start };
  if (start instanceof Date && Number.isFinite(start.getTime())) return { time: start };
  throw new TypeError(`start is ${start}; expected "earliest", "latest", an offset as a bigint, or a Date`);
}

/** Asserts a field that every response has, although proto3 makes it optional. */
export function required<T>(field: T | undefined): T {
  if (field === undefined) throw new Error("the broker's response lacks a field");
  return field;
}
