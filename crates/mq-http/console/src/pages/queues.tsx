// The list of queues.

import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { count, rate } from "../format";
import type { QueueStats } from "../gen/mq/v1/stats_service_pb";
import { href } from "../router";
import { Page } from "../ui/layout";
import { Empty } from "../ui/states";
import { type Column, StatsTable } from "../ui/table";
import { Lag } from "./groups";

export function DeadCount({ value }: { value: bigint | undefined }): VNode {
  return <span class={value === 0n ? undefined : "notable"}>{count(value)}</span>;
}

const COLUMNS: Column<QueueStats>[] = [
  {
    title: "Queue",
    sortBy: "name",
    style: "fill",
    cell: (it) => (
      <>
        <a href={href(["queues", it.topic, it.group])}>{it.amqpName || `${it.topic} / ${it.group}`}</a>
        {it.amqpName && <span class="muted"> · AMQP{it.virtualHost !== "/" && ` ${it.virtualHost}`}</span>}
      </>
    ),
  },
  { title: "Ready", sortBy: "ready_count", style: "number", cell: (it) => count(it.readyCount) },
  { title: "Locked", sortBy: "locked_count", style: "number minor", cell: (it) => count(it.lockedCount) },
  { title: "Parked", sortBy: "parked_count", style: "number minor", cell: (it) => count(it.parkedCount) },
  { title: "Dead", sortBy: "dead_count", style: "number", cell: (it) => <DeadCount value={it.deadCount} /> },
  { title: "Consumers", sortBy: "consumer_count", style: "number", cell: (it) => count(it.consumerCount) },
  { title: "In/s", sortBy: "records_in_rate", style: "number minor", cell: (it) => rate(it.recordsInRate) },
  { title: "Out/s", sortBy: "delivered_rate", style: "number minor", cell: (it) => rate(it.deliveredRate) },
  {
    title: "Oldest",
    sortBy: "oldest_age_ms",
    style: "number",
    cell: (it) => (it.oldestAgeMs === 0n ? "–" : <Lag ms={it.oldestAgeMs} />),
  },
];

export function QueueList({ topic }: { topic?: string }): VNode {
  const empty = (
    <Empty title="No queues yet" command={mqctl("consume", topic ?? "jobs", flag("--queue", "workers"))}>
      A queue delivers each record of a topic to one worker. It is created when its first worker connects.
    </Empty>
  );
  return (
    <StatsTable
      noun="queues"
      columns={COLUMNS}
      rowKey={(it) => `${it.topic}/${it.group}`}
      empty={empty}
      load={(page, options) =>
        api.stats.listQueueStats({ page, topic }, options).then((it) => ({ ...it, rows: it.queues }))
      }
    />
  );
}

export function Queues(): VNode {
  return (
    <Page title="Queues">
      <QueueList />
    </Page>
  );
}
