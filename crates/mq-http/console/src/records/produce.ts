// The form that appends a record. Its text is sent as it is typed.

import { create } from "@bufbuild/protobuf";
import { api } from "../api";
import { flag, mqctl, quoted } from "../command";
import type { Topic } from "../gen/mq/v1/admin_service_pb";
import { RecordSchema, type Record as StoredRecord } from "../gen/mq/v1/record_pb";
import { propose } from "../ui/change";
import { asText, contentJson, fromHex, toHex } from "./bytes";

const [TEXT, HEX] = ["text", "hex"];
const [EMPTY, NULL] = ["zero-length value", "null (tombstone)"];

type Form = Record<"key" | "value" | "headers" | "encoding" | "blank", string>;

/** In hex if an input would change the bytes: browsers drop or rewrite line ends. */
function toForm({ key, value, headers }: StoredRecord): Form {
  const fits = (bytes: Uint8Array | undefined, changed: RegExp): boolean =>
    !bytes || asText(bytes)?.search(changed) === -1;
  const isText =
    fits(value, /\r/) && [key, ...headers.map((header) => header.value)].every((bytes) => fits(bytes, /[\r\n]/));
  const write = (bytes: Uint8Array | undefined): string => (bytes && (isText ? asText(bytes) : toHex(bytes))) ?? "";
  return {
    key: write(key),
    value: write(value),
    headers: headers.map((header) => (header.value ? `${header.key}=${write(header.value)}` : header.key)).join("\n"),
    encoding: isText ? TEXT : HEX,
    blank: value ? EMPTY : NULL,
  };
}

function fromForm({ key, value, headers, encoding, blank }: Form): StoredRecord {
  const read = (text: string): Uint8Array => (encoding === HEX ? fromHex(text) : new TextEncoder().encode(text));
  return create(RecordSchema, {
    key: key ? read(key) : undefined,
    value: value || blank === EMPTY ? read(value) : undefined,
    headers: headers
      .split("\n")
      .filter(Boolean)
      .map((line) => {
        const [key, ...rest] = line.split("=");
        return { key, value: rest.length > 0 ? read(rest.join("=")) : undefined };
      }),
  });
}

export function produce(
  { name, topicId }: Topic,
  after: () => void,
  copied = create(RecordSchema, { value: new Uint8Array() }),
): void {
  const first = toForm(copied);
  // The form cannot write an empty key, or a header with `=` in its name. So what is not edited is taken from the copy.
  const record = (form: Form): StoredRecord => {
    const isKept = (field: keyof Form): boolean => form[field] === first[field] && form.encoding === first.encoding;
    return {
      ...fromForm({ ...form, headers: isKept("headers") ? "" : form.headers }),
      ...(isKept("key") && { key: copied.key }),
      ...(isKept("headers") && { headers: copied.headers }),
    };
  };
  propose({
    title: `Produce to ${name}`,
    action: "Produce",
    lacksDryRun: true,
    fields: {
      key: { label: "Key", value: first.key },
      value: { label: "Value", kind: "lines", value: first.value },
      headers: { label: "Headers", kind: "lines", value: first.headers, hint: "One name=value pair per line." },
      partition: { label: "Partition", kind: "number", hint: "Leave empty to partition by key." },
      encoding: { label: "Input encoding", options: [TEXT, HEX], value: first.encoding },
      blank: { label: "Send an empty value as", options: [EMPTY, NULL], value: first.blank },
    },
    command: (form) =>
      `printf %s ${quoted(contentJson(record(form)))} | ${mqctl("produce", name, flag("-f", "json"), flag("-p", form.partition))}`,
    run: (form) =>
      api.producer.produce({
        topic: name,
        topicId,
        partition: form.partition ? Number(form.partition) : undefined,
        records: [record(form)],
      }),
    done: ({ partitions: [stored] }) =>
      `Stored in partition ${stored?.topicPartition?.partition} at offset ${stored?.baseOffset}.`,
    after,
  });
}
