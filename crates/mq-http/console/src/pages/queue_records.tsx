// The records of a queue by their state, shown without taking them; redrive, release, cancel and purge.

import type { CallOptions } from "@connectrpc/connect";
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { ago, counted, time, word } from "../format";
import { DeathCause, type QueuedRecord, type QueuePartition, RecordState } from "../gen/mq/v1/queue_service_pb";
import { RecordDetail, Snippet } from "../records/detail";
import { param } from "../router";
import { Action, propose } from "../ui/change";
import { ParamButtons } from "../ui/controls";
import { Badge, Card, Dialog } from "../ui/layout";
import { Empty, Notice } from "../ui/states";
import { type Column, PAGE_ROWS, PagedTable } from "../ui/table";
import { Resolutions, recall } from "./decisions";

/** A page ends after so many calls, however few records they have found. */
const PEEKS_MAX = 16;

export interface QueueName {
  topic: string;
  group: string;
}

type Row = QueuedRecord & { partition: number };
type State = "ready" | "locked" | "parked" | "dead";

const STATES: Record<State, { value: RecordState; label: string; meaning: string; columns: Column<Row>[] }> = {
  ready: {
    value: RecordState.READY,
    label: "Ready",
    meaning: "Records that wait for a worker appear here.",
    columns: [{ title: "Timestamp", style: "mono minor muted", cell: (it) => time(it.record?.timestamp) }],
  },
  locked: {
    value: RecordState.LOCKED,
    label: "Locked",
    meaning: "Records that a worker holds appear here.",
    columns: [{ title: "Held by", style: "minor", cell: (it) => it.holder || "a single pull" }],
  },
  parked: {
    value: RecordState.PARKED,
    label: "Parked",
    meaning: "Records that are delayed, or wait for their next attempt, appear here.",
    columns: [{ title: "Due", style: "mono minor", cell: (it) => time(it.dueAt) }],
  },
  dead: {
    value: RecordState.DEAD,
    label: "Dead",
    meaning: "Records that were rejected, have expired or have failed too often appear here.",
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
      { title: "Died", style: "minor muted", cell: (it) => ago(it.diedAt) },
    ],
  },
};

/** Unknown if a leader has not answered. */
export function sumOf(partitions: QueuePartition[], state: State): bigint | undefined {
  return partitions.some((it) => it.error) ? undefined : partitions.reduce((sum, it) => sum + it[`${state}Count`], 0n);
}

function placeOf({ partition, offset }: { partition: number; offset: bigint }): string {
  return `${partition}/${offset}`;
}

function isDelayed({ dueAt, failedAttempts, halfHandle, record }: Row): boolean {
  return !!dueAt && !failedAttempts && !halfHandle && !!record?.headers.some(({ key }) => key === "mq-deliver-at");
}

/** A page over the partitions that have such records. Its token is the place at which it begins. */
async function peek(
  queue: QueueName,
  partitions: QueuePartition[],
  state: State,
  token: string,
  options: CallOptions,
): Promise<{ rows: Row[]; nextPageToken: string }> {
  const [first = 0n, firstOffset = 0n] = token.split("/").map(BigInt);
  const rows: Row[] = [];
  let callCount = 0;
  for (const { partition } of partitions.filter((it) => it.partition >= first && it[`${state}Count`] > 0n)) {
    for (let offset = partition === Number(first) ? firstOffset : 0n; offset >= 0n; callCount++) {
      if (rows.length >= PAGE_ROWS || callCount >= PEEKS_MAX)
        return { rows, nextPageToken: placeOf({ partition, offset }) };
      const page = await api.queue.peek(
        { ...queue, partition, fromOffset: offset, state: STATES[state].value, maxRecords: PAGE_ROWS - rows.length },
        options,
      );
      rows.push(...page.records.map((record) => ({ ...record, partition })));
      offset = page.nextOffset;
    }
  }
  return { rows, nextPageToken: "" };
}

function redrive(queue: QueueName, row?: Row): void {
  propose({
    title: row ? `Redrive ${placeOf(row)}` : "Redrive all dead letters",
    action: "Redrive",
    lacksDryRun: true,
    text: "A redriven record is requeued, and its attempt count is reset.",
    command: () =>
      mqctl("queue redrive", queue.topic, queue.group, flag("-p", row?.partition), flag("--offset", row?.offset)),
    run: () => api.queue.redrive({ ...queue, partition: row?.partition, offsets: row && [row.offset] }),
    done: ({ recordCount }) => `Redrove ${counted(recordCount, "record")}.`,
  });
}

function release(queue: QueueName, row?: Row): void {
  propose({
    title: row ? `Release the lock of ${placeOf(row)}` : "Release all locks",
    action: "Release",
    text:
      "A released record is redelivered without counting an attempt. " +
      "Its worker is not interrupted, so it may be processed twice.",
    confirmName: row ? undefined : queue.topic,
    lacksDryRun: true,
    command: () =>
      mqctl("queue release", queue.topic, queue.group, flag("-p", row?.partition), flag("--offset", row?.offset)),
    run: () => api.queue.releaseLocks({ ...queue, partition: row?.partition, offsets: row && [row.offset] }),
    done: ({ recordCount }) => `Released ${counted(recordCount, "lock")}.`,
  });
}

function drop(queue: QueueName, row: Row): void {
  propose({
    title: `Drop ${placeOf(row)}`,
    action: "Drop",
    text: "This queue will no longer deliver the record.",
    confirmName: queue.topic,
    lacksDryRun: true,
    command: () =>
      mqctl("queue cancel", queue.topic, queue.group, flag("-p", row.partition), flag("--offset", row.offset)),
    run: () => api.queue.cancel({ ...queue, partition: row.partition, offsets: [row.offset] }),
    done: ({ recordCount }) => `Dropped ${counted(recordCount, "record")}.`,
  });
}

function purge(queue: QueueName, dead: boolean): void {
  propose({
    title: dead ? "Purge all dead letters" : "Purge all ready and parked records",
    action: "Purge",
    text: "This queue will no longer deliver them.",
    confirmName: queue.topic,
    lacksDryRun: true,
    command: () => mqctl("queue purge", queue.topic, queue.group, flag("--dead", dead)),
    run: () => api.queue.purge({ ...queue, dead }),
    done: ({ recordCount }) => `Purged ${counted(recordCount, "record")}.`,
  });
}

export function QueueRecords({ queue, partitions }: { queue: QueueName; partitions: QueuePartition[] }): VNode {
  const [firstState] = useState<State>(partitions.some((it) => it.deadCount > 0n) ? "dead" : "ready");
  const [opened, setOpened] = useState<Row>();
  const state = Object.hasOwn(STATES, param("state")) ? (param("state") as State) : firstState;
  const [isDead, hasAny] = [state === "dead", sumOf(partitions, state) !== 0n];
  const isLocked = state === "locked";
  return (
    <Card>
      <div class="bar">
        <ParamButtons
          name="state"
          label="State"
          value={state}
          options={Object.entries(STATES).map(([name, { label }]) => [name, label])}
        />
        <div class="actions">
          {hasAny && !isLocked && <Action label="Purge" onClick={() => purge(queue, isDead)} />}
          {hasAny && isLocked && <Action label="Release all" onClick={() => release(queue)} />}
          {hasAny && isDead && <Action label="Redrive all" isPrimary onClick={() => redrive(queue)} />}
        </div>
      </div>
      <PagedTable<Row>
        key={`${state} ${hasAny}`}
        rowKey={placeOf}
        load={({ pageToken }, options) => peek(queue, partitions, state, pageToken, options)}
        empty={<Empty title={`No ${state} records`}>{STATES[state].meaning}</Empty>}
        columns={[
          {
            title: "Part./offset",
            style: "mono",
            cell: (it) => (
              <button type="button" class="opens" onClick={() => setOpened(it)}>
                {placeOf(it)}
              </button>
            ),
          },
          {
            title: "Value",
            style: "mono fill",
            cell: (it) => it.error?.message ?? <Snippet content={it.record?.value} />,
          },
          ...STATES[state].columns,
          { title: "Failures", style: "number minor", cell: (it) => it.failedAttempts },
          {
            title: "",
            cell: (it) => (
              <>
                {isDead && <Action label="Redrive" subject={placeOf(it)} onClick={() => redrive(queue, it)} />}
                {isLocked && <Action label="Release" subject={placeOf(it)} onClick={() => release(queue, it)} />}
                {isDelayed(it) && (
                  <Action
                    label="Recall"
                    subject={placeOf(it)}
                    onClick={() => recall(queue.topic, it.partition, it.offset)}
                  />
                )}
                {it.halfHandle ? (
                  <Resolutions companion={queue.topic} handle={it.halfHandle} subject={placeOf(it)} />
                ) : (
                  <Action label="Drop" subject={placeOf(it)} onClick={() => drop(queue, it)} />
                )}
              </>
            ),
          },
        ]}
      />
      {opened?.record && (
        <Dialog
          title={`Partition ${opened.partition}, offset ${opened.offset}`}
          isDrawer
          onClose={() => setOpened(undefined)}
        >
          <RecordDetail record={opened.record}>
            {opened.diedAt && (
              <Notice tone="warn">
                {word(DeathCause[opened.deathCause])} {ago(opened.diedAt)}
                {opened.deathReason && `: ${opened.deathReason}`}
              </Notice>
            )}
          </RecordDetail>
        </Dialog>
      )}
    </Card>
  );
}
