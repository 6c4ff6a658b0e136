// The dead letters of a queue: searching, selecting, and the actions on several at once.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { count, counted } from "../format";
import type { QueuePartition } from "../gen/mq/v1/queue_service_pb";
import { isVisible } from "../poll";
import { DeadLetterSearch, isInReason, MATCHES_MAX, type Searching } from "../records/dead_search";
import { type Place, placeOf, type QueueName, type Row, type Shown } from "../records/peek";
import { param, setParams } from "../router";
import { Action } from "../ui/change";
import { onSubmit, ParamInput } from "../ui/controls";
import { Empty, Failed, Loading, Notice } from "../ui/states";
import type { RowSelection } from "../ui/table";
import { chosenFilter, type DeadLetterScope, ReasonCaveat, ReasonChoice, scopeOf, useReasons } from "./dead_reasons";
import { purgeDead } from "./queue_changes";
import { QueueTable } from "./queue_table";
import { redrive, redriveAll } from "./redrive";

const NAMED_PARTITIONS_MAX = 10;

/** The reasons why the matches may not be all. `deadCount` is the current number of dead letters to search. */
function caveatsOf(searching: Searching, deadCount: bigint | undefined): string[] {
  const { status, matches, gaps, scannedCount, removedCount, unreadableCount } = searching;
  const caveats: string[] = [];

  if (gaps[0]) {
    const named = gaps.slice(0, NAMED_PARTITIONS_MAX).map((it) => it.partition);
    const list = `${named.join(", ")}${gaps.length > named.length ? ", …" : ""}`;
    caveats.push(`${counted(gaps.length, "partition")} (${list}) could not be searched completely: ${gaps[0].message}`);
  }
  if (unreadableCount > 0)
    caveats.push(`The content of ${counted(unreadableCount, "dead letter")} could not be read, and was not searched.`);
  if (status === "stopped" && matches.length >= MATCHES_MAX)
    caveats.push(`A search stops at ${count(MATCHES_MAX)} matches. Redrive them and resume, or narrow the search.`);

  const missedCount = Number(deadCount ?? 0n) - (scannedCount - removedCount);
  if (status === "done" && missedCount > 0)
    caveats.push(`The queue has ${counted(missedCount, "dead letter")} that this search did not cover. Search again.`);

  return caveats;
}

/** Warns a user who has searched for a reason that the text was also found elsewhere. */
function mixedMatchesCaveat({ matches }: Searching, text: string): string[] {
  const otherCount = matches.filter((row) => !isInReason(row, text)).length;
  if (otherCount === 0 || otherCount === matches.length) return [];
  return [
    `In ${counted(otherCount, "dead letter")}, the text is only in the key, value or headers. ` +
      "To select by reason alone, use the Reason filter.",
  ];
}

function progressOf({ status, scannedCount, totalCount }: Searching): string {
  const total = totalCount === undefined ? "" : ` of ${count(Math.max(totalCount, scannedCount))}`;
  const state = { running: "Searching", stopped: "Search incomplete", done: "Search complete" }[status];
  return `${state}: scanned ${count(scannedCount)}${total} dead letters`;
}

function Progress({ search, caveats }: { search: DeadLetterSearch; caveats: string[] }): VNode {
  const searching = search.searching.value;
  const { status, matches, scannedCount, totalCount } = searching;
  return (
    <>
      <div class="bar slim">
        <span class="muted">
          {status !== "done" && totalCount ? (
            <progress aria-label="Scanned" max={totalCount} value={scannedCount} />
          ) : null}
          {progressOf(searching)} · {count(matches.length)} matching
        </span>
        {status !== "done" && (
          <div class="actions">
            <button type="button" onClick={() => (status === "running" ? search.stop() : search.start())}>
              {status === "running" ? "Stop" : "Resume"}
            </button>
          </div>
        )}
      </div>
      {caveats.map((caveat) => (
        <Notice key={caveat} tone="warn">
          {caveat}
        </Notice>
      ))}
    </>
  );
}

function NoMatches({ search }: { search: DeadLetterSearch }): VNode {
  const { status, failure, removedCount } = search.searching.value;
  if (failure) return <Failed failure={failure} onRetry={() => search.start()} />;
  if (status === "running") return <Loading />;
  if (status === "stopped") return <Empty title="No matches so far">Press Resume to continue the search.</Empty>;
  if (removedCount > 0) return <Empty title="No matches remain">All matches have been redriven or dropped.</Empty>;
  return (
    <Empty title="No dead letters match">
      The search looks for the exact text, ignoring case, in the key, value, headers and reason.
    </Empty>
  );
}

function redriveMatches(
  queue: QueueName,
  search: DeadLetterSearch,
  caveats: string[],
  onRedriven: (places: Place[]) => void,
): void {
  const searching = search.searching.peek();
  const scope = `Only the dead letters found to contain “${search.text}” are redriven.`;
  redrive(queue, {
    title: `Redrive ${counted(searching.matches.length, "matching dead letter")}`,
    caveat: [scope, `${progressOf(searching)}.`, ...caveats].join(" "),
    places: searching.matches,
    onRedriven,
  });
}

/** The search for the text in the URL, if there is one. It pauses while the tab is hidden. */
function useSearch(queue: QueueName, generation: number): DeadLetterSearch | undefined {
  const text = param("search");
  const search = useMemo(
    () => (text ? new DeadLetterSearch(queue, text, chosenFilter()) : undefined),
    [text, param("reason"), generation],
  );
  useEffect(() => {
    if (isVisible.value && search?.searching.peek().status === "running") search.start();
    return () => search?.close();
  }, [search, isVisible.value]);
  return search;
}

function ScopeActions({
  queue,
  scope,
  isPrimary,
  after,
}: {
  queue: QueueName;
  scope: DeadLetterScope;
  isPrimary: boolean;
  after: () => void;
}): VNode | null {
  if (scope.deadCount === 0n) return null;
  const which = scope.filter ? "all with this reason" : "all";
  return (
    <>
      <Action label={`Redrive ${which}`} isPrimary={isPrimary} onClick={() => redriveAll(queue, scope, after)} />
      <Action label={`Purge ${which}`} onClick={() => purgeDead(queue, scope, after)} />
    </>
  );
}

export function DeadLetters({ queue, partitions }: { queue: QueueName; partitions: QueuePartition[] }): VNode {
  const [generation, setGeneration] = useState(0);
  const restart = (): void => setGeneration((before) => before + 1);
  const search = useSearch(queue, generation);
  const reasons = useReasons(queue);
  const scope = scopeOf(partitions, reasons.data);

  // Each search or filter starts with an empty selection, so that no record is selected that it does not list.
  const selected = useMemo(() => signal(new Map<string, Shown>()), [search, param("reason"), generation]);
  const select = (places: (Place & Partial<Shown>)[], isSelected: boolean): void => {
    const next = new Map(selected.peek());
    for (const { partition, offset, version = "" } of places) {
      if (isSelected) next.set(placeOf({ partition, offset }), { partition, offset, version });
      else next.delete(placeOf({ partition, offset }));
    }
    selected.value = next;
  };
  const selection: RowSelection<Row> = {
    nameOf: placeOf,
    has: (row) => selected.value.get(placeOf(row))?.version === row.version,
    set: select,
  };

  const remove = (places: Place[]): void => {
    search?.remove(places);
    select(places, false);
  };
  const redriveSelected = (): void =>
    redrive(queue, {
      title: `Redrive ${counted(selected.peek().size, "selected dead letter")}`,
      places: [...selected.peek().values()],
      onRedriven: remove,
    });
  const submit = onSubmit((field) => {
    setParams({ search: field("search").trim() });
    restart();
  });

  const searching = search?.searching.value;
  const caveats = searching
    ? [...caveatsOf(searching, scope.deadCount), ...mixedMatchesCaveat(searching, param("search"))]
    : [];
  return (
    <>
      <form class="bar" onSubmit={submit}>
        <ReasonChoice reasons={reasons.data} />
        <ParamInput
          name="search"
          label="Search dead letters"
          class="grows"
          placeholder="Key, value, header or reason"
        />
        <button type="submit">Search</button>
        <div class="actions">
          {selected.value.size > 0 && (
            <Action label={`Redrive ${count(selected.value.size)} selected`} onClick={redriveSelected} />
          )}
          {search && searching && searching.matches.length > 0 && (
            <Action
              label={`Redrive ${count(searching.matches.length)} matching`}
              isPrimary
              onClick={() => redriveMatches(queue, search, caveats, remove)}
            />
          )}
          <ScopeActions queue={queue} scope={scope} isPrimary={!search} after={restart} />
        </div>
      </form>
      <ReasonCaveat polled={reasons} />
      {search && <Progress search={search} caveats={caveats} />}
      <QueueTable
        key={generation}
        queue={queue}
        partitions={partitions}
        state="dead"
        filter={scope.filter}
        found={search && searching && { rows: searching.matches, empty: <NoMatches search={search} /> }}
        selection={selection}
        onRemoved={remove}
      />
    </>
  );
}
