// One consumer group: its lag, members and history, and seeks with their undo.

import type { VNode } from "preact";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { ago, count, counted, duration, offset, time } from "../format";
import type {
  CommittedOffset,
  GroupLag,
  GroupMember,
  OffsetChange,
  SeekGroupResponse,
} from "../gen/mq/v1/group_service_pb";
import { usePoll } from "../poll";
import { POSITIONS, parsePosition, positionWord } from "../position";
import { go, href } from "../router";
import { Action, propose } from "../ui/change";
import { Findings } from "../ui/findings";
import { Badge, Card, Page, Tabs, Tiles } from "../ui/layout";
import { Plots, SpanChoice } from "../ui/plots";
import { asPreviewed } from "../ui/previewed";
import { Empty, Loaded, Notice } from "../ui/states";
import { type Column, PagedTable, Table } from "../ui/table";
import { GroupBadge, Lag } from "./groups";
import { partitionName } from "./partitions";

const ALL_TOPICS = "all topics";

function committed(value: bigint): string {
  return value < 0n ? "none" : offset(value);
}

const CHANGE_COLUMNS: Column<OffsetChange>[] = [
  { title: "Partition", style: "fill", cell: partitionName },
  { title: "From", style: "number", cell: (it) => committed(it.fromOffset) },
  { title: "To", style: "number", cell: (it) => committed(it.toOffset) },
];

function effect({ skippedCount }: OffsetChange): VNode | string {
  if (skippedCount === undefined) return <span class="notable">unknown</span>;
  if (skippedCount === 0n) return "–";
  return skippedCount < 0n ? (
    `rereads ${count(-skippedCount)}`
  ) : (
    <span class="notable">skips {count(skippedCount)}</span>
  );
}

function preview({ changes }: { changes: OffsetChange[] }): VNode {
  return (
    <Card>
      <Table rows={changes} pageRows={6} columns={[...CHANGE_COLUMNS, { title: "Effect", cell: effect }]} />
    </Card>
  );
}

function seek(group: string, lags: GroupLag[]): void {
  let versionAfter: string | undefined;
  const known = lags.flatMap((lag) => lag.topicPartition ?? []);
  propose<"to" | "topic" | "partition", SeekGroupResponse>({
    title: `Seek ${group}`,
    action: "Seek",
    text: "The group resumes from that position. Its members must be stopped first.",
    fields: {
      to: { label: "Position", value: "start", kind: "position", hint: POSITIONS, isRequired: true },
      topic: { label: "Topic", options: [ALL_TOPICS, ...new Set(known.map((it) => it.topic))] },
      partition: { label: "Partition", kind: "number", hint: "Leave empty for all partitions." },
    },
    command: ({ to, topic, partition }) =>
      mqctl(
        "group seek",
        group,
        flag("--to", positionWord(parsePosition(to))),
        flag("--topic", topic !== ALL_TOPICS && topic),
        flag("--partition", partition),
      ),
    run: asPreviewed(
      ({ to, topic, partition }) => {
        const spec = parsePosition(to);
        const chosen = known.filter(
          (it) => [ALL_TOPICS, it.topic].includes(topic) && (!partition || Number(partition) === it.partition),
        );
        if (chosen.length === 0) throw new Error("The group does not consume this partition.");
        const partitions = chosen.map((topicPartition) => ({ topicPartition, spec }));
        return api.group.seekGroup({ group, partitions, validateOnly: true });
      },
      ({ changes }) =>
        api.group.seekGroup({
          group,
          partitions: changes.map((it) => ({
            topicPartition: it.topicPartition,
            spec: { spec: { case: "offset" as const, value: it.toOffset } },
          })),
        }),
    ),
    preview,
    done: ({ changes }) => `Moved ${group} in ${counted(changes.length, "partition")}.`,
    after: ({ offsetsVersion }) => {
      versionAfter = offsetsVersion;
    },
    undo: () => undoSeek(group, versionAfter),
  });
}

async function presentVersion(group: string): Promise<string> {
  return (await api.group.describeGroup({ group })).offsetsVersion;
}

/** With `version`, only the seek that resulted in that version is undone. */
function undoSeek(group: string, version?: string): void {
  const undo = async (
    offsetsVersion: string,
    validateOnly: boolean,
  ): Promise<{ changes: OffsetChange[]; offsetsVersion: string }> => {
    const { changes } = await api.group.undoSeek({ group, offsetsVersion, validateOnly });
    return { changes, offsetsVersion };
  };
  propose({
    title: `Undo the last seek of ${group}`,
    action: "Undo seek",
    text: "Commits since that seek are also reverted.",
    command: () => mqctl("group undo", group),
    run: asPreviewed(
      async () => undo(version ?? (await presentVersion(group)), true),
      ({ offsetsVersion }) => undo(offsetsVersion, false),
    ),
    preview,
    done: () => `Restored the previous offsets of ${group}.`,
  });
}

function deleteGroup(group: string): void {
  const remove = async (
    offsetsVersion: string,
    validateOnly: boolean,
  ): Promise<{ offsets: CommittedOffset[]; offsetsVersion: string }> => {
    const { offsets } = await api.group.deleteGroup({ group, offsetsVersion, validateOnly });
    return { offsets, offsetsVersion };
  };
  propose({
    title: `Delete ${group}`,
    action: "Delete",
    confirmName: group,
    command: () => mqctl("group delete", group),
    run: asPreviewed(
      async () => remove(await presentVersion(group), true),
      ({ offsetsVersion }) => remove(offsetsVersion, false),
    ),
    preview: ({ offsets }) => (
      <Notice tone="warn">
        Its committed offsets in {counted(offsets.length, "partition")} are deleted, including their history.
      </Notice>
    ),
    done: () => `Deleted ${group}.`,
    after: () => go(["groups"]),
  });
}

function removeMember(group: string, { memberId }: GroupMember): void {
  propose({
    title: "Remove a member",
    action: "Remove",
    text: "Its partitions are reassigned immediately. A member that is still running rejoins.",
    command: () => mqctl("group remove-member", group, memberId),
    run: (_, validateOnly) => api.group.removeMember({ group, memberId, validateOnly }),
    done: () => `Removed ${memberId}.`,
  });
}

function Lags({ lags }: { lags: GroupLag[] }): VNode {
  const next = ({ topicPartition: of, committedOffset }: GroupLag): string =>
    href(["topics", of?.topic ?? ""], {
      partition: of?.partition,
      at: committedOffset < 0n ? "start" : committedOffset,
    });
  return (
    <Card>
      <Table
        rows={lags}
        empty={<Empty title="No partitions">The group has no offsets, and no member reads a topic that exists.</Empty>}
        columns={[
          {
            title: "Partition",
            style: "fill",
            cell: (it) => (
              <>
                <a href={next(it)} title="Show the records that it reads next">
                  {partitionName(it)}
                </a>{" "}
                {it.outOfRange && <Badge tone="bad">out of range</Badge>}
              </>
            ),
          },
          { title: "Lag", style: "number", cell: (it) => <Lag ms={it.lagMs} /> },
          { title: "Records behind", style: "number", cell: (it) => count(it.lagRecords) },
          { title: "Committed", style: "number minor", cell: (it) => committed(it.committedOffset) },
          { title: "End offset", style: "number minor", cell: (it) => offset(it.highWatermark) },
          { title: "Last commit", style: "minor muted", cell: (it) => ago(it.committedAt) },
          { title: "Member", style: "mono minor muted", cell: (it) => it.memberId || "–" },
        ]}
      />
    </Card>
  );
}

function Members({ group, members }: { group: string; members: GroupMember[] }): VNode {
  return (
    <Card>
      <Table
        rows={members}
        empty={<Empty title="No members">Start a consumer with this group. Until then, you can seek the group.</Empty>}
        columns={[
          { title: "Member", style: "mono fill", cell: (it) => it.instanceId || it.memberId },
          { title: "Client", cell: (it) => it.clientId },
          { title: "Address", style: "mono minor", cell: (it) => it.address },
          { title: "Partitions", style: "number minor", cell: (it) => count(it.assignment?.partitions.length ?? 0) },
          { title: "Idle time", style: "number minor", cell: (it) => duration(it.silentMs) },
          { title: "Joined", style: "minor muted", cell: (it) => ago(it.joinedAt) },
          {
            title: "",
            cell: (it) => <Action label="Remove" subject={it.memberId} onClick={() => removeMember(group, it)} />,
          },
        ]}
      />
    </Card>
  );
}

function History({ group }: { group: string }): VNode {
  return (
    <Card>
      <PagedTable<OffsetChange>
        load={(page, options) =>
          api.group.listGroupHistory({ ...page, group }, options).then((it) => ({ ...it, rows: it.changes }))
        }
        empty={<Empty title="No history yet">Commits and seeks appear here.</Empty>}
        columns={[
          ...CHANGE_COLUMNS,
          { title: "Source", cell: (it) => (it.seek ? <Badge tone="warn">seek</Badge> : <Badge>commits</Badge>) },
          { title: "Time", style: "mono minor muted", cell: (it) => time(it.committedAt) },
        ]}
      />
    </Card>
  );
}

/** Unknown if one of the values is. */
function combined(values: bigint[], combine: (one: bigint, other: bigint) => bigint): bigint | undefined {
  return values.some((value) => value < 0n) ? undefined : values.reduce(combine, 0n);
}

export function Group({ group }: { group: string }): VNode {
  const polled = usePoll((options) => api.group.describeGroup({ group }, options), []);
  const explained = usePoll(
    (options) => api.cluster.explain({ subject: { case: "group", value: group } }, options),
    [],
  );
  const { data } = polled;
  return (
    <Page
      section="Groups"
      title={group}
      detail={data?.summary && <GroupBadge state={data.summary.state} />}
      actions={
        data && (
          <>
            <SpanChoice />
            <Action label="Delete" onClick={() => deleteGroup(group)} />
            <Action label="Undo seek" onClick={() => undoSeek(group)} />
            <Action label="Seek" isPrimary onClick={() => seek(group, data.partitions)} />
          </>
        )
      }
    >
      <Findings polled={{ data: explained.data }} />
      <Loaded polled={polled}>
        {({ partitions, members, summary }) => (
          <>
            <Tiles
              tiles={{
                Lag: (
                  <Lag
                    ms={combined(
                      partitions.map((it) => it.lagMs),
                      (one, other) => BigInt(Math.max(Number(one), Number(other))),
                    )}
                  />
                ),
                "Records behind": count(
                  combined(
                    partitions.map((it) => it.lagRecords),
                    (one, other) => one + other,
                  ),
                ),
                Members: count(members.length),
                Rebalances: count(summary?.rebalanceCount),
              }}
            />
            <Plots titles={["Lag", "Records behind"]} group={group} />
            <Tabs
              tabs={{
                Partitions: <Lags lags={partitions} />,
                Members: <Members group={group} members={members} />,
                History: <History group={group} />,
              }}
            />
          </>
        )}
      </Loaded>
    </Page>
  );
}
