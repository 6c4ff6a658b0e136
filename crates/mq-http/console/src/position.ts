// A place in a log as people type it: start, end, an offset, a local time, or a time ago.

import { create } from "@bufbuild/protobuf";
import { timestampDate, timestampFromMs } from "@bufbuild/protobuf/wkt";
import { UNIT_MS } from "./duration";
import { localTime } from "./format";
import { Anchor, type OffsetSpec, OffsetSpecSchema } from "./gen/mq/v1/record_pb";

export const POSITIONS = "start, end, an offset, -15m, or 2026-01-31 12:00";

export const START = create(OffsetSpecSchema, { spec: { case: "anchor", value: Anchor.EARLIEST } });
export const END = create(OffsetSpecSchema, { spec: { case: "anchor", value: Anchor.LATEST } });

export function atTime(ms: number): OffsetSpec {
  return create(OffsetSpecSchema, { spec: { case: "time", value: timestampFromMs(Math.round(ms)) } });
}

export function parsePosition(typed: string): OffsetSpec {
  const text = typed.trim().replace(/^@/, "");
  if (text === "start" || text === "earliest") return START;
  if (text === "end" || text === "latest") return END;
  if (/^\d{1,19}$/.test(typed.trim()) && BigInt(text) < 2n ** 63n)
    return create(OffsetSpecSchema, { spec: { case: "offset", value: BigInt(text) } });
  const [, amount, unit] = text.match(/^-(\d{1,5}) ?([smhd])$/) ?? [];
  if (unit) return atTime(Date.now() - Number(amount) * (UNIT_MS[unit] ?? 0));
  const dated = /^\d\d:\d\d/.test(text) ? localTime(Date.now()).slice(0, 11) + text : text;
  const [, date, clock = "00:00"] = dated.match(/^(\d{4}-\d\d-\d\d)(?:[ T](.+))?$/) ?? [];
  const ms = Date.parse(`${date}T${clock}`);
  // Date.parse takes the 31st of February for a day in March.
  if (!date || Number.isNaN(ms) || !new Date(date).toISOString().startsWith(date))
    throw new Error(`“${typed}” is not a valid position. Enter ${POSITIONS}.`);
  return atTime(ms);
}

/** The same position for mqctl. */
export function positionWord({ spec }: OffsetSpec): string {
  if (spec.case === "time") return `@${timestampDate(spec.value).toISOString()}`;
  if (spec.case === "offset") return String(spec.value);
  return spec.value === Anchor.EARLIEST ? "start" : "end";
}
