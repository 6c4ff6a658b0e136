// Creates, edits, pauses, runs and deletes schedules. No call takes the expected definition as a precondition,
// so each change of an existing schedule first checks that the name still means what the user has seen.

import { create, equals } from "@bufbuild/protobuf";
import type { VNode } from "preact";
import { api } from "../api";
import { mqctl } from "../command";
import { timeToSecond } from "../format";
import {
  type Schedule,
  type ScheduleInfo,
  ScheduleSchema,
  type SetScheduleResponse,
} from "../gen/mq/v1/schedule_service_pb";
import { propose, tell } from "../ui/change";
import { Notice } from "../ui/states";
import { setCommand } from "./schedule_command";
import { type ScheduleValues, scheduleForm } from "./schedule_form";

/** A row of the list. */
export type Listed = Omit<ScheduleInfo, "schedule"> & { schedule: Schedule };

export function listed(info: ScheduleInfo): Listed {
  return { ...info, schedule: info.schedule ?? create(ScheduleSchema) };
}

/** Makes the call unless the schedule has been changed or deleted since it was shown. */
async function ifUnchanged<Result>(shown: Schedule, call: () => Promise<Result>): Promise<Result> {
  const { schedules } = await api.schedule.listSchedules({ name: shown.name });
  const current = schedules[0]?.schedule;
  if (!current) throw new Error(`The schedule ${shown.name} has been deleted.`);
  if (!equals(ScheduleSchema, current, shown))
    throw new Error(`The schedule ${shown.name} has changed since it was shown. Cancel, and review it first.`);
  return call();
}

function previewNextRun({ nextTime }: SetScheduleResponse): VNode {
  return (
    <Notice tone="good">
      {nextTime ? `The next run is at ${timeToSecond(nextTime)}, in your time zone.` : "The schedule stays paused."}
    </Notice>
  );
}

export function createSchedule(): void {
  const { fields, read } = scheduleForm();
  const named = (values: ScheduleValues & Record<"name" | "topic", string>): Schedule => ({
    ...read(values),
    name: values.name,
    topic: values.topic,
  });
  propose({
    title: "Create a schedule",
    action: "Create",
    fields: {
      name: { label: "Name", isRequired: true, perRow: 2 },
      topic: { label: "Topic", isRequired: true, perRow: 2 },
      ...fields,
    },
    command: (values) => setCommand(named(values), { createOnly: true }),
    run: (values, validateOnly) =>
      api.schedule.setSchedule({ schedule: named(values), validateOnly, createOnly: true }),
    preview: previewNextRun,
    done: ({ created }) =>
      created ? "Created the schedule." : "Replaced a schedule that was created with this name at the same moment.",
  });
}

export function editSchedule({ schedule, recordHidden }: Listed): void {
  if (recordHidden) {
    tell(`Editing ${schedule.name} requires permission to read ${schedule.topic}, because its record is hidden.`);
    return;
  }
  const { fields, read } = scheduleForm(schedule);
  propose({
    title: `Edit the schedule ${schedule.name}`,
    action: "Save",
    text: `Its records will be written to ${schedule.topic} with your permissions.`,
    fields,
    command: (values) => setCommand(read(values)),
    run: (values, validateOnly) =>
      ifUnchanged(schedule, () => api.schedule.setSchedule({ schedule: read(values), validateOnly })),
    preview: previewNextRun,
    done: () => `Saved ${schedule.name}.`,
  });
}

export function pauseSchedule(schedule: Schedule, paused: boolean): void {
  const action = paused ? "Pause" : "Resume";
  propose({
    title: `${action} the schedule ${schedule.name}`,
    action,
    text: "The ticks that pass during a pause never fire.",
    lacksDryRun: true,
    command: () => mqctl(`schedule ${action.toLowerCase()}`, schedule.name),
    run: () => ifUnchanged(schedule, () => api.schedule.pauseSchedule({ name: schedule.name, paused })),
    done: () => `${action}d ${schedule.name}.`,
  });
}

export function runSchedule(schedule: Schedule): void {
  propose({
    title: `Run the schedule ${schedule.name} now`,
    action: "Run now",
    text: `Its record is appended to ${schedule.topic}. The next run does not move.`,
    lacksDryRun: true,
    command: () => mqctl("schedule run", schedule.name),
    run: () => ifUnchanged(schedule, () => api.schedule.runSchedule({ name: schedule.name })),
    done: ({ topicPartition, offset }) => `Stored in partition ${topicPartition?.partition} at offset ${offset}.`,
  });
}

export function deleteSchedule(schedule: Schedule): void {
  propose({
    title: `Delete the schedule ${schedule.name}`,
    action: "Delete",
    text: `The records that it has appended stay in ${schedule.topic}.`,
    confirmName: schedule.name,
    lacksDryRun: true,
    command: () => mqctl("schedule delete", schedule.name),
    run: () => ifUnchanged(schedule, () => api.schedule.deleteSchedule({ name: schedule.name })),
    done: () => `Deleted ${schedule.name}.`,
  });
}
