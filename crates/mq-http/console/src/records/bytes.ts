// Keys and values as text or in hex, and records in mqctl's JSON format.

import { timestampMs } from "@bufbuild/protobuf/wkt";
import type { Record as StoredRecord } from "../gen/mq/v1/record_pb";

export type Content = Pick<StoredRecord, "key" | "value" | "headers">;

/** The text, if the bytes are UTF-8. With `isCut`, they may end in the middle of a character. */
export function asText(bytes: Uint8Array, isCut = false): string | undefined {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes, { stream: isCut });
  } catch {
    return undefined;
  }
}

export function toHex(bytes: Uint8Array, separator = ""): string {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(separator);
}

export function fromHex(text: string): Uint8Array {
  const digits = text.replace(/\s/g, "");
  if (digits.length % 2 === 1 || /[^0-9a-f]/i.test(digits))
    throw new Error("Hexadecimal input must consist of pairs of the digits 0 to 9 and a to f.");
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}

function member(name: string, bytes: Uint8Array | undefined): Record<string, string | null> {
  if (!bytes) return { [name]: null };
  const text = asText(bytes);
  return text === undefined ? { [`${name}_hex`]: toHex(bytes) } : { [name]: text };
}

/** A record's key, value and headers, as `mqctl produce -f json` reads them. */
export function contentJson({ key, value, headers }: Content): string {
  return JSON.stringify({
    ...member("key", key),
    ...member("value", value),
    headers: headers.map((header) => ({ key: header.key, ...member("value", header.value) })),
  });
}

/** A line as `mqctl consume -f json` prints it. JSON.stringify cannot write an offset of 64 bits. */
export function jsonLine(topic: string, partition: number, record: StoredRecord): string {
  const place = `"topic":${JSON.stringify(topic)},"partition":${partition},"offset":${record.offset}`;
  return `{${place},"timestamp_ms":${record.timestamp ? timestampMs(record.timestamp) : -1},${contentJson(record).slice(1)}\n`;
}

/** Has the browser save a file. */
export function save(name: string, content: Blob): void {
  const href = URL.createObjectURL(content);
  Object.assign(document.createElement("a"), { href, download: name }).click();
  URL.revokeObjectURL(href);
}

/** Whether people can read this: short numbers and Protobuf are often valid UTF-8 too. */
export function isReadable(text: string): boolean {
  return !/(?![\t\n\r])\p{Cc}/u.test(text.slice(0, 4_096));
}
