// The fields of a dialog for a schedule's timing and record.

import { create } from "@bufbuild/protobuf";
import { durationWord } from "../duration";
import { type Schedule, ScheduleSchema } from "../gen/mq/v1/schedule_service_pb";
import { type ContentValues, contentForm } from "../records/form";
import type { Field } from "../ui/change";

const [RUN_ONCE, RUN, SKIP] = ["run once", "run", "skip"];

export type ScheduleValues = ContentValues & Record<"cron" | "every" | "zone" | "missed" | "unfinished", string>;

interface ScheduleForm {
  fields: Record<keyof ScheduleValues, Field>;
  read: (values: ScheduleValues) => Schedule;
}

/** The fields, filled in with `original`, and the function that reads them back. Name and topic are not among them. */
export function scheduleForm(original?: Schedule): ScheduleForm {
  const content = contentForm(original);
  const fields: ScheduleForm["fields"] = {
    cron: { label: "Cron expression", value: original?.cron, hint: "Such as 0 2 * * *", perRow: 3 },
    zone: { label: "Time zone", value: original?.zone, hint: "For cron; UTC if empty", perRow: 3 },
    every: {
      label: "Or an interval",
      kind: "duration",
      value: durationWord(Number(original?.everyMs ?? 0)),
      hint: "Such as 90s or 1h 30m",
      perRow: 3,
    },
    missed: {
      label: "Ticks missed in an outage",
      perRow: 2,
      options: [RUN_ONCE, SKIP],
      value: original?.skipMissed ? SKIP : RUN_ONCE,
    },
    unfinished: {
      label: "If the previous job is unfinished",
      perRow: 2,
      options: [RUN, SKIP],
      value: original?.skipIfUnfinished ? SKIP : RUN,
    },
    ...content.fields,
  };

  const read = (values: ScheduleValues): Schedule => {
    const { cron, every, zone } = values;
    if (Boolean(cron) === Boolean(every)) throw new Error("Enter either a cron expression or an interval.");

    return create(ScheduleSchema, {
      name: original?.name,
      topic: original?.topic,
      cron,
      everyMs: BigInt(every),
      zone,
      ...content.read(values),
      skipMissed: values.missed === SKIP,
      skipIfUnfinished: values.unfinished === SKIP,
    });
  };
  return { fields, read };
}
