// The list of consumer groups, the one that is furthest behind first.

import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { count, duration } from "../format";
import { GroupState } from "../gen/mq/v1/group_service_pb";
import type { GroupStats } from "../gen/mq/v1/stats_service_pb";
import { href } from "../router";
import { Badge, Page } from "../ui/layout";
import { Empty } from "../ui/states";
import { type Column, StatsTable } from "../ui/table";

/** A longer lag stands out. */
const NOTABLE_LAG_MS = 30_000n;

export function Lag({ ms }: { ms: bigint | undefined }): VNode {
  return (
    <span class={ms === undefined || ms < 0n || ms >= NOTABLE_LAG_MS ? "notable" : undefined}>{duration(ms)}</span>
  );
}

export function GroupBadge({ state }: { state: GroupState }): VNode {
  if (state === GroupState.EMPTY) return <Badge>no members</Badge>;
  return state === GroupState.STABLE ? <Badge tone="good">stable</Badge> : <Badge tone="warn">rebalancing</Badge>;
}

export const GROUP_COLUMNS: Column<GroupStats>[] = [
  { title: "Group", sortBy: "name", style: "fill", cell: (it) => <a href={href(["groups", it.group])}>{it.group}</a> },
  { title: "Lag", sortBy: "lag_ms", style: "number", cell: (it) => <Lag ms={it.lagMs} /> },
  { title: "Records behind", sortBy: "lag_records", style: "number", cell: (it) => count(it.lagRecords) },
  { title: "Members", sortBy: "member_count", style: "number minor", cell: (it) => count(it.memberCount) },
  { title: "State", style: "minor", cell: GroupBadge },
  { title: "Topics", style: "minor muted", cell: (it) => it.topics.join(", ") },
];

export function NoGroups({ topic = "orders" }: { topic?: string }): VNode {
  return (
    <Empty title="No groups yet" command={mqctl("consume", topic, flag("-g", "readers"))}>
      A group appears when its first consumer joins.
    </Empty>
  );
}

export function GroupList({ topic }: { topic?: string }): VNode {
  return (
    <StatsTable
      noun="groups"
      sort="-lag_ms"
      columns={GROUP_COLUMNS}
      rowKey={(it) => it.group}
      empty={<NoGroups topic={topic} />}
      load={(page, options) =>
        api.stats.listGroupStats({ page, topic }, options).then((it) => ({ ...it, rows: it.groups }))
      }
    />
  );
}

export function Groups(): VNode {
  return (
    <Page title="Groups" detail="Lag is the age of the oldest record that a group has not committed.">
      <GroupList />
    </Page>
  );
}
