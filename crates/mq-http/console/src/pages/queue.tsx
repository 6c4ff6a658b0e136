// One queue: its counts, records, consumers and configs.

import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { count } from "../format";
import type { DeadLetterRoute, QueuePartition } from "../gen/mq/v1/queue_service_pb";
import { usePoll } from "../poll";
import { confirmNameOf, type QueueName, sumOf, titleOf } from "../records/peek";
import { go, href } from "../router";
import { Action, propose } from "../ui/change";
import { Configs } from "../ui/configs";
import { Findings } from "../ui/findings";
import { Card, Page, Tabs, Tiles } from "../ui/layout";
import { Plots, SpanChoice } from "../ui/plots";
import { Empty, Loaded } from "../ui/states";
import { Table } from "../ui/table";
import { ownTopic } from "./decisions";
import { PauseAction, PauseNotice } from "./queue_pause";
import { QueueRates } from "./queue_rates";
import { QueueRecords } from "./queue_records";
import { DeadCount } from "./queues";

/** A leader lists no more consumers than this. */
const CONSUMERS_LISTED_MAX = 1_000;

interface Consumer {
  label: string;
  partition: number;
  lockedCount: bigint;
  state: string;
}

function deleteQueue(queue: QueueName): void {
  const { topic, group } = queue;
  propose({
    title: `Delete the queue ${titleOf(queue)}`,
    action: "Delete",
    confirmName: confirmNameOf(queue),
    lacksDryRun: true,
    text: `The queue’s delivery state is deleted, and its workers are stopped. ${group === "amqp" ? "If an AMQP client has created the topic, it is deleted too." : "The records stay in the topic."}`,
    command: () => mqctl("queue delete", topic, group),
    run: () => api.queue.deleteQueue({ topic, group }),
    done: () => "Deleted the queue.",
    after: () => go(["queues"]),
  });
}

function Route({ route: { topic, exchange } }: { route: DeadLetterRoute }): VNode {
  return (
    <>
      {" "}
      · dead letters go to{" "}
      {topic ? <a href={href(["topics", topic])}>{topic}</a> : `the exchange ${exchange || "(default)"}`}
    </>
  );
}

/** The consumers of a partition, and one row for all workers that poll, which the leader knows only by their locks. */
function consumersOf({ partition, consumers, lockedCount }: QueuePartition): Consumer[] {
  const rows = consumers.map(({ label, lockedCount, waiting }) => ({
    label,
    lockedCount,
    partition,
    state: waiting ? "has capacity" : "at capacity",
  }));
  const polledCount = consumers.reduce((left, it) => left - it.lockedCount, lockedCount);
  if (polledCount <= 0n || consumers.length >= CONSUMERS_LISTED_MAX) return rows;
  return [
    ...rows,
    { label: "Workers that poll (see the locked records)", lockedCount: polledCount, partition, state: "busy" },
  ];
}

function Consumers({ queue, partitions }: { queue: QueueName; partitions: QueuePartition[] }): VNode {
  return (
    <Card>
      <Table
        rows={partitions.flatMap(consumersOf)}
        empty={
          <Empty title="No connected consumers" command={mqctl("consume", queue.topic, flag("--queue", queue.group))}>
            Workers that poll, such as those of HTTP, appear here only while they hold records.
          </Empty>
        }
        columns={[
          { title: "Consumer", style: "whole", cell: (it) => it.label },
          { title: "Partition", style: "number", cell: (it) => it.partition },
          { title: "Locked", style: "number", cell: (it) => count(it.lockedCount) },
          { title: "State", style: "minor", cell: (it) => it.state },
        ]}
      />
    </Card>
  );
}

export function Queue({ topic, group }: QueueName): VNode {
  const polled = usePoll((options) => api.queue.describeQueue({ topic, group }, options), []);
  const queue = { topic, group, amqpName: polled.data?.queue?.amqpName };
  const explained = usePoll((options) => api.queue.explainQueue(queue, options), []).data;
  const filter = polled.data?.queue?.configs.filter;
  const route = polled.data?.deadLetterRoute;
  return (
    <Page
      section="Queues"
      title={titleOf(queue)}
      detail={
        <>
          {queue.amqpName && `AMQP queue in the virtual host ${polled.data?.queue?.virtualHost} · `}
          <a href={href(["topics", ownTopic(topic)])}>Show the topic</a>
          {topic === ownTopic(topic) && (
            <>
              {" "}
              · <a href={href(["jobs"], { topic, queue: group })}>Look up a job</a>
            </>
          )}
          {filter && (
            <>
              {" "}
              · filter <code>{filter}</code>
            </>
          )}
          {route && <Route route={route} />}
        </>
      }
      actions={
        polled.data && (
          <>
            <SpanChoice />
            {topic === ownTopic(topic) && (
              <>
                <PauseAction queue={queue} configs={polled.data.configs} />
                <Action label="Delete" onClick={() => deleteQueue(queue)} />
              </>
            )}
          </>
        )
      }
    >
      {polled.data && <PauseNotice configs={polled.data.configs} />}
      {/* The dead letters themselves are below. */}
      <Findings
        polled={{ data: explained && { findings: explained.findings.filter((it) => it.code !== "DEAD_LETTERS") } }}
      />
      <Loaded polled={polled}>
        {({ partitions, configs }) => (
          <>
            <Tiles
              tiles={{
                Ready: count(sumOf(partitions, "ready")),
                Locked: count(sumOf(partitions, "locked")),
                Parked: count(sumOf(partitions, "parked")),
                Dead: <DeadCount value={sumOf(partitions, "dead")} />,
              }}
            />
            <QueueRates queue={queue} />
            <Plots titles={["Queue rates", "Queued records"]} topic={topic} group={group} />
            <Tabs
              tabs={{
                Records: <QueueRecords queue={queue} partitions={partitions} />,
                Consumers: <Consumers queue={queue} partitions={partitions} />,
                Configs: (
                  <Configs
                    configs={configs}
                    kind="queue"
                    names={[topic, group]}
                    alter={(change) => api.queue.configureQueue({ ...queue, ...change })}
                  />
                ),
              }}
            />
          </>
        )}
      </Loaded>
    </Page>
  );
}
