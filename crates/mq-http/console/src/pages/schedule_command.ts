// The mqctl command that sets a schedule. Arguments cannot express every record, so the others need a state file.

import { flag, mqctl, quoted } from "../command";
import { durationWord } from "../duration";
import type { Schedule } from "../gen/mq/v1/schedule_service_pb";
import { asText, toHex } from "../records/bytes";
import { fitsAsText } from "../records/form";

function fitsInArguments(schedule: Schedule): boolean {
  const hasPlainHeaders = schedule.headers.every(({ key, value }) => value && /^[^=\p{Cc}]+$/u.test(key));
  return fitsAsText(schedule) && hasPlainHeaders && schedule.key?.length !== 0;
}

function withArguments(schedule: Schedule, createOnly: boolean): string {
  const text = (bytes: Uint8Array | undefined): string | undefined => bytes && asText(bytes);
  return mqctl(
    "schedule set",
    schedule.name,
    schedule.topic,
    text(schedule.value) ?? [],
    flag("--cron", schedule.cron),
    flag("--zone", schedule.zone),
    flag("--every", durationWord(Number(schedule.everyMs))),
    flag("--key", text(schedule.key)),
    schedule.headers.map(({ key, value }) => flag("--header", `${key}=${text(value)}`)),
    flag("--skip-missed", schedule.skipMissed),
    flag("--skip-if-unfinished", schedule.skipIfUnfinished),
    flag("--create-only", createOnly),
  );
}

/** The TOML assignments of the values that are defined. Bytes are written in hex. */
function assignments(values: Record<string, string | boolean | Uint8Array | undefined>): string[] {
  return Object.entries(values)
    .filter(([, value]) => value !== undefined)
    .map(([name, value]) => `${name} = ${JSON.stringify(value instanceof Uint8Array ? toHex(value) : value)}`);
}

function withStateFile(schedule: Schedule): string {
  const definition = assignments({
    name: schedule.name,
    topic: schedule.topic,
    cron: schedule.cron || undefined,
    zone: schedule.zone || undefined,
    every: durationWord(Number(schedule.everyMs)) || undefined,
    skip_missed: schedule.skipMissed,
    skip_if_unfinished: schedule.skipIfUnfinished,
    key_hex: schedule.key,
    value_hex: schedule.value,
  });
  const headers = schedule.headers.map(({ key, value }) => `{ ${assignments({ key, value_hex: value }).join(", ")} }`);
  const file = `schedules = [{ ${definition.join(", ")}, headers = [${headers.join(", ")}] }]`;
  return `printf %s ${quoted(file)} | mqctl apply -`;
}

export function setCommand(schedule: Schedule, { createOnly = false } = {}): string {
  return fitsInArguments(schedule) ? withArguments(schedule, createOnly) : withStateFile(schedule);
}
