/** The calls for recurring schedules, and their conversion from and to the messages of the API. */

import type { Brokers } from "./brokers.js";
import { type ScheduleInfo as Listed, ListSchedulesRequest, ScheduleServiceService } from "./generated/mq/v1/schedule_service.js";
import { text, wholeNumber } from "./options.js";
import { type Data, type Header, type OutgoingRecord, outgoing, type Position, receivedHeaders, required } from "./records.js";

/** The largest page that the API allows. */
const PAGE_SIZE = 1_000;

/**
 * Appends a record to a topic exactly once at each tick, with the headers `mq-schedule` and `mq-schedule-time`. It needs either
 * `cron` or `everyMs`.
 */
export interface Schedule {
  /** Unique in the cluster. */
  name: string;
  /** Five fields, six with leading seconds, or a nickname such as `@daily`. */
  cron?: string;
  /** The IANA name of the time zone of `cron`. The default is UTC. */
  zone?: string;
  /** An interval of at least 1000. */
  everyMs?: number;
  /** Must exist, and cannot be changed later. */
  topic: string;
  key?: Data;
  value: Data;
  headers?: OutgoingRecord["headers"];
  /** Drops the ticks that pass during an outage. By default, the last of them fires. */
  skipMissed?: boolean;
  /** Skips a tick while a queue of the topic has not finished the previous job. */
  skipIfUnfinished?: boolean;
}

/** What `setSchedule` has done. After a retry, the flags describe only the last attempt. */
export interface ScheduleChange {
  created: boolean;
  /** Whether the definition is new or differs. */
  changed: boolean;
  /** Absent while the schedule is paused. */
  nextTime?: Date;
}

/** A schedule with its state. */
export interface ScheduleInfo extends Schedule {
  key: Buffer | null;
  value: Buffer | null;
  headers: Header[];
  /** Whether the key, value and headers are left out, because the caller may not read the topic. */
  recordHidden: boolean;
  partition: number;
  paused: boolean;
  /** The user whose permissions each tick needs. */
  user?: string;
  /** The latest tick whose record was appended. */
  lastRun?: { time: Date; offset: bigint };
  /** The time of the latest tick, if `skipIfUnfinished` has skipped it. */
  lastSkipTime?: Date;
  /** Absent while the schedule is paused, and in the past if a tick is overdue. */
  nextTime?: Date;
  /** Why the schedule cannot fire, and what to do. */
  problem?: string;
}

export async function setSchedule(brokers: Brokers, given: Schedule): Promise<ScheduleChange> {
  const { key, value, headers } = outgoing({ key: given.key, value: given.value, headers: given.headers }, {}).message;
  const everyMs = given.everyMs === undefined ? 0 : wholeNumber("everyMs", given.everyMs, 1, Number.MAX_SAFE_INTEGER);
  const schedule = {
    name: text("the name", given.name),
    cron: text("cron", given.cron ?? ""),
    zone: text("the zone", given.zone ?? ""),
    everyMs: BigInt(everyMs),
    topic: text("the topic", given.topic),
    key,
    value,
    headers,
    skipMissed: given.skipMissed ?? false,
    skipIfUnfinished: given.skipIfUnfinished ?? false,
  };
  return brokers.call(ScheduleServiceService.setSchedule, { schedule, validateOnly: false, createOnly: false });
}

export async function listSchedules(brokers: Brokers, topic: string): Promise<ScheduleInfo[]> {
  const schedules: ScheduleInfo[] = [];
  const request = ListSchedulesRequest.create({ pageSize: PAGE_SIZE, topic: text("the topic", topic) });
  do {
    const page = await brokers.call(ScheduleServiceService.listSchedules, request);
    schedules.push(...page.schedules.map(scheduleInfo));
    request.pageToken = page.nextPageToken;
  } while (request.pageToken !== "");
  return schedules;
}

export async function setPaused(brokers: Brokers, name: string, { paused }: { paused: boolean }): Promise<void> {
  await brokers.call(ScheduleServiceService.pauseSchedule, { name: text("the name", name), paused });
}

export async function runSchedule(brokers: Brokers, name: string): Promise<Position> {
  const method = { ...ScheduleServiceService.runSchedule, isAtMostOnce: true };
  const response = await brokers.call(method, { name: text("the name", name) });
  const { topic, partition } = required(response.topicPartition);
  return { topic, partition, offset: response.offset };
}

export async function deleteSchedule(brokers: Brokers, name: string): Promise<boolean> {
  return (await brokers.call(ScheduleServiceService.deleteSchedule, { name: text("the name", name) })).existed;
}

function scheduleInfo(listed: Listed): ScheduleInfo {
  const schedule = required(listed.schedule);
  return {
    name: schedule.name,
    cron: schedule.cron || undefined,
    zone: schedule.zone || undefined,
    everyMs: Number(schedule.everyMs) || undefined,
    topic: schedule.topic,
    key: schedule.key ?? null,
    value: schedule.value ?? null,
    headers: receivedHeaders(schedule.headers),
    skipMissed: schedule.skipMissed,
    skipIfUnfinished: schedule.skipIfUnfinished,
    recordHidden: listed.recordHidden,
    partition: listed.partition,
    paused: listed.paused,
    user: listed.user || undefined,
    lastRun: listed.lastRun && { time: required(listed.lastRun.time), offset: listed.lastRun.offset },
    lastSkipTime: listed.lastSkipTime,
    nextTime: listed.nextTime,
    problem: listed.problem || undefined,
  };
}
