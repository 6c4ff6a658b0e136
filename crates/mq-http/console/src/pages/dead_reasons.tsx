// Filters the dead letters of a queue by their cause and reason, and shows how many each reason has.

import { create } from "@bufbuild/protobuf";
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import type { VNode } from "preact";
import { api } from "../api";
import { count, counted, word } from "../format";
import {
  type CountDeadLettersResponse,
  DeathCause,
  type DeathFilter,
  DeathFilterSchema,
  type QueuePartition,
} from "../gen/mq/v1/queue_service_pb";
import { type Polled, usePoll } from "../poll";
import { countedAt, type QueueName, sumOf } from "../records/peek";
import { param } from "../router";
import { ParamSelect } from "../ui/controls";
import { Notice } from "../ui/states";

/** The broker refuses this cause, so a mistyped URL does not select all dead letters. */
const UNKNOWN_CAUSE = -1;

type Reason = Pick<DeathFilter, "cause" | "reason">;

export interface Reasons extends CountDeadLettersResponse {
  asOf?: Timestamp;
}

/** The dead letters that an action on all of them applies to. */
export interface DeadLetterScope {
  filter?: DeathFilter;
  /** Undefined if it is not known. */
  deadCount?: bigint;
  asOf?: Timestamp;
}

/** The value of the URL parameter `reason`, such as "rejected:timeout". */
function paramOf({ cause, reason }: Reason): string {
  return `${word(DeathCause[cause])}:${reason}`;
}

export function labelOf({ cause, reason }: Reason): string {
  return `${word(DeathCause[cause])}${reason ? `: ${reason}` : ""}`;
}

/** The filter in the URL, if there is one. */
export function chosenFilter(): DeathFilter | undefined {
  if (!param("reason")) return undefined;
  const [name, ...reason] = param("reason").split(":");
  const causes = Object.values(DeathCause).filter((it) => typeof it === "number");
  const cause: number = causes.find((it) => word(DeathCause[it]) === name) ?? UNKNOWN_CAUSE;
  return create(DeathFilterSchema, { cause, reason: reason.join(":") });
}

export function useReasons(queue: QueueName): Polled<Reasons> {
  return usePoll(async (options) => {
    // The time is taken first, so that an action with it applies to no dead letter that was not counted.
    const { partitions } = await api.queue.describeQueue(queue, options);
    return { ...(await api.queue.countDeadLetters(queue, options)), asOf: countedAt(partitions) };
  }, []);
}

/** How many dead letters have the reason. Undefined if the counts may lack some of them. */
function countOf(reasons: Reasons | undefined, filter: Reason): bigint | undefined {
  if (!reasons || reasons.incompletePartitions.length > 0) return undefined;
  const listed = reasons.counts.find((it) => paramOf(it) === paramOf(filter));
  return listed?.count ?? (reasons.otherCount > 0n ? undefined : 0n);
}

export function scopeOf(partitions: QueuePartition[], reasons: Reasons | undefined): DeadLetterScope {
  const filter = chosenFilter();
  if (!filter) return { deadCount: sumOf(partitions, "dead"), asOf: countedAt(partitions) };
  return { filter, deadCount: countOf(reasons, filter), asOf: reasons?.asOf ?? countedAt(partitions) };
}

export function ReasonChoice({ reasons }: { reasons: Reasons | undefined }): VNode {
  const atLeast = reasons?.incompletePartitions.length ? "at least " : "";
  const options = (reasons?.counts ?? []).map((it): [string, string] => [
    paramOf(it),
    `${labelOf(it)} (${atLeast}${count(it.count)})`,
  ]);

  // The filter still applies after its last dead letter has gone, so it must stay on screen.
  const filter = chosenFilter();
  if (filter && !options.some(([value]) => value === param("reason")))
    options.push([param("reason"), `${labelOf(filter)} (${count(countOf(reasons, filter))})`]);

  return <ParamSelect name="reason" label="Reason" options={[["", "All reasons"], ...options]} />;
}

export function ReasonCaveat({ polled: { data, failure } }: { polled: Polled<Reasons> }): VNode | null {
  if (failure) return <Notice tone="warn">The reasons could not be counted: {failure.message}</Notice>;
  if (!data?.otherCount) return null;
  return (
    <Notice tone="plain">
      The filter lists {counted(data.counts.length, "reason")}, and omits those of{" "}
      {counted(data.otherCount, "dead letter")}.
    </Notice>
  );
}
