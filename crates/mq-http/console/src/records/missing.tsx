// Why a page lacks records. A topic is called empty only after all of it has been read.

import type { CallOptions } from "@connectrpc/connect";
import type { VNode } from "preact";
import { mqctl } from "../command";
import { count } from "../format";
import type { Topic } from "../gen/mq/v1/admin_service_pb";
import type { HealthFinding } from "../gen/mq/v1/cluster_service_pb";
import { usePoll } from "../poll";
import { END, START } from "../position";
import { href, setParams } from "../router";
import { Empty, Failed, Loading, Notice } from "../ui/states";
import { explainHeldBack, listOffsets, type Reader, type Selection } from "./reader";

const SUGGESTED_PARTITIONS_MAX = 8;
/** The partitions whose offsets one call looks up. */
const LOOKUP_PARTITIONS_MAX = 1_000;
const LOOKUP_INTERVAL_MS = 60_000;

/** The open transactions that hide records. A page keeps those from when it was read; a tail follows them. */
export function useHeldBack(reader: Reader, selection: Selection): HealthFinding[] {
  const { isLive, partition } = selection;
  const { heldBack, matches } = reader.reading.value;
  // A busy transactional producer always has an open transaction, which is no news while its records arrive.
  const isWaiting = isLive && matches.length === 0;
  const polled = usePoll(
    async (options) => (isWaiting ? explainHeldBack(selection, options) : []),
    [isWaiting, partition],
  );
  return heldBack ?? (polled.isStale ? undefined : polled.data) ?? [];
}

export function HeldBack({ findings }: { findings: HealthFinding[] }): VNode | null {
  if (findings.length === 0) return null;
  return (
    <Notice tone="warn">
      The records behind an <a href={href(["transactions"])}>open transaction</a> are not shown until it ends.
    </Notice>
  );
}

/** The first few partitions whose logs are not empty. */
async function filledPartitions(topic: Topic, options: CallOptions): Promise<number[]> {
  const all = Array.from({ length: topic.partitionCount }, (_, number) => number);
  const filled: number[] = [];
  while (all.length > 0 && filled.length < SUGGESTED_PARTITIONS_MAX) {
    const numbers = all.splice(0, LOOKUP_PARTITIONS_MAX);
    const [starts = [], ends = []] = await listOffsets(topic, numbers, [START, END], options);
    filled.push(...numbers.filter((_, index) => starts[index]?.offset !== ends[index]?.offset));
  }
  return filled.slice(0, SUGGESTED_PARTITIONS_MAX);
}

function OtherPartitions({ topic, partition }: { topic: Topic; partition: number }): VNode {
  const { data = [] } = usePoll((options) => filledPartitions(topic, options), [], LOOKUP_INTERVAL_MS);
  const others = data.filter((number) => number !== partition);
  return (
    <div class="bar slim">
      <span class="muted">
        Only partition {partition} of {count(topic.partitionCount)} was read.{" "}
        {others.length > 0 && "Other partitions with records include:"}
      </span>
      {others.map((number) => (
        <button key={number} type="button" onClick={() => setParams({ partition: number })}>
          Partition {number}
        </button>
      ))}
    </div>
  );
}

interface NothingProps {
  reader: Reader;
  selection: Selection;
  isHeldBack: boolean;
}

function Reason({ reader, selection, isHeldBack, scope }: NothingProps & { scope: string }): VNode {
  const { topic, filter, isLive, range, at, page } = selection;
  const { status, isBackward, last } = reader.reading.value;
  const records = isHeldBack ? "committed records" : "records";
  if (isLive)
    return <Empty title={`Waiting for ${records}${scope}`}>New records appear here as they are written.</Empty>;
  if (status === "stopped") return <Empty title="No matches so far">Press Resume to continue the search.</Empty>;
  if (page)
    return (
      <Empty title={`No ${isBackward ? "older" : "newer"} ${filter ? "matches" : records}${scope}`}>
        Press {isBackward ? "Newer" : "Older"} to go back.
      </Empty>
    );
  if (filter)
    return (
      <Empty title={`No ${records}${scope} match${range || at ? " in this range" : ""}`}>
        All terms must match, including case. <code>value~(?i)text</code> ignores case.
      </Empty>
    );
  if (range || at || last?.remaining.some((range) => range.fromOffset > 0n || range.toOffset))
    return <Empty title={`No ${records} in this range${scope}`}>Press Older or Newer, or turn on Live.</Empty>;
  if (isHeldBack || scope) return <Empty title={`No ${records}${scope}`} />;
  return (
    <Empty title="No records yet" command={mqctl("produce", topic.name, "hello")}>
      Press Produce, or produce a record from a terminal.
    </Empty>
  );
}

/** Takes the place of a table without rows. */
export function Nothing(props: NothingProps): VNode {
  const { reader, selection } = props;
  const { topic, partition, isLive } = selection;
  const { status, failure } = reader.reading.value;
  if (failure) return <Failed failure={failure} onRetry={() => reader.start()} />;
  if (status === "running" && !isLive) return <Loading />;
  if (partition === undefined || topic.partitionCount === 1) return <Reason {...props} scope="" />;
  return (
    <>
      <Reason {...props} scope={` in partition ${partition}`} />
      <OtherPartitions topic={topic} partition={partition} />
    </>
  );
}
