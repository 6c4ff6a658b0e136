/** Records as programs send and receive them, and their conversion from and to the messages of the API. */

import { Anchor, type Record as Message, type OffsetSpec, type TopicPartition } from "./generated/mq/v1/record.js";
import { text, wholeNumber } from "./options.js";

/** A string is stored as UTF-8, and a typed array or a DataView as its bytes. Null differs from an empty key or value. */
export type Data = string | ArrayBufferView | null;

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

/** A record with its destination. */
export interface Write extends SendOptions {
  topic: string;
  record: OutgoingRecord;
}

/** Where reading begins. A `Date` stands for the first record that was appended at or after it. */
export type Start = "earliest" | "latest" | bigint | Date;

/** Lets the key choose. */
export const ANY_PARTITION = -1;

/** At least what a record or a header takes in a batch besides its data. */
const OVERHEAD_BYTES = 40;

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

  const headers = headerList(record.headers).map(({ key, value }) => header(key, value));
  const message = { key: bytes("the key", record.key), value: bytes("the value", record.value), headers, timestamp, offset: 0n };
  // A Date that became invalid later would fail the encoding of a request that other records share.
  if (timestamp !== undefined) message.timestamp = new Date(timestamp);
  const { delayMs, ttlMs, priority } = options;
  if (delayMs !== undefined) setHeader(message, "mq-deliver-at", String(Date.now() + headerNumber("delayMs", delayMs)));
  if (ttlMs !== undefined) setHeader(message, "mq-ttl-ms", String(headerNumber("ttlMs", ttlMs)));
  if (priority !== undefined) setHeader(message, "mq-priority", String(headerNumber("priority", priority)));

  return { message, partition: options.partition === undefined ? ANY_PARTITION : wholeNumber("partition", options.partition) };
}

export function recordSizeBytes(message: Message): number {
  let sizeBytes = OVERHEAD_BYTES + (message.key?.length ?? 0) + (message.value?.length ?? 0);
  for (const { key, value } of message.headers) sizeBytes += OVERHEAD_BYTES + key.length + (value?.length ?? 0);
  return sizeBytes;
}

function headerNumber(name: string, value: number): number {
  return wholeNumber(name, value, 0, 2 ** 48);
}

/** Replaces all headers with this key. */
export function setHeader(message: Message, key: string, value: Data): void {
  message.headers = [...message.headers.filter((other) => other.key !== key), header(key, value)];
}

function header(key: string, value: Data): Header<Buffer | undefined> {
  return { key: text("a header's key", key), value: bytes("a header's value", value) };
}

export function headerList(headers: OutgoingRecord["headers"]): readonly Header<Data>[] {
  if (headers === undefined || Array.isArray(headers)) return headers ?? [];
  // Object.entries would silently find nothing in a Map.
  if (Symbol.iterator in headers) throw new TypeError("the headers are a collection; expected an array or a plain object");
  return Object.entries(headers).map(([key, value]) => ({ key, value }));
}

export function bytes(name: string, data: Data | undefined): Buffer | undefined {
  if (data === null || data === undefined) return undefined;
  if (typeof data === "string" || data instanceof Uint8Array) return Buffer.from(data);
  // Buffer.from would keep only one byte of each element.
  if (ArrayBuffer.isView(data)) return Buffer.from(new Uint8Array(data.buffer, data.byteOffset, data.byteLength));
  throw new TypeError(`${name} has the type ${typeof data}; expected a string or bytes, for example from JSON.stringify()`);
}

export function received(from: TopicPartition, message: Message): ReceivedRecord {
  return {
    topic: from.topic,
    partition: from.partition,
    offset: message.offset,
    key: message.key ?? null,
    value: message.value ?? null,
    headers: receivedHeaders(message.headers),
    timestamp: required(message.timestamp),
  };
}

export function receivedHeaders(headers: Message["headers"]): Header[] {
  return headers.map(({ key, value }) => ({ key, value: value ?? null }));
}

export function positionText({ topic, partition, offset }: Position): string {
  return `${topic}/${partition}@${offset}`;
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
