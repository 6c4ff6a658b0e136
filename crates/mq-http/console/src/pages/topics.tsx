// The list of topics, and the trash.

import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { ago, byteRate, bytes, count, counted, rate } from "../format";
import type { Topic } from "../gen/mq/v1/admin_service_pb";
import type { TopicStats } from "../gen/mq/v1/stats_service_pb";
import { toHex } from "../records/bytes";
import { go, href } from "../router";
import { Action, propose } from "../ui/change";
import { Card, Page, Tabs } from "../ui/layout";
import { Empty, Notice } from "../ui/states";
import { type Column, PagedTable, StatsTable } from "../ui/table";
import { Lag } from "./groups";

export const TOPIC_COLUMNS: Column<TopicStats>[] = [
  { title: "Topic", sortBy: "name", style: "fill", cell: (it) => <a href={href(["topics", it.topic])}>{it.topic}</a> },
  { title: "Partitions", sortBy: "partition_count", style: "number minor", cell: (it) => count(it.partitionCount) },
  { title: "Records", sortBy: "record_count", style: "number minor", cell: (it) => count(it.recordCount) },
  { title: "Size", sortBy: "size_bytes", style: "number", cell: (it) => bytes(it.sizeBytes) },
  {
    title: "Records/s",
    sortBy: "records_in_rate",
    style: "number minor",
    cell: (it) => rate(it.recordsInRate),
  },
  { title: "In", sortBy: "bytes_in_per_second", style: "number", cell: (it) => byteRate(it.bytesInPerSecond) },
  { title: "Out", sortBy: "bytes_out_per_second", style: "number minor", cell: (it) => byteRate(it.bytesOutPerSecond) },
  { title: "Groups", sortBy: "group_count", style: "number minor", cell: (it) => it.topic && count(it.groupCount) },
  {
    title: "Lag",
    sortBy: "lag_ms",
    style: "number",
    cell: (it) => (it.groupCount === 0n ? "–" : <Lag ms={it.lagMs} />),
  },
];

export function NoTopics(): VNode {
  return (
    <Empty title="No topics yet" command="mqctl topic create orders">
      <button type="button" class="link" onClick={createTopic}>
        Create the first one
      </button>
      , here or in a terminal.
    </Empty>
  );
}

function createTopic(): void {
  const policy = (cleanup: string): string => (cleanup === "delete" ? "" : cleanup);
  propose({
    title: "Create a topic",
    action: "Create",
    fields: {
      topic: { label: "Name", isRequired: true },
      partitions: { label: "Partitions", kind: "number", hint: "Leave empty for the default." },
      replicas: { label: "Replicas", kind: "number", hint: "Leave empty for the default." },
      cleanup: {
        label: "Cleanup policy",
        options: ["delete", "compact", "acked"],
        hint: "Removes records by age, by key or once acknowledged.",
      },
    },
    command: (it) =>
      mqctl(
        "topic create",
        it.topic,
        flag("--partitions", it.partitions),
        flag("-r", it.replicas),
        flag("--config", policy(it.cleanup) && `cleanup.policy=${it.cleanup}`),
      ),
    run: (it, validateOnly) =>
      api.admin.createTopic({
        topic: it.topic,
        partitionCount: Number(it.partitions),
        replicationFactor: Number(it.replicas),
        configs: policy(it.cleanup) ? { "cleanup.policy": it.cleanup } : {},
        validateOnly,
      }),
    preview: ({ topic }) =>
      topic && (
        <Notice tone="good">
          It will have {counted(topic.partitionCount, "partition")}, each with up to{" "}
          {counted(topic.replicationFactor, "replica")}.
        </Notice>
      ),
    done: ({ topic }) => `Created ${topic?.name}.`,
    after: ({ topic }) => go(["topics", topic?.name ?? ""]),
  });
}

function uuid(id: Uint8Array): string {
  return toHex(id).replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}

/** Tells a topic from others in the trash that had the same name. */
function identity({ topicId, recordCount, sizeBytes, deletedAt }: Topic): string {
  const size = recordCount === undefined ? [] : [`${counted(recordCount, "record")} (${bytes(sizeBytes)})`];
  return [`ID ${uuid(topicId)}`, ...size, ...(deletedAt ? [`deleted ${ago(deletedAt)}`] : [])].join(", ");
}

export function restoreTopic(topic: Topic): void {
  const { name, topicId } = topic;
  propose({
    title: `Restore ${name}`,
    action: "Restore",
    text: `The topic is restored with its records and configs: ${identity(topic)}.`,
    lacksDryRun: true,
    command: () => mqctl("topic trash restore", uuid(topicId)),
    run: () => api.admin.restoreTopic({ topicId }),
    done: () => `Restored ${name}.`,
  });
}

function purgeTopic(topic: Topic): void {
  const { name, topicId } = topic;
  propose({
    title: `Purge ${name}`,
    action: "Purge",
    text: `All its records are deleted from the disks: ${identity(topic)}.`,
    confirmName: name,
    command: () => mqctl("topic trash purge", uuid(topicId)),
    run: (_, validateOnly) => api.admin.deleteTopic({ topicId, purge: true, validateOnly }),
    done: () => `Purged ${name}.`,
  });
}

function Trash(): VNode {
  return (
    <Card>
      <PagedTable<Topic>
        load={(page, options) =>
          api.admin.listTopics({ ...page, deleted: true }, options).then((it) => ({ ...it, rows: it.topics }))
        }
        empty={
          <Empty title="The trash is empty">Deleted topics can be restored from here during their grace period.</Empty>
        }
        columns={[
          { title: "Topic", style: "fill", cell: (it) => it.name },
          { title: "ID", style: "mono minor muted", cell: (it) => uuid(it.topicId) },
          { title: "Partitions", style: "number minor", cell: (it) => count(it.partitionCount) },
          { title: "Records", style: "number minor", cell: (it) => count(it.recordCount) },
          { title: "Size", style: "number", cell: (it) => bytes(it.sizeBytes) },
          { title: "Deleted", cell: (it) => ago(it.deletedAt) },
          {
            title: "",
            cell: (it) => (
              <>
                <Action label="Restore" subject={it.name} onClick={() => restoreTopic(it)} />
                <Action label="Purge" subject={it.name} onClick={() => purgeTopic(it)} />
              </>
            ),
          },
        ]}
      />
    </Card>
  );
}

export function Topics(): VNode {
  const list = (
    <StatsTable
      noun="topics"
      columns={TOPIC_COLUMNS}
      rowKey={(it) => it.topic}
      empty={<NoTopics />}
      load={(page, options) => api.stats.listTopicStats({ page }, options).then((it) => ({ ...it, rows: it.topics }))}
    />
  );
  return (
    <Page title="Topics" actions={<Action label="Create topic" isPrimary onClick={createTopic} />}>
      <Tabs tabs={{ All: list, Trash: <Trash /> }} />
    </Page>
  );
}
