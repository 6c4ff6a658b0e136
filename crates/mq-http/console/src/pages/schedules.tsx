// The list of recurring schedules.

import type { VNode } from "preact";
import { api } from "../api";
import { durationWord } from "../duration";
import { ago, timeToSecond } from "../format";
import type { Schedule } from "../gen/mq/v1/schedule_service_pb";
import { href, param } from "../router";
import { Action } from "../ui/change";
import { ParamInput } from "../ui/controls";
import { Badge, Card, Page } from "../ui/layout";
import { Empty } from "../ui/states";
import { type Column, PagedTable } from "../ui/table";
import {
  createSchedule,
  deleteSchedule,
  editSchedule,
  type Listed,
  listed,
  pauseSchedule,
  runSchedule,
} from "./schedule_changes";

function Name({ schedule, paused, problem }: Listed): VNode {
  return (
    <>
      <strong>{schedule.name}</strong> {paused && <Badge tone="warn">paused</Badge>}
      <p class="muted">
        to <a href={href(["topics", schedule.topic])}>{schedule.topic}</a>
      </p>
      {problem && (
        <p>
          <Badge tone="bad">blocked</Badge> {problem}
        </p>
      )}
    </>
  );
}

function Timing({ cron, zone, everyMs }: Schedule): VNode {
  if (!cron) return <>every {durationWord(Number(everyMs))}</>;
  return (
    <>
      <code>{cron}</code>
      <p class="muted">{zone || "UTC"}</p>
    </>
  );
}

function LastRun({ schedule, partition, lastRun, lastSkipTime }: Listed): VNode {
  const link = lastRun && href(["topics", schedule.topic], { record: `${partition}/${lastRun.offset}` });
  return (
    <>
      {link ? <a href={link}>{timeToSecond(lastRun.time)}</a> : "–"}
      {lastSkipTime && <p class="notable">skipped {ago(lastSkipTime)}</p>}
    </>
  );
}

function Actions(row: Listed): VNode {
  const { schedule, paused } = row;
  return (
    <>
      <Action label="Run" subject={schedule.name} onClick={() => runSchedule(schedule)} />
      <Action
        label={paused ? "Resume" : "Pause"}
        subject={schedule.name}
        onClick={() => pauseSchedule(schedule, !paused)}
      />
      <Action label="Edit" subject={schedule.name} onClick={() => editSchedule(row)} />
      <Action label="Delete" subject={schedule.name} onClick={() => deleteSchedule(schedule)} />
    </>
  );
}

const COLUMNS: Column<Listed>[] = [
  { title: "Schedule", style: "wrap roomy", cell: Name },
  { title: "Timing", cell: (it) => Timing(it.schedule) },
  { title: "Last run", cell: LastRun },
  { title: "Next run", cell: (it) => timeToSecond(it.nextTime) },
  { title: "", cell: Actions },
];

export function Schedules(): VNode {
  const filter = { name: param("name").trim(), topic: param("topic").trim() };
  const empty =
    filter.name || filter.topic ? (
      <Empty title="No schedules match">Enter the complete name of a schedule or topic.</Empty>
    ) : (
      <Empty title="No schedules yet">A schedule appends a record to a topic at set times or intervals.</Empty>
    );
  return (
    <Page
      title="Schedules"
      detail="Runs are shown in your time zone"
      actions={<Action label="Create schedule" isPrimary onClick={createSchedule} />}
    >
      <Card>
        <div class="bar">
          <ParamInput name="name" label="Exact name" isInstant />
          <ParamInput name="topic" label="Exact topic" isInstant />
        </div>
        <PagedTable<Listed>
          key={JSON.stringify(filter)}
          columns={COLUMNS}
          rowKey={(it) => it.schedule.name}
          empty={empty}
          load={(page, options) =>
            api.schedule
              .listSchedules({ ...page, ...filter }, options)
              .then((it) => ({ ...it, rows: it.schedules.map(listed) }))
          }
        />
      </Card>
    </Page>
  );
}
