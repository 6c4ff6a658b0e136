// The fields of a dialog for a record's key, value and headers. Inputs cannot represent every record (an empty key, or
// `=` in a header's name), so whatever the user has not edited keeps the bytes of the original.

import { create } from "@bufbuild/protobuf";
import { type Header, HeaderSchema } from "../gen/mq/v1/record_pb";
import type { Field } from "../ui/change";
import { asText, type Content, fromHex, isReadable, toHex } from "./bytes";

const [TEXT, HEX] = ["text", "hex"];
const [EMPTY, NULL] = ["zero-length value", "null (tombstone)"];

export type ContentValues = Record<"key" | "value" | "headers" | "encoding" | "blank", string>;

interface ContentForm {
  fields: Record<keyof ContentValues, Field>;
  read: (values: ContentValues) => Content;
}

/** False if an input would hide or change the bytes: browsers drop or rewrite line ends. */
export function fitsAsText({ key, value, headers }: Content): boolean {
  const fits = (bytes: Uint8Array | undefined, changed: RegExp): boolean => {
    const text = bytes ? asText(bytes) : "";
    return text !== undefined && isReadable(text) && !changed.test(text);
  };
  return fits(value, /\r/) && [key, ...headers.map((header) => header.value)].every((bytes) => fits(bytes, /[\r\n]/));
}

function decode(text: string, encoding: string): Uint8Array {
  return encoding === HEX ? fromHex(text) : new TextEncoder().encode(text);
}

function parseHeader(line: string, encoding: string): Header {
  const [key, ...rest] = line.split("=");
  return create(HeaderSchema, { key, value: rest.length > 0 ? decode(rest.join("="), encoding) : undefined });
}

/** The fields, filled in with `original`, and the function that reads them back. */
export function contentForm(original: Content = { value: new Uint8Array(), headers: [] }): ContentForm {
  const isText = fitsAsText(original);
  const write = (bytes: Uint8Array | undefined): string => (bytes && (isText ? asText(bytes) : toHex(bytes))) ?? "";
  const lineOf = ({ key, value }: Header): string => key.replace(/[\r\n]/g, " ") + (value ? `=${write(value)}` : "");
  const first: ContentValues = {
    key: write(original.key),
    value: write(original.value),
    headers: original.headers.map(lineOf).join("\n"),
    encoding: isText ? TEXT : HEX,
    blank: original.value ? EMPTY : NULL,
  };

  const readKey = ({ key, encoding }: ContentValues): Uint8Array | undefined => {
    if (key === first.key) return original.key;
    return key ? decode(key, encoding) : undefined;
  };
  const readValue = ({ value, encoding, blank }: ContentValues): Uint8Array | undefined => {
    if (!value) return blank === EMPTY ? new Uint8Array() : undefined;
    return value === first.value ? original.value : decode(value, encoding);
  };
  const readHeaders = ({ headers, encoding }: ContentValues): Header[] => {
    if (headers === first.headers) return original.headers;
    const lines = headers.split("\n").filter(Boolean);
    return lines.map((line) => original.headers.find((it) => lineOf(it) === line) ?? parseHeader(line, encoding));
  };

  return {
    fields: {
      key: { label: "Key", kind: "verbatim", value: first.key },
      value: { label: "Value", kind: "lines", value: first.value },
      headers: { label: "Headers", kind: "lines", value: first.headers, hint: "One name=value pair per line." },
      encoding: {
        label: "Input encoding",
        options: [TEXT, HEX],
        value: first.encoding,
        hint: "Unedited fields keep their bytes.",
      },
      blank: { label: "Send an empty value as", options: [EMPTY, NULL], value: first.blank },
    },
    read: (values) => ({ key: readKey(values), value: readValue(values), headers: readHeaders(values) }),
  };
}
