// The records of a topic: tail, jump, search, columns, export and produce.

import type { VNode } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { failureOf } from "../api";
import { bytes, counted, localTime, offset, time } from "../format";
import type { Topic } from "../gen/mq/v1/admin_service_pb";
import type { SearchMatch } from "../gen/mq/v1/search_service_pb";
import { isVisible, usePoll } from "../poll";
import { absolutePosition } from "../position";
import { numberParam, param, setParams } from "../router";
import { Action, tell } from "../ui/change";
import { onSubmit, ParamInput, ParamSelect } from "../ui/controls";
import { Icon } from "../ui/icon";
import { Badge, Card, Dialog } from "../ui/layout";
import { Loaded, Notice } from "../ui/states";
import { type Column, Table } from "../ui/table";
import { asText, jsonLine, save } from "./bytes";
import { type FieldActions, RecordDetail, Snippet } from "./detail";
import { Histogram } from "./histogram";
import { jsonField } from "./json";
import { HeldBack, Nothing, useHeldBack } from "./missing";
import { produce } from "./produce";
import { fetchRecord, Reader, type Reading, type Selection } from "./reader";

/** A page reads from each partition, so a topic with more is shown one partition at a time. */
const MERGED_PARTITIONS_MAX = 200;

function selectionOf(topic: Topic): Selection {
  const isLive = param("live") !== "";
  const at = isLive ? "" : param("at");
  const [since = 0, until = 0] = [numberParam("since"), numberParam("until")];
  return {
    topic,
    at,
    page: isLive ? "" : param("page"),
    isLive,
    filter: param("filter"),
    byRecordTimestamp: at !== "" && param("clock") === "record",
    partition: numberParam("partition") ?? (topic.partitionCount > MERGED_PARTITIONS_MAX ? 0 : undefined),
    range: since < until && !at && !isLive ? [since, until] : undefined,
  };
}

function pinned(): string[] {
  return param("columns").split(",").filter(Boolean);
}

const FIELD_ACTIONS: FieldActions = {
  pin: (path) => setParams({ columns: [...new Set([...pinned(), path])].join(), record: "" }),
  filter: (filter) => setParams({ filter, record: "" }),
};

function placeOf({ partition, record }: SearchMatch): string {
  return `${partition}/${offset(record?.offset)}`;
}

function columns(): Column<SearchMatch>[] {
  const field = (path: string): Column<SearchMatch> => ({
    title: path,
    style: "mono",
    cell: ({ record, cut }) => (record?.value && jsonField(asText(record.value, cut) ?? "", path)) ?? (cut ? "…" : "–"),
  });
  return [
    {
      title: "Part./offset",
      style: "mono",
      cell: (it) => (
        <button type="button" class="opens" onClick={() => setParams({ record: placeOf(it) })}>
          {placeOf(it)}
        </button>
      ),
    },
    { title: "Timestamp", style: "mono minor muted", cell: (it) => time(it.record?.timestamp) },
    { title: "Key", style: "mono minor", cell: (it) => <Snippet content={it.record?.key} /> },
    ...pinned().map(field),
    { title: "Value", style: "mono fill", cell: (it) => <Snippet content={it.record?.value} /> },
    { title: "Size", style: "number minor muted", cell: (it) => bytes(it.valueSizeBytes) },
  ];
}

/** Saves the records whole and the oldest first, so that `mqctl produce -f json` appends them in their order. */
async function download(topic: Topic, { matches, isBackward }: Reading): Promise<void> {
  const lines: string[] = [];
  for (const { partition, record, cut } of isBackward ? matches.toReversed() : matches) {
    if (record)
      lines.push(jsonLine(topic.name, partition, cut ? await fetchRecord(topic, partition, record.offset) : record));
  }
  save(`${topic.name}.jsonl`, new Blob(lines, { type: "application/x-ndjson" }));
}

export function Records({ topic }: { topic: Topic }): VNode {
  const selection = selectionOf(topic);
  const [generation, setGeneration] = useState(0);
  const reload = (): void => {
    setParams({ page: "" });
    setGeneration((before) => before + 1);
  };
  const previous = useRef<Reader>(undefined);
  const reader = useMemo(
    () => new Reader(selection, previous.current),
    [JSON.stringify({ ...selection, topic: topic.topicId.join() }), generation],
  );
  previous.current = reader;
  useEffect(() => {
    if (isVisible.value && reader.reading.peek().status === "running") reader.start();
    return () => reader.close();
  }, [reader, isVisible.value]);
  const [, partition, opened] = param("record").match(/^(\d+)\/(\d+)$/) ?? [];
  return (
    <Card>
      <Toolbar selection={selection} reload={reload} />
      {param("partition").trim() && numberParam("partition") === undefined ? (
        <Notice tone="bad">“{param("partition")}” is not a partition number.</Notice>
      ) : (
        <>
          <Histogram selection={selection} />
          <Matches reader={reader} selection={selection} />
        </>
      )}
      {opened && (
        <Drawer
          key={param("record")}
          topic={topic}
          partition={Number(partition)}
          offset={BigInt(opened)}
          reload={reload}
        />
      )}
    </Card>
  );
}

function Toolbar({ selection: { topic, isLive, at }, reload }: { selection: Selection; reload: () => void }): VNode {
  const search = onSubmit(async (field) => {
    // The URL gets a time with its zone, so that it shows the same records to everyone. The reader reports an error.
    const typed = field("at").trim();
    const at = typed && (await absolutePosition(typed).catch(() => typed));
    setParams({ filter: field("filter").trim(), at, ...(at && { live: "", since: "", until: "" }) });
    reload();
  });
  return (
    <form class="bar" onSubmit={search}>
      <ParamInput
        name="filter"
        label="Filter"
        class="grows mono"
        placeholder="text, key=…, header.type=paid, value.total>100"
      />
      <ParamInput name="at" label="Jump to" placeholder="Jump to start, offset or time" />
      {/[-:]/.test(at) && (
        <ParamSelect
          name="clock"
          label="Timestamp type"
          options={[
            ["", "Append time"],
            ["record", "Record timestamp"],
          ]}
        />
      )}
      {topic.partitionCount > MERGED_PARTITIONS_MAX ? (
        <ParamInput
          name="partition"
          label="Partition"
          placeholder={`Partition 0 (up to ${topic.partitionCount - 1})`}
          isInstant
        />
      ) : (
        <ParamSelect
          name="partition"
          label="Partition"
          options={[
            ["", "All partitions"],
            ...Array.from({ length: topic.partitionCount }, (_, number): [string, string] => [
              `${number}`,
              `Partition ${number}`,
            ]),
          ]}
        />
      )}
      <button type="submit">Search</button>
      <button
        type="button"
        class="live"
        aria-pressed={isLive}
        onClick={() => setParams({ live: isLive ? "" : 1, at: "", since: "", until: "" })}
      >
        Live
      </button>
      <Action label="Produce" isPrimary onClick={() => produce(topic, reload)} />
    </form>
  );
}

function Chip({ text, onRemove }: { text: string; onRemove: () => void }): VNode {
  return (
    <button type="button" class="chip" aria-label={`Remove ${text}`} onClick={onRemove}>
      {text}
      <Icon name="Close" />
    </button>
  );
}

function Progress({ reading, selection }: { reading: Reading; selection: Selection }): VNode {
  const { isLive, filter, at, topic, partition } = selection;
  const scope = partition !== undefined && topic.partitionCount > 1 && ` in partition ${partition}`;
  const { first, last, matches, status, scannedRecords, scannedBytes } = reading;
  const skipped = last !== undefined && last.skippedOffsets > 0n && counted(last.skippedOffsets, "record");
  if (isLive)
    return (
      <span class="muted">
        {status === "running" ? "Following new records" : "Paused"}
        {scope} {skipped && <Badge tone="warn">skipped {skipped} to keep up</Badge>}
      </span>
    );
  const total = Number(first?.remainingOffsets ?? 0);
  return (
    <span class="muted">
      {status !== "done" && total > 0 && (
        <progress aria-label="Scanned" max={total} value={total - Number(last?.remainingOffsets)} />
      )}
      {counted(matches.length, "record")}
      {scope}, {at ? "oldest" : "newest"} first
      {filter && ` · scanned ${counted(scannedRecords, "record")} (${bytes(scannedBytes)})`}
      {skipped && ` · ${skipped} deleted during the search`}
    </span>
  );
}

function Matches({ reader, selection }: { reader: Reader; selection: Selection }): VNode {
  const reading = reader.reading.value;
  const { matches, isBackward, status, failure, last } = reading;
  const { topic, at, range, isLive } = selection;
  const heldBack = useHeldBack(reader, selection);
  const turn = (backward: boolean): void => {
    const page = reader.turn(backward);
    // An empty page leads to itself, and reading it again finds what has arrived since.
    if (page === selection.page) reader.restart();
    else setParams({ page });
  };
  return (
    <>
      <div class="bar slim">
        <Progress reading={reading} selection={selection} />
        {range && (
          <Chip
            text={range.map((ms) => localTime(ms).slice(5, 19)).join(" to ")}
            onRemove={() => setParams({ since: "", until: "" })}
          />
        )}
        {pinned().map((path) => (
          <Chip
            key={path}
            text={`column ${path}`}
            onRemove={() =>
              setParams({
                columns: pinned()
                  .filter((it) => it !== path)
                  .join(),
              })
            }
          />
        ))}
        <div class="actions">
          {status === "running" && (
            <button type="button" onClick={() => reader.stop()}>
              {isLive ? "Pause" : "Stop"}
            </button>
          )}
          {status === "stopped" && (
            <button type="button" onClick={() => reader.start()}>
              Resume
            </button>
          )}
          <button
            type="button"
            disabled={matches.length === 0}
            onClick={() =>
              download(topic, reading).catch((error) => tell(`Nothing was exported: ${failureOf(error).message}`))
            }
          >
            Export page
          </button>
          {!isLive && (
            <>
              <button type="button" disabled={!last} onClick={() => turn(false)}>
                Newer
              </button>
              <button
                type="button"
                disabled={!last || (isBackward && last.remainingOffsets === 0n)}
                onClick={() => turn(true)}
              >
                Older
              </button>
            </>
          )}
        </div>
      </div>
      {failure && matches.length > 0 && (
        <Notice tone="warn">
          {failure.message} {status === "running" && "Retrying."}
        </Notice>
      )}
      <HeldBack findings={heldBack} />
      <Table
        columns={columns()}
        rows={isBackward === !at ? matches : matches.toReversed()}
        rowKey={placeOf}
        empty={<Nothing reader={reader} selection={selection} isHeldBack={heldBack.length > 0} />}
      />
    </>
  );
}

function Drawer({
  topic,
  partition,
  offset,
  reload,
}: {
  topic: Topic;
  partition: number;
  offset: bigint;
  reload: () => void;
}): VNode {
  const polled = usePoll(() => fetchRecord(topic, partition, offset), [], 3_600_000);
  const close = (): void => setParams({ record: "" });
  return (
    <Dialog title={`Partition ${partition}, offset ${offset}`} isDrawer onClose={close}>
      <Loaded polled={polled}>
        {(record) => (
          <RecordDetail record={record} actions={FIELD_ACTIONS}>
            <div class="actions">
              <Action
                label="Produce a copy"
                onClick={() => {
                  close();
                  produce(topic, reload, record);
                }}
              />
            </div>
          </RecordDetail>
        )}
      </Loaded>
    </Dialog>
  );
}
