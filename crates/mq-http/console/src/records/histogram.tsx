// How many records were appended when, from the offsets at some times. A click or a drag selects a range.

import { timestampMs } from "@bufbuild/protobuf/wkt";
import type { CallOptions } from "@connectrpc/connect";
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { counted, localTime } from "../format";
import { usePoll } from "../poll";
import { atTime, START } from "../position";
import { setParams } from "../router";
import { listOffsets, partitionsOf, type Selection } from "./reader";

const BARS_MAX = 80;
/** Offsets that one histogram looks up, over all partitions. */
const LOOKUPS_MAX = 2_000;
const SPAN_MS_MIN = 60_000;
const INTERVAL_MS = 10_000;

interface Bar {
  from: number;
  to: number;
  count: number;
}

async function loadBars(selection: Selection, options: CallOptions): Promise<Bar[]> {
  const numbers = partitionsOf(selection);
  const [oldest = []] = await listOffsets(selection.topic, numbers, [START], options);
  const starts = oldest.flatMap(({ timestamp }) => (timestamp ? [timestampMs(timestamp)] : []));
  if (starts.length === 0) return [];
  const [from, to] = selection.range ?? [Math.min(Date.now() - SPAN_MS_MIN, ...starts), Date.now()];
  const barCount = Math.min(BARS_MAX, Math.floor(LOOKUPS_MAX / numbers.length), to - from);
  const times = Array.from({ length: barCount + 1 }, (_, index) => Math.round(from + ((to - from) * index) / barCount));
  const sums = (await listOffsets(selection.topic, numbers, times.map(atTime), options)).map((all) =>
    all.reduce((sum, it) => sum + it.offset, 0n),
  );
  return times.slice(1).map((to, index) => ({
    from: times[index] ?? to,
    to,
    count: Math.max(0, Number((sums[index + 1] ?? 0n) - (sums[index] ?? 0n))),
  }));
}

export function Histogram({ selection }: { selection: Selection }): VNode | null {
  const { data, failure } = usePoll(
    (options) => loadBars(selection, options),
    [selection.partition, selection.range],
    INTERVAL_MS,
  );
  const [[pressed, pointed], setPointer] = useState<[number?, number?]>([]);
  if (failure || data?.length === 0) return null; // the table below says why
  const bars = data ?? [];
  const indexOf = ({ clientX, currentTarget }: { clientX: number; currentTarget: Element }): number => {
    const { left, width } = currentTarget.getBoundingClientRect();
    return Math.max(0, Math.min(bars.length - 1, Math.floor(((clientX - left) / width) * bars.length)));
  };
  const marked =
    pointed === undefined
      ? []
      : bars.slice(Math.min(pressed ?? pointed, pointed), Math.max(pressed ?? pointed, pointed) + 1);
  const shown = marked.length > 0 ? marked : bars;
  const [since, until] = [shown[0]?.from, shown.at(-1)?.to];
  const highest = Math.max(1, ...bars.map((bar) => bar.count));
  return (
    <div class="histogram">
      <div
        role="img"
        aria-label="Records by append time"
        onPointerDown={(event) => {
          event.currentTarget.setPointerCapture(event.pointerId);
          setPointer([indexOf(event), indexOf(event)]);
        }}
        onPointerMove={(event) => setPointer([pressed, indexOf(event)])}
        onPointerLeave={() => setPointer([])}
        onPointerUp={() => {
          if (pressed !== undefined) setParams({ since, until, at: "", live: "" });
          setPointer([]);
        }}
      >
        {bars.map((bar) => (
          <i
            key={bar.from}
            class={marked.includes(bar) ? "marked" : undefined}
            style={{ height: `${bar.count && 6 + (94 * bar.count) / highest}%` }}
          />
        ))}
      </div>
      {since !== undefined && until !== undefined && (
        <p class="muted">
          <span>{localTime(since).slice(0, 19)}</span>
          <span class="minor">
            {counted(
              shown.reduce((sum, bar) => sum + bar.count, 0),
              "record",
            )}{" "}
            · drag to select a time range
          </span>
          <span>{localTime(until).slice(0, 19)}</span>
        </p>
      )}
    </div>
  );
}
