// One queue: its counts, records, consumers and configs.

import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { count } from "../format";
import type { DeadLetterRoute, QueuePartition } from "../gen/mq/v1/queue_service_pb";
import { usePoll } from "../poll";
import { type QueueName, sumOf } from "../records/peek";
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

function deleteQueue({ topic, group }: QueueName): void {
  propose({
    title: `Delete the queue ${topic} / ${group}`,
    action: "Delete",
    confirmName: topic,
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

function Consumers({ queue, partitions }: { queue: QueueName; partitions: QueuePartition[] }): VNode {
  return (
    <Card>
      <Table
        rows={partitions.flatMap(({ partition, consumers }) => consumers.map((it) => ({ ...it, partition })))}
        empty={
          <Empty title="No consumers" command={mqctl("consume", queue.topic, flag("--queue", queue.group))}>
            Records wait until a worker connects.
          </Empty>
        }
        columns={[
          { title: "Consumer", style: "fill", cell: (it) => it.label || "(Pull API clients)" },
          { title: "Partition", style: "number", cell: (it) => it.partition },
          { title: "Locked", style: "number", cell: (it) => count(it.lockedCount) },
          { title: "State", style: "minor", cell: (it) => (it.waiting ? "has capacity" : "at capacity") },
        ]}
      />
    </Card>
  );
}

export function Queue({ topic, group }: QueueName): VNode {
  const queue = { topic, group };
  const polled = usePoll((options) => api.queue.describeQueue(queue, options), []);
  const explained = usePoll((options) => api.queue.explainQueue(queue, options), []).data;
  const filter = polled.data?.queue?.configs.filter;
  const route = polled.data?.deadLetterRoute;
  return (
    <Page
      section="Queues"
      title={`${topic} / ${group}`}
      detail={
        <>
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
            <Plots titles={["Queued records"]} {...queue} />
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
