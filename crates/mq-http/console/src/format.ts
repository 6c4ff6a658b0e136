// Numbers, sizes and times for people. A figure that is missing or negative is unknown, and never shown as 0.

import { type Timestamp, timestampMs } from "@bufbuild/protobuf/wkt";

type Figure = number | bigint | undefined;

const whole = new Intl.NumberFormat("en-US");
const short = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });
const decimal = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 2 });

function ifKnown(format: (value: number | bigint) => string): (value: Figure) => string {
  return (value) => (value === undefined || value < 0 ? "unknown" : format(value));
}

function rounded(value: number): number {
  return Number(value.toFixed(value < 10 ? 1 : 0));
}

export const count = ifKnown((value) => whole.format(value));
export const compact = ifKnown((value) => short.format(value));
/** A number per second, without its unit. A low rate keeps two digits, so that it reads neither as 0 nor as 1. */
export const rate = ifKnown((value) => (value < 10 ? decimal.format(value) : whole.format(Math.round(Number(value)))));
/** Without separators, so that it can be copied. */
export const offset = ifKnown(String);

export const bytes = ifKnown((value) => {
  const power = Math.min(5, Math.floor(Math.log10(Math.max(1, Number(value))) / 3));
  return `${Number((Number(value) / 1000 ** power).toPrecision(3))} ${["B", "kB", "MB", "GB", "TB", "PB"][power]}`;
});
export const byteRate = ifKnown((value) => `${bytes(value)}/s`);

/** Takes ms. */
export const duration = ifKnown((value) => {
  const seconds = Number(value) / 1000;
  if (seconds > 0 && seconds < 1) return `${rounded(Number(value))} ms`;
  if (seconds < 120) return `${rounded(seconds)} s`;
  if (seconds < 7200) return `${rounded(seconds / 60)} min`;
  return seconds < 172_800 ? `${rounded(seconds / 3600)} h` : `${rounded(seconds / 86_400)} days`;
});

export function counted(value: number | bigint, noun: string): string {
  return `${count(value)} ${noun}${Number(value) === 1 ? "" : "s"}`;
}

/** Local time as "2026-01-31 12:00:00.000". */
export function localTime(ms: number): string {
  return new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toISOString().replace("T", " ").slice(0, -1);
}

/** Without the date if that is today's. */
export function time(at: Timestamp | undefined): string {
  return at ? localTime(timestampMs(at)).replace(localTime(Date.now()).slice(0, 11), "") : "–";
}

/** Like `time`, without the milliseconds. */
export function timeToSecond(at: Timestamp | undefined): string {
  return time(at).replace(/\.\d+$/, "");
}

export function ago(at: Timestamp | undefined): string {
  return at ? `${duration(Math.max(0, Math.round((Date.now() - timestampMs(at)) / 1000)) * 1000)} ago` : "–";
}

/** The name of an enum's value as mqctl writes it. */
export function word(name: string | undefined): string {
  return (name ?? "unknown").toLowerCase().replaceAll("_", "-");
}

/** Escapes control, invisible and bidirectional characters, but for line feeds and tabs. */
export function visible(text: string): string {
  return text.replace(
    /[^\P{Cc}\n\t]|[\p{Bidi_Control}\u200b\u2028\u2029\ufeff]/gu,
    (sign) => `\\u{${sign.charCodeAt(0).toString(16)}}`,
  );
}
