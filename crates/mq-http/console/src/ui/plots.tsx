// Plots of the brokers' history. A missing sample is a gap.

import { timestampMs } from "@bufbuild/protobuf/wkt";
import type { VNode } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import { api } from "../api";
import { byteRate, bytes, compact, duration, localTime, rate } from "../format";
import { Metric } from "../gen/mq/v1/stats_service_pb";
import { usePoll } from "../poll";
import { numberParam } from "../router";
import { axisLabels, axisTicks, BYTE_UNITS, COUNT_UNITS, perSecond, SECOND_UNITS, type Units } from "./axis";
import { ParamButtons } from "./controls";
import { Loaded, Unanswered } from "./states";
import { theme } from "./theme";

const HEIGHT = 132;
const SAMPLE_MS = 5_000;
/** A young cluster's plots begin at its first sample, but have at least so many steps. */
const STEPS_MIN = 12;

interface Kind {
  /** For the legend. */
  format: (value: number) => string;
  /** For the axis. */
  units: Units;
  /** The metrics, each with its label. */
  lines: [Metric, string][];
}

const seconds = (value: number): string => duration(value * 1000);
const KINDS = {
  Throughput: {
    format: byteRate,
    units: perSecond(BYTE_UNITS),
    lines: [
      [Metric.BYTES_IN, "in"],
      [Metric.BYTES_OUT, "out"],
    ],
  },
  "Records written": {
    format: (value) => `${compact(value)}/s`,
    units: perSecond(COUNT_UNITS),
    lines: [[Metric.RECORDS_IN, ""]],
  },
  "Commit latency": { format: seconds, units: SECOND_UNITS, lines: [[Metric.COMMIT_SECONDS, "p99"]] },
  "Free disk space": { format: bytes, units: BYTE_UNITS, lines: [[Metric.DISK_FREE_BYTES, "minimum"]] },
  Lag: { format: seconds, units: SECOND_UNITS, lines: [[Metric.LAG_SECONDS, "maximum"]] },
  "Records behind": { format: compact, units: COUNT_UNITS, lines: [[Metric.LAG_RECORDS, ""]] },
  "Queue rates": {
    format: (value) => `${rate(value)}/s`,
    units: perSecond(COUNT_UNITS),
    lines: [
      [Metric.RECORDS_IN, "published"],
      [Metric.RECORDS_DELIVERED, "delivered"],
      [Metric.RECORDS_ACCEPTED, "acknowledged"],
    ],
  },
  "Queued records": {
    format: compact,
    units: COUNT_UNITS,
    lines: [
      [Metric.READY_RECORDS, "ready"],
      [Metric.DEAD_RECORDS, "dead"],
    ],
  },
} satisfies Record<string, Kind>;

type Title = keyof typeof KINDS;

export function SpanChoice(): VNode {
  return (
    <ParamButtons
      name="span"
      label="Time range of the charts"
      options={[
        ["", "15 min"],
        ["3600", "1 h"],
        ["86400", "24 h"],
      ]}
    />
  );
}

export function Plots({ titles, topic, group }: { titles: Title[]; topic?: string; group?: string }): VNode {
  const metrics = titles.flatMap((title) => KINDS[title].lines.map(([metric]): Metric => metric));
  const request = {
    // What is published to a queue is what is written to its topic.
    series: metrics.map((metric) => ({ metric, topic, group: metric === Metric.RECORDS_IN ? undefined : group })),
    spanSeconds: numberParam("span") ?? 900,
  };
  const polled = usePoll((options) => api.stats.readHistory(request, options), [request], SAMPLE_MS);
  return (
    <Loaded polled={polled}>
      {({ series, firstTime, stepSeconds, unanswered }) => {
        const steps = series[0]?.values ?? [];
        if (steps.length === 0 || !firstTime) return null; // the rules hide the subject
        const sampled = steps.findIndex((_, step) => series.some(({ values }) => !Number.isNaN(values[step])));
        const first = Math.max(0, Math.min(sampled, steps.length - STEPS_MIN));
        const times = steps.map((_, step) => timestampMs(firstTime) / 1000 + step * stepSeconds).slice(first);
        const line = (metric: Metric): (number | null)[] =>
          series[metrics.indexOf(metric)]?.values.slice(first).map((value) => (Number.isNaN(value) ? null : value)) ??
          [];
        return (
          <>
            <Unanswered brokers={unanswered} />
            <div class="plots">
              {titles.map((title) => (
                <Plot
                  key={title}
                  title={title}
                  times={times}
                  lines={KINDS[title].lines.map(([metric]) => line(metric))}
                />
              ))}
            </div>
          </>
        );
      }}
    </Loaded>
  );
}

function plotOptions(
  element: HTMLElement,
  { units, lines }: Kind,
  onCursor: (step: number | null) => void,
): uPlot.Options {
  const style = getComputedStyle(element);
  const colour = (name: string): string => style.getPropertyValue(`--${name}`);
  const axis = { stroke: colour("muted"), font: `11px ${style.fontFamily}`, ticks: { show: false } };
  return {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [10, 28, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, sync: { key: "all" } },
    hooks: { setCursor: [(plot) => onCursor(plot.cursor.idx ?? null)] },
    scales: { y: { range: (_, _least, most) => [0, most > 0 ? most * 1.15 : 1] } },
    axes: [
      {
        ...axis,
        size: 24,
        space: 70,
        grid: { show: false },
        values: (_, ticks, _axis, _space, step) =>
          ticks.map((at) => localTime(at * 1000).slice(11, step < 60 ? 19 : 16)),
      },
      {
        ...axis,
        size: 62,
        grid: { stroke: colour("line"), width: 1 },
        splits: (_, _axis, _least, top) => axisTicks(units, top),
        values: ({ scales }, ticks) => axisLabels(units, scales.y?.max ?? 0, ticks),
      },
    ],
    series: [
      {},
      ...lines.map(
        (_, index): uPlot.Series => ({
          stroke: colour(`series-${index}`),
          fill: `${colour(`series-${index}`)}18`,
          width: 1.5,
          // A sample between two gaps has no line.
          points: {
            show: false,
            size: 4,
            filter: ({ data }, line) =>
              Array.from(data[line] ?? []).flatMap((value, at, all) =>
                value !== null && (all[at - 1] ?? all[at + 1] ?? null) === null ? [at] : [],
              ),
          },
        }),
      ),
    ],
  };
}

function Plot({ title, times, lines }: { title: Title; times: number[]; lines: (number | null)[][] }): VNode {
  const kind: Kind = KINDS[title];
  const element = useRef<HTMLDivElement>(null);
  const [plot, setPlot] = useState<uPlot>();
  const [cursor, setCursor] = useState<number | null>(null);
  useLayoutEffect(() => {
    const target = element.current;
    if (!target) return;
    const plot = new uPlot(plotOptions(target, kind, setCursor), [times, ...lines], target);
    const observer = new ResizeObserver(() => plot.setSize({ width: target.clientWidth, height: HEIGHT }));
    observer.observe(target);
    setPlot(plot);
    return () => {
      observer.disconnect();
      plot.destroy();
    };
  }, [kind, theme.value]);
  useLayoutEffect(() => plot?.setData([times, ...lines]), [plot, times, lines]);
  return (
    <figure class="card plot">
      <figcaption>
        <h2>{title}</h2>
        {kind.lines.map(([, label], index) => {
          const value = lines[index]?.at(cursor ?? -1) ?? null;
          return (
            <span key={label} class={`legend series-${index}`}>
              {label} <b>{value === null ? "–" : kind.format(value)}</b>
            </span>
          );
        })}
      </figcaption>
      <div ref={element} />
      {lines.flat().every((value) => value === null) && <p class="muted">No samples in this period</p>}
    </figure>
  );
}
