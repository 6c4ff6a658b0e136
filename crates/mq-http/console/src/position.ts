// A place in a log as people type it: start, end, an offset, a local time, or a time ago.

import { create } from "@bufbuild/protobuf";
import { timestampDate, timestampFromMs, timestampMs } from "@bufbuild/protobuf/wkt";
import { localTime } from "./format";
import { Anchor, type OffsetSpec, OffsetSpecSchema } from "./gen/mq/v1/record_pb";
import { parseDuration } from "./quantity";

export const POSITIONS = "start, end, an offset, -15m, or 2026-01-31 12:00";

export const START = create(OffsetSpecSchema, { spec: { case: "anchor", value: Anchor.EARLIEST } });
export const END = create(OffsetSpecSchema, { spec: { case: "anchor", value: Anchor.LATEST } });

export function atTime(ms: number): OffsetSpec {
  return create(OffsetSpecSchema, { spec: { case: "time", value: timestampFromMs(Math.round(ms)) } });
}

/** Takes every position but a time ago, which `absolutePosition` must convert first. */
export function parsePosition(typed: string): OffsetSpec {
  const text = typed.trim().replace(/^@/, "");
  if (text === "start" || text === "earliest") return START;
  if (text === "end" || text === "latest") return END;
  if (/^\d{1,19}$/.test(typed.trim()) && BigInt(text) < 2n ** 63n)
    return create(OffsetSpecSchema, { spec: { case: "offset", value: BigInt(text) } });
  const dated = /^\d\d:\d\d/.test(text) ? localTime(Date.now()).slice(0, 11) + text : text;
  const [, date, clock = "00:00"] = dated.match(/^(\d{4}-\d\d-\d\d)(?:[ T](.+))?$/) ?? [];
  const ms = Date.parse(`${date}T${clock}`);
  // Date.parse takes the 31st of February for a day in March.
  if (!date || Number.isNaN(ms) || !new Date(date).toISOString().startsWith(date))
    throw new Error(`“${typed}” is not a valid position. Enter ${POSITIONS}.`);
  return atTime(ms);
}

/** The same position as a text that means the same later and in another time zone, such as `2026-01-31 12:00:00+01:00`. */
export async function absolutePosition(typed: string): Promise<string> {
  const ago = typed.trim().match(/^@?-(.+)$/)?.[1];
  if (ago) return zonedTime(Math.max(0, Date.now() - Number(await parseDuration(ago))));

  const { spec } = parsePosition(typed);
  return spec.case === "time" ? zonedTime(timestampMs(spec.value)) : typed.trim();
}

function zonedTime(ms: number): string {
  const offsetMs = -new Date(ms).getTimezoneOffset() * 60_000;
  const offset = new Date(Math.abs(offsetMs)).toISOString().slice(11, 16);
  return `${localTime(ms).replace(/\.000$/, "")}${offsetMs < 0 ? "-" : "+"}${offset}`;
}

/** The same position for mqctl. */
export function positionWord({ spec }: OffsetSpec): string {
  if (spec.case === "time") return `@${timestampDate(spec.value).toISOString()}`;
  if (spec.case === "offset") return String(spec.value);
  return spec.value === Anchor.EARLIEST ? "start" : "end";
}
