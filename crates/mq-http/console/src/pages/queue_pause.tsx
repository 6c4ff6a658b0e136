// Shows that a queue is paused, and pauses and resumes it.

import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { durationWord } from "../duration";
import { timeToSecond } from "../format";
import type { Config } from "../gen/mq/v1/admin_service_pb";
import { type QueueName, titleOf } from "../records/peek";
import { Action, propose } from "../ui/change";
import { Notice } from "../ui/states";

const PAUSED = "paused";
const PAUSED_UNTIL_MS = "paused.until.ms";
/** The config takes any 64-bit number, but a date can only be formatted within a limited range. */
const SHOWN_END_MS_MAX = Date.UTC(9999);

/** When the pause ends, in words. Undefined if the queue is not paused. */
function pauseEnd(configs: Config[]): string | undefined {
  const config = (key: string): string | undefined => configs.find((it) => it.key === key)?.value;
  const endMs = Number(config(PAUSED_UNTIL_MS));
  if (config(PAUSED) === "true" || endMs > SHOWN_END_MS_MAX) return "it is resumed";
  return endMs > Date.now() ? timeToSecond(timestampFromMs(endMs)) : undefined;
}

async function configure(queue: QueueName, change: { set?: Record<string, string>; unset?: string[] }): Promise<void> {
  // ConfigureQueue would recreate a queue that has been deleted since it was shown.
  await api.queue.describeQueue(queue);
  await api.queue.configureQueue({ ...queue, ...change });
}

function pause(queue: QueueName): void {
  const settings = (ms: string): Record<string, string> =>
    ms ? { [PAUSED_UNTIL_MS]: String(Date.now() + Number(ms)) } : { [PAUSED]: "true" };
  propose({
    title: `Pause the queue ${titleOf(queue)}`,
    action: "Pause",
    text: "Nothing is delivered during the pause. Workers finish the jobs that they hold, and producers continue.",
    fields: {
      duration: {
        label: "Duration",
        kind: "duration",
        hint: "For example 90s or 1h 30m. Leave empty to pause until resumed.",
      },
    },
    lacksDryRun: true,
    command: ({ duration }) =>
      mqctl("queue pause", queue.topic, queue.group, flag("--for", durationWord(Number(duration)))),
    run: ({ duration }) => configure(queue, { set: settings(duration) }),
    done: () => "Paused the queue.",
  });
}

function resume(queue: QueueName): void {
  propose({
    title: `Resume the queue ${titleOf(queue)}`,
    action: "Resume",
    text: "Records are delivered again.",
    lacksDryRun: true,
    command: () => mqctl("queue resume", queue.topic, queue.group),
    run: () => configure(queue, { unset: [PAUSED, PAUSED_UNTIL_MS] }),
    done: () => "Resumed the queue.",
  });
}

export function PauseAction({ queue, configs }: { queue: QueueName; configs: Config[] }): VNode {
  if (pauseEnd(configs)) return <Action label="Resume" isPrimary onClick={() => resume(queue)} />;
  return <Action label="Pause" onClick={() => pause(queue)} />;
}

export function PauseNotice({ configs }: { configs: Config[] }): VNode | null {
  const end = pauseEnd(configs);
  return end ? <Notice tone="warn">This queue is paused, and delivers nothing until {end}.</Notice> : null;
}
