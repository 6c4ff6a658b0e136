// Shows whether a queue's workers keep up: its publish, delivery and acknowledgement rates, and its oldest record's age.
//
// A broker derives the delivery and acknowledgement rates from the sum of the counters of the partitions that it leads.
// When it stops leading one of several, the sum falls, and the broker reports all that remains as the growth of one
// sample. To hide that spike, a rate is shown only if the leaders have been stable for longer than such a sample is
// reported, or if the counters of the individual partitions confirm it.

import type { CallOptions } from "@connectrpc/connect";
import type { VNode } from "preact";
import { useRef } from "preact/hooks";
import { api } from "../api";
import { count } from "../format";
import type { QueueTraffic } from "../gen/mq/v1/stats_service_pb";
import { usePoll } from "../poll";
import type { QueueName } from "../records/peek";
import { Tiles } from "../ui/layout";
import { Notice } from "../ui/states";
import { Lag } from "./groups";

/** A leader change affects the next sample, which is taken within 5 s and then reported for 5 s. */
const SETTLING_MS = 11_000;
/** The brokers and this page measure over different intervals, so a rate is confirmed up to this multiple. */
const TOLERANCE_FACTOR = 2;
const LISTED_QUEUES_MAX = 1_000;

interface Observation {
  atMs: number;
  /** The leader and epoch of each partition. */
  leaders: string;
  /** By partition, since its leader was elected. */
  deliveredCounts: bigint[];
  traffic?: QueueTraffic;
}

async function observe({ topic, group }: QueueName, options: CallOptions): Promise<Observation> {
  // The leaders are read last, so that they reflect every change that may have affected the rates.
  const [{ queues }, { partitions }] = await Promise.all([
    api.stats.listQueueTraffic(
      { topic, page: { nameContains: `${topic}/${group}`, pageSize: LISTED_QUEUES_MAX } },
      options,
    ),
    api.queue.describeQueue({ topic, group }, options),
  ]);
  const { topics } = await api.cluster.describeCluster({ topics: [topic], omitReplicas: true }, options);

  return {
    atMs: performance.now(),
    leaders: topics[0]?.partitions.map((it) => `${it.leaderId}/${it.leaderEpoch}`).join() ?? "",
    deliveredCounts: partitions.map((it) => it.deliveredCount),
    traffic: queues.find((it) => it.stats?.group === group),
  };
}

function hasRestarted(before: Observation, now: Observation): boolean {
  const hasFallen = now.deliveredCounts.some((value, index) => value < (before.deliveredCounts[index] ?? 0n));
  return hasFallen || before.leaders !== now.leaders;
}

/** The highest rate that is credible. No counter has restarted between the two observations. */
function credibleRate(first: Observation, now: Observation): number {
  const elapsedMs = now.atMs - first.atMs;
  if (elapsedMs >= SETTLING_MS || now.deliveredCounts.length === 1) return Number.POSITIVE_INFINITY;
  if (elapsedMs === 0) return 0;

  const total = ({ deliveredCounts }: Observation): bigint => deliveredCounts.reduce((sum, it) => sum + it, 0n);
  return Math.ceil((TOLERANCE_FACTOR * Number(total(now) - total(first)) * 1000) / elapsedMs);
}

function Rate({ value, max = Number.POSITIVE_INFINITY }: { value: bigint | undefined; max?: number }): VNode {
  if (value === undefined) return <>unknown</>;
  return value > max ? <span class="muted">measuring…</span> : <>{count(value)}/s</>;
}

export function QueueRates({ queue }: { queue: QueueName }): VNode {
  const stable = useRef<{ first: Observation; last: Observation } | undefined>(undefined);
  const { data, failure } = usePoll(async (options) => {
    const last = await observe(queue, options);
    const first = stable.current && !hasRestarted(stable.current.last, last) ? stable.current.first : last;
    stable.current = { first, last };
    return { traffic: last.traffic, rateMax: credibleRate(first, last) };
  }, []);

  const traffic = failure ? undefined : data?.traffic;
  const isLoaded = (data ?? failure) !== undefined || undefined;
  const ageMs = traffic?.stats?.oldestAgeMs;
  return (
    <>
      {failure && <Notice tone="warn">The rates could not be loaded: {failure.message}</Notice>}
      <Tiles
        tiles={{
          Published: isLoaded && <Rate value={traffic?.recordsInPerSecond} />,
          Delivered: isLoaded && <Rate value={traffic?.deliveredPerSecond} max={data?.rateMax} />,
          Acknowledged: isLoaded && <Rate value={traffic?.acceptedPerSecond} max={data?.rateMax} />,
          "Oldest record": isLoaded && (ageMs === 0n ? "none" : <Lag ms={ageMs} />),
        }}
      />
    </>
  );
}
