// Partitions with their replicas and moves, for the pages of a topic and of the brokers.

import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { bytes, offset } from "../format";
import type { PartitionMove, PartitionStatus } from "../gen/mq/v1/cluster_service_pb";
import type { TopicPartition } from "../gen/mq/v1/record_pb";
import { href } from "../router";
import { Action, propose } from "../ui/change";
import { Badge, Card } from "../ui/layout";
import { Notice } from "../ui/states";
import { PagedTable, Table } from "../ui/table";

export function partitionName({ topicPartition }: { topicPartition?: TopicPartition }): string {
  return `${topicPartition?.topic}/${topicPartition?.partition}`;
}

export function Moves({ moves }: { moves: PartitionMove[] }): VNode {
  if (moves.length === 0) return <Notice tone="good">No replicas need to be moved.</Notice>;
  return (
    <Card>
      <Table
        rows={moves}
        pageRows={6}
        columns={[
          { title: "Partition", style: "fill", cell: partitionName },
          { title: "From", cell: (it) => it.fromBrokerIds.join(", ") },
          { title: "To", cell: (it) => it.toBrokerIds.join(", ") },
          { title: "To copy", style: "number", cell: (it) => bytes(it.bytesTotal) },
        ]}
      />
    </Card>
  );
}

function move(status: PartitionStatus): void {
  const ids = (text: string): number[] => {
    if (/[^\d,\s]/.test(text)) throw new Error("Enter a list of broker IDs, such as 1, 2, 3.");
    return (text.match(/\d+/g) ?? []).map(Number);
  };
  const value = status.partition?.replicas
    .filter((it) => !it.removing)
    .map((it) => it.brokerId)
    .join(", ");
  propose({
    title: `Move ${partitionName(status)}`,
    action: "Move",
    fields: {
      to: {
        label: "Brokers",
        value,
        hint: "All brokers that should have a replica, with the preferred leader first.",
        isRequired: true,
      },
    },
    command: ({ to }) => mqctl("partition move", partitionName(status), flag("--to", ids(to).join())),
    run: ({ to }, validateOnly) =>
      api.cluster.movePartition({ topicPartition: status.topicPartition, toBrokerIds: ids(to), validateOnly }),
    preview: ({ planned }) => planned && <Moves moves={[planned]} />,
    done: () => `${partitionName(status)} is being moved.`,
  });
}

/** The coordinators of groups are no topic, and have no page. */
function topicLink({ topicPartition }: PartitionStatus, tab: string, param: string): string | undefined {
  return topicPartition && !topicPartition.topic.startsWith("@")
    ? href(["topics", topicPartition.topic], { tab, [param]: topicPartition.partition })
    : undefined;
}

function State(status: PartitionStatus): VNode {
  const { partition, underReplicated, moving } = status;
  const link = topicLink(status, "partitions", "explain");
  if (!partition?.leaderId)
    return (
      <a href={link}>
        <Badge tone="bad">no leader</Badge>
      </a>
    );
  if (moving)
    return (
      <a href={link}>
        <progress aria-label="Copied" max={Number(moving.bytesTotal) || 1} value={Number(moving.bytesDone)} />
        moving to {moving.toBrokerIds.join(", ")}
      </a>
    );
  return underReplicated ? (
    <a href={link}>
      <Badge tone="warn">under-replicated</Badge>
    </a>
  ) : (
    <Badge tone="good">in sync</Badge>
  );
}

export function Partitions({
  filter,
  empty,
}: {
  filter: { topics?: string[]; unhealthyOnly?: boolean; movingOnly?: boolean };
  empty?: VNode;
}): VNode {
  return (
    <PagedTable<PartitionStatus>
      key={JSON.stringify(filter)}
      empty={empty}
      load={(page, options) =>
        api.cluster.listPartitions({ ...page, ...filter }, options).then((it) => ({ ...it, rows: it.partitions }))
      }
      columns={[
        {
          title: "Partition",
          style: "fill",
          cell: (it) => <a href={topicLink(it, "records", "partition")}>{partitionName(it)}</a>,
        },
        { title: "State", cell: State },
        { title: "Leader", style: "number minor", cell: (it) => it.partition?.leaderId || "–" },
        {
          title: "Replicas",
          style: "minor",
          cell: (it) =>
            it.partition?.replicas.map(({ brokerId, inSync }) => (
              <Badge key={brokerId} tone={inSync ? "plain" : "warn"}>
                {brokerId}
                {!inSync && " behind"}
              </Badge>
            )),
        },
        { title: "First offset", style: "number minor", cell: (it) => offset(it.logStartOffset) },
        { title: "Next offset", style: "number minor", cell: (it) => offset(it.highWatermark) },
        { title: "Size", style: "number", cell: (it) => bytes(it.sizeBytes) },
        { title: "", cell: (it) => <Action label="Move" subject={partitionName(it)} onClick={() => move(it)} /> },
      ]}
    />
  );
}
