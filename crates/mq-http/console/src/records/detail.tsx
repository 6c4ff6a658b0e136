// Shows the bytes of records: the beginning in a table's cell, and all of one record in a drawer.

import { timestampMs } from "@bufbuild/protobuf/wkt";
import type { ComponentChildren, VNode } from "preact";
import { useMemo } from "preact/hooks";
import { bytes, localTime } from "../format";
import type { Record as StoredRecord } from "../gen/mq/v1/record_pb";
import { Icon } from "../ui/icon";
import { Badge } from "../ui/layout";
import { Copy } from "../ui/states";
import { unpackHeaders } from "./amqp";
import { BinaryValue } from "./binary_value";
import { asText, isReadable, save, toHex } from "./bytes";
import { isBracket, isJson, type JsonLine, jsonLines, unescaped } from "./json";

export const SNIPPET_BYTES = 240;
const SHOWN_BYTES_MAX = 256 << 10;
/** A longer document is shown as it is written. */
const JSON_LINES_MAX = 2_000;

export function Snippet({
  content,
  bytesMax = SNIPPET_BYTES,
}: {
  content: Uint8Array | undefined;
  bytesMax?: number;
}): VNode {
  if (!content?.length) return <Badge>{content ? "empty" : "null"}</Badge>;
  const [start, isCut] = [content.subarray(0, bytesMax), content.length > bytesMax];
  const text = asText(start, isCut);
  return (
    <>
      {(text && /^\s*[{[]/.test(text) ? unescaped(text) : text) ?? (
        <>
          <Badge>not UTF-8</Badge> {toHex(start, " ")}
        </>
      )}
      {isCut && "…"}
    </>
  );
}

/** What can be done with a field of a value. */
export interface FieldActions {
  pin: (path: string) => void;
  filter: (term: string) => void;
}

function prettyLines(text: string | undefined): JsonLine[] | undefined {
  if (text === undefined || text.length > SHOWN_BYTES_MAX || !isJson(text)) return undefined;
  const lines = [...jsonLines(text)];
  return lines.length <= JSON_LINES_MAX && lines.at(-1)?.path.length === 0 ? lines : undefined;
}

function Line({ line: { path, name, token, hasComma }, actions }: { line: JsonLine; actions?: FieldActions }): VNode {
  const field = path.join(".");
  const isField = !isBracket(token) && field !== "" && path.every((step) => /^[^\s.,\\[\]=!<>~:]+$/.test(step));
  return (
    <div>
      {"  ".repeat(path.length)}
      {name && `${name}: `}
      <span class={isBracket(token) ? undefined : token.startsWith('"') ? "string" : "literal"}>{token}</span>
      {hasComma && ","}
      {actions && isField && (
        <>
          <button type="button" class="quiet" title={`Show ${field} as a column`} onClick={() => actions.pin(field)}>
            <Icon name="Pin" />
          </button>
          {!token.includes("\\") && (
            <button
              type="button"
              class="quiet"
              title={`Find records with this ${field}`}
              onClick={() => actions.filter(`value.${field}=${token}`)}
            >
              <Icon name="Filter" />
            </button>
          )}
        </>
      )}
    </div>
  );
}

/** All bytes of a value as JSON, text or binary data, with buttons to copy and download them. */
export function Value({
  title,
  value,
  fileName,
  actions,
}: {
  title: string;
  value: Uint8Array | undefined;
  fileName: string;
  actions?: FieldActions;
}): VNode {
  const text = useMemo(() => value && asText(value), [value]);
  const lines = useMemo(() => prettyLines(text), [text]);
  const copied = useMemo(() => text ?? (value && value.length <= SHOWN_BYTES_MAX && toHex(value)), [text, value]);
  return (
    <>
      <div class="row">
        <h3>{title}</h3>
        {value && (
          <>
            <span class="muted">{bytes(value.length)}</span>
            {typeof copied === "string" && <Copy text={copied} />}
            <button type="button" class="quiet" onClick={() => save(fileName, new Blob([value.slice()]))}>
              Download
            </button>
          </>
        )}
      </div>
      {value && (text === undefined || !isReadable(text)) ? (
        <BinaryValue value={value} />
      ) : (
        <div class="value">
          {lines?.map((line) => <Line key={line} line={line} actions={actions} />) ?? (
            <Snippet content={value} bytesMax={SHOWN_BYTES_MAX} />
          )}
        </div>
      )}
    </>
  );
}

export function RecordDetail({
  record: { key, value, headers: stored, timestamp, offset },
  actions,
  children,
}: {
  record: StoredRecord;
  actions?: FieldActions;
  children?: ComponentChildren;
}): VNode {
  const headers = useMemo(() => unpackHeaders(stored), [stored]);
  return (
    <div class="stack">
      <dl class="facts">
        <div>
          <dt>Timestamp</dt>
          <dd>{timestamp && localTime(timestampMs(timestamp))}</dd>
        </div>
        <div>
          <dt>Key</dt>
          <dd>
            <Snippet content={key} bytesMax={SHOWN_BYTES_MAX} />
          </dd>
        </div>
      </dl>
      {headers.length > 0 && (
        <>
          <h3>Headers</h3>
          <dl class="facts">
            {headers.map((header) => (
              <div key={header}>
                <dt>{header.key}</dt>
                <dd>
                  <Snippet content={header.value} bytesMax={SHOWN_BYTES_MAX} />
                </dd>
              </div>
            ))}
          </dl>
        </>
      )}
      <Value title="Value" value={value} fileName={`${offset}.bin`} actions={actions} />
      {children}
    </div>
  );
}
