// The table of a queue's records in one state, with the actions on a single record and the drawer that shows it.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { ago, counted, time, word } from "../format";
import { DeathCause, type DeathFilter, type QueuePartition, RecordState } from "../gen/mq/v1/queue_service_pb";
import { usePoll } from "../poll";
import { RecordDetail, Snippet } from "../records/detail";
import {
  type Place,
  peek,
  peekPage,
  placeOf,
  type QueueName,
  type Row,
  type Shown,
  type State,
  sumOf,
} from "../records/peek";
import { Action } from "../ui/change";
import { Badge, Dialog } from "../ui/layout";
import { Empty, Loaded, Notice } from "../ui/states";
import { type Column, PagedTable, type RowSelection, Table } from "../ui/table";
import { Resolutions, recall } from "./decisions";
import { drop, release } from "./queue_changes";
import { redrive } from "./redrive";

/** A record does not change, so the drawer has no need to poll. */
const RELOAD_MS = 3_600_000;

function holderOf({ holder }: Row): string {
  return holder || "an unidentified client";
}

/** A leader does not know when an earlier one has delivered a record. */
function heldFor({ lockedAt }: Row): string {
  return lockedAt ? ago(lockedAt).replace(/ ago$/, "") : "unknown";
}

export const STATES: Record<State, { label: string; meaning: string; columns: Column<Row>[] }> = {
  ready: {
    label: "Ready",
    meaning: "Records that are waiting for a worker appear here.",
    columns: [{ title: "Timestamp", style: "mono minor muted", cell: (it) => time(it.record?.timestamp) }],
  },
  locked: {
    label: "Locked",
    meaning: "Records that have been delivered but not yet acknowledged appear here.",
    columns: [
      { title: "Held by", style: "minor whole", cell: holderOf },
      { title: "Held for", style: "number", cell: heldFor },
    ],
  },
  parked: {
    label: "Parked",
    meaning: "Records that are delayed or waiting for a retry appear here.",
    columns: [{ title: "Due", style: "mono minor", cell: (it) => time(it.dueAt) }],
  },
  dead: {
    label: "Dead",
    meaning: "Records that were rejected, have expired or have reached the delivery limit appear here.",
    columns: [
      {
        title: "Reason",
        style: "minor",
        cell: (it) => (
          <>
            <Badge tone="warn">{word(DeathCause[it.deathCause])}</Badge> {it.deathReason}
          </>
        ),
      },
      { title: "Dead-lettered", style: "minor muted", cell: (it) => ago(it.diedAt) },
    ],
  },
};

function isDelayed({ dueAt, failedAttempts, halfHandle, record }: Row): boolean {
  return !!dueAt && !failedAttempts && !halfHandle && !!record?.headers.some(({ key }) => key === "mq-deliver-at");
}

function Detail({ row }: { row: Row }): VNode {
  const { record, error, state, lockedAt, diedAt, deathCause, deathReason } = row;
  if (!record) return <Notice tone="bad">This record cannot be read: {error?.message}</Notice>;
  return (
    <RecordDetail record={record}>
      {state === RecordState.LOCKED && (
        <Notice tone="plain">
          Held by {holderOf(row)}
          {lockedAt && ` for ${heldFor(row)}`}
        </Notice>
      )}
      {diedAt && (
        <Notice tone="warn">
          {word(DeathCause[deathCause])} {ago(diedAt)}
          {deathReason && `: ${deathReason}`}
        </Notice>
      )}
    </RecordDetail>
  );
}

/** A search keeps only the beginning of each match, so the dead letter is read again. */
function MatchDetail({ queue, place }: { queue: QueueName; place: Shown }): VNode {
  const polled = usePoll((options) => peek(queue, { state: "dead" }, place, 1, options), [], RELOAD_MS);
  return (
    <Loaded polled={polled}>
      {({ rows: [row] }) =>
        row?.offset === place.offset && row.version === place.version ? (
          <Detail row={row} />
        ) : (
          <Empty title="This dead letter has since been redriven or removed" />
        )
      }
    </Loaded>
  );
}

interface Props {
  queue: QueueName;
  partitions: QueuePartition[];
  state: State;
  filter?: DeathFilter;
  /** The result of a search, which is shown instead of all records. */
  found?: { rows: Row[]; empty: VNode };
  selection?: RowSelection<Row>;
  /** Called with records that have been redriven or dropped. */
  onRemoved?: (places: Place[]) => void;
}

function RowActions({ queue, state, onRemoved = () => {}, row }: Props & { row: Row }): VNode {
  const subject = placeOf(row);
  const redriveRow = (): void => redrive(queue, { title: `Redrive ${subject}`, places: [row], onRedriven: onRemoved });
  return (
    <>
      {state === "dead" && <Action label="Redrive" subject={subject} onClick={redriveRow} />}
      {state === "locked" && <Action label="Release" subject={subject} onClick={() => release(queue, row)} />}
      {isDelayed(row) && (
        <Action label="Recall" subject={subject} onClick={() => recall(queue.topic, row.partition, row.offset)} />
      )}
      {row.halfHandle ? (
        <Resolutions companion={queue.topic} handle={row.halfHandle} subject={subject} />
      ) : (
        <Action label="Drop" subject={subject} onClick={() => drop(queue, row, () => onRemoved([row]))} />
      )}
    </>
  );
}

export function QueueTable(props: Props): VNode {
  const { queue, partitions, state, filter, found, selection } = props;
  const [opened, setOpened] = useState<Row>();
  const columns: Column<Row>[] = [
    {
      title: "Part./offset",
      style: "mono",
      cell: (it) => (
        <button type="button" class="opens" onClick={() => setOpened(it)}>
          {placeOf(it)}
        </button>
      ),
    },
    { title: "Value", style: "mono fill", cell: (it) => it.error?.message ?? <Snippet content={it.record?.value} /> },
    ...STATES[state].columns,
    { title: "Failures", style: "number minor", cell: (it) => it.failedAttempts },
    { title: "", cell: (it) => <RowActions {...props} row={it} /> },
  ];
  const unavailable = partitions.filter((it) => it.error).length;
  const title = filter ? "No dead letters have this reason" : `No ${state} records`;
  const empty = <Empty title={title}>{STATES[state].meaning}</Empty>;
  // An empty queue has no earlier page to turn back to.
  const all =
    sumOf(partitions, state) === 0n ? (
      empty
    ) : (
      <PagedTable<Row>
        key={JSON.stringify([state, filter])}
        columns={columns}
        rowKey={placeOf}
        selection={selection}
        load={({ pageToken }, options) => peekPage(queue, partitions, { state, filter }, pageToken, options)}
        empty={unavailable > 0 ? <Empty title={`${title} in the available partitions`} /> : empty}
      />
    );
  return (
    <>
      {!found && unavailable > 0 && (
        <Notice tone="warn">This list omits {counted(unavailable, "unavailable partition")}.</Notice>
      )}
      {found ? <Table {...found} columns={columns} rowKey={placeOf} selection={selection} /> : all}
      {opened && (
        <Dialog
          title={`Partition ${opened.partition}, offset ${opened.offset}`}
          isDrawer
          onClose={() => setOpened(undefined)}
        >
          {found ? <MatchDetail queue={queue} place={opened} /> : <Detail row={opened} />}
        </Dialog>
      )}
    </>
  );
}
