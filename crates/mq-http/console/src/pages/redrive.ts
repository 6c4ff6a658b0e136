// Redrives dead letters: a list of them, or all.

import { api, failureOf } from "../api";
import { flag, mqctl } from "../command";
import { count, counted } from "../format";
import type { Place, QueueName } from "../records/peek";
import { propose } from "../ui/change";

/** A call takes 10,000 offsets, but the equivalent command's argument must also stay below Linux's 128 KiB. */
const BATCH_OFFSETS_MAX = 5_000;
const EFFECT = "A redriven record is requeued, and its attempt count is reset.";

/** Never empty: a request without offsets would redrive the whole partition. */
interface Batch {
  partition: number;
  offsets: bigint[];
}

function batchesOf(places: Place[]): Batch[] {
  const batches: Batch[] = [];
  for (const { partition, offset } of places.toSorted((one, other) => one.partition - other.partition)) {
    const last = batches.at(-1);
    if (last?.partition === partition && last.offsets.length < BATCH_OFFSETS_MAX) last.offsets.push(offset);
    else batches.push({ partition, offsets: [offset] });
  }
  return batches;
}

interface Redrive {
  title: string;
  /** Shown before the user confirms. */
  caveat?: string;
  places: Place[];
  /** Called after each request that succeeds, because a later one may fail. */
  onRedriven: (places: Place[]) => void;
}

export function redrive(queue: QueueName, { title, caveat = "", places, onRedriven }: Redrive): void {
  // A retry in the same dialog sends only the remaining batches. The others may have become dead letters again.
  const remaining = batchesOf(places);
  let redrivenCount = 0;

  const run = async (): Promise<void> => {
    for (let batch = remaining[0]; batch; batch = remaining[0]) {
      const { partition, offsets } = batch;
      const { recordCount } = await api.queue.redrive({ ...queue, partition, offsets }).catch((error) => {
        const { message, isUnanswered } = failureOf(error);
        const progress = `Redrove ${count(redrivenCount)} of ${counted(places.length, "record")}`;
        const doubt = isUnanswered ? " The last request may have been applied." : "";
        throw new Error(`${progress}, and then partition ${partition} failed: ${message}${doubt}`);
      });

      remaining.shift();
      redrivenCount += Number(recordCount);
      onRedriven(offsets.map((offset) => ({ partition, offset })));
    }
  };

  const commandOf = ({ partition, offsets }: Batch): string =>
    mqctl("queue redrive", queue.topic, queue.group, flag("-p", partition), flag("--offset", offsets.join()));

  propose({
    title,
    action: "Redrive",
    lacksDryRun: true,
    text: `${EFFECT} ${caveat}`,
    command: () => remaining.map(commandOf).join(" &&\n"),
    run,
    done: () => {
      const skippedCount = places.length - redrivenCount;
      const skipped = ` Skipped ${counted(skippedCount, "record")} that had already been redriven or removed.`;
      return `Redrove ${counted(redrivenCount, "record")}.${skippedCount > 0 ? skipped : ""}`;
    },
  });
}

export function redriveAll(queue: QueueName, deadCount: bigint | undefined, after: () => void): void {
  const amount = deadCount === undefined ? "" : `The queue has ${counted(deadCount, "dead letter")}. `;
  propose({
    title: "Redrive all dead letters",
    action: "Redrive",
    lacksDryRun: true,
    text:
      `${amount}All dead letters are redriven, regardless of any search or selection, ` +
      `as are recently discarded records that are still in the log. ${EFFECT}`,
    command: () => mqctl("queue redrive", queue.topic, queue.group),
    run: () => api.queue.redrive(queue),
    done: ({ recordCount }) => `Redrove ${counted(recordCount, "record")}.`,
    after,
  });
}
