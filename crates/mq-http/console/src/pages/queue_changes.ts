// Releases, drops and purges the records of a queue. A change applies only to the locks and deaths that were shown.

import { type Timestamp, timestampDate } from "@bufbuild/protobuf/wkt";
import { api } from "../api";
import { flag, mqctl } from "../command";
import { counted, word } from "../format";
import { DeathCause, type QueuePartition } from "../gen/mq/v1/queue_service_pb";
import { confirmNameOf, countedAt, placeOf, type QueueName, type Row, sumOf } from "../records/peek";
import { propose } from "../ui/change";
import { type DeadLetterScope, labelOf } from "./dead_reasons";

type Flag = ReturnType<typeof flag>;

const RELEASE_EFFECT =
  "A released record is redelivered without counting an attempt. Its worker may continue, so it may be processed twice.";

function asOfFlag(asOf: Timestamp | undefined): Flag {
  return flag("--as-of", asOf && timestampDate(asOf).toISOString());
}

function rowFlags({ partition, offset }: Row, version: string): Flag[] {
  return [flag("-p", partition), flag("--offset", offset), flag("--if-version", version)];
}

export function scopeFlags({ filter, asOf }: DeadLetterScope): Flag[] {
  if (!filter) return [asOfFlag(asOf)];
  // `flag` omits an empty value, but an empty reason differs from any reason.
  const reason = filter.reason ? flag("--reason", filter.reason) : { words: ["--reason="] };
  return [flag("--cause", word(DeathCause[filter.cause])), reason, asOfFlag(asOf)];
}

/** Says which dead letters a change of all of them applies to. */
export function scopeText({ filter, deadCount, asOf }: DeadLetterScope): string {
  const amount = deadCount === undefined ? "all dead letters" : counted(deadCount, "dead letter");
  const reason = filter ? ` with the reason “${labelOf(filter)}”` : "";
  const later = asOf ? " Records that die after this dialog was opened are not included." : "";
  return `This applies to ${amount}${reason}, regardless of any search or selection.${later}`;
}

export function release(queue: QueueName, row: Row): void {
  const { partition, offset, version, holder } = row;
  propose({
    title: `Release the lock on ${placeOf(row)}`,
    action: "Release",
    text: `${holder ? `It is held by ${holder}. ` : ""}${RELEASE_EFFECT}`,
    lacksDryRun: true,
    command: () => mqctl("queue release", queue.topic, queue.group, rowFlags(row, version)),
    run: async () => {
      const request = { ...queue, partition, offsets: [offset], versions: version ? [version] : [] };
      const { recordCount } = await api.queue.releaseLocks(request);
      if (recordCount === 0n)
        throw new Error("This lock has ended, so nothing was released. Another worker may hold the record now.");
    },
    done: () => "Released 1 lock.",
  });
}

export function releaseAll(queue: QueueName, partitions: QueuePartition[]): void {
  const asOf = countedAt(partitions);
  const lockedCount = sumOf(partitions, "locked");
  const amount = lockedCount === undefined ? "" : `The queue has ${counted(lockedCount, "lock")}. `;
  const later = asOf ? "Locks that are taken after this dialog was opened are not released. " : "";
  propose({
    title: "Release all locks",
    action: "Release",
    text: `${amount}${later}${RELEASE_EFFECT}`,
    confirmName: confirmNameOf(queue),
    lacksDryRun: true,
    command: () => mqctl("queue release", queue.topic, queue.group, asOfFlag(asOf)),
    run: () => api.queue.releaseLocks({ ...queue, asOf }),
    done: ({ recordCount }) => `Released ${counted(recordCount, "lock")}.`,
  });
}

export function drop(queue: QueueName, row: Row, after: () => void): void {
  // A record that is being retried changes its lock all the time, and must still be possible to drop.
  const version = row.diedAt ? row.version : "";
  propose({
    title: `Drop ${placeOf(row)}`,
    action: "Drop",
    text: "This queue will no longer deliver the record.",
    confirmName: confirmNameOf(queue),
    lacksDryRun: true,
    command: () => mqctl("queue cancel", queue.topic, queue.group, rowFlags(row, version)),
    run: async () => {
      const request = { ...queue, partition: row.partition, offsets: [row.offset], versions: version ? [version] : [] };
      const { recordCount } = await api.queue.cancel(request);
      if (version && recordCount === 0n)
        throw new Error("This dead letter has been redriven or removed since it was shown, so nothing was dropped.");
      return recordCount;
    },
    done: (recordCount) => `Dropped ${counted(recordCount, "record")}.`,
    after,
  });
}

export function purgeWaiting(queue: QueueName): void {
  propose({
    title: "Purge all ready and parked records",
    action: "Purge",
    text: "This queue will no longer deliver these records, including those that arrive before you confirm.",
    confirmName: confirmNameOf(queue),
    lacksDryRun: true,
    command: () => mqctl("queue purge", queue.topic, queue.group),
    run: () => api.queue.purge(queue),
    done: ({ recordCount }) => `Purged ${counted(recordCount, "record")}.`,
  });
}

export function purgeDead(queue: QueueName, scope: DeadLetterScope, after: () => void): void {
  const { filter, asOf } = scope;
  propose({
    title: filter ? "Purge the dead letters with one reason" : "Purge all dead letters",
    action: "Purge",
    text: `${scopeText(scope)} A purged record cannot be redriven.`,
    confirmName: confirmNameOf(queue),
    lacksDryRun: true,
    command: () => mqctl("queue purge", queue.topic, queue.group, flag("--dead", true), scopeFlags(scope)),
    run: () => api.queue.purge({ ...queue, dead: true, filter, asOf }),
    done: ({ recordCount }) => `Purged ${counted(recordCount, "record")}.`,
    after,
  });
}
