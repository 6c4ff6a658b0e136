// Redrives dead letters: a list of them, or all. A record that has died again since it was shown is skipped.

import { api, failureOf } from "../api";
import { flag, mqctl } from "../command";
import { count, counted } from "../format";
import type { Place, QueueName, Shown } from "../records/peek";
import { propose } from "../ui/change";
import type { DeadLetterScope } from "./dead_reasons";
import { scopeFlags, scopeText } from "./queue_changes";

/** A call takes 10,000 offsets, but the equivalent command's argument must also stay below Linux's 128 KiB. */
const BATCH_OFFSETS_MAX = 5_000;
const EFFECT = "A redriven record is requeued, and its attempt count is reset.";

/** Never empty: a request without offsets would redrive the whole partition. */
interface Batch {
  partition: number;
  offsets: bigint[];
  /** One for each offset, or none if the leader runs 0.15. */
  versions: string[];
}

function batchesOf(places: Shown[]): Batch[] {
  const batches: Batch[] = [];
  for (const { partition, offset, version } of places.toSorted((one, other) => one.partition - other.partition)) {
    const versions = version ? [version] : [];
    const last = batches.at(-1);
    const isAlike = last?.partition === partition && Math.sign(last.versions.length) === versions.length;
    if (isAlike && last.offsets.length < BATCH_OFFSETS_MAX) {
      last.offsets.push(offset);
      last.versions.push(...versions);
    } else {
      batches.push({ partition, offsets: [offset], versions });
    }
  }
  return batches;
}

interface Redrive {
  title: string;
  /** Shown before the user confirms. */
  caveat?: string;
  places: Shown[];
  /** Called after each request that succeeds, because a later one may fail. */
  onRedriven: (places: Place[]) => void;
}

export function redrive(queue: QueueName, { title, caveat = "", places, onRedriven }: Redrive): void {
  // A retry in the same dialog sends only the remaining batches.
  const remaining = batchesOf(places);
  let redrivenCount = 0;

  const run = async (): Promise<void> => {
    for (let batch = remaining[0]; batch; batch = remaining[0]) {
      const { partition, offsets } = batch;
      const { recordCount } = await api.queue.redrive({ ...queue, ...batch }).catch((error) => {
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

  const commandOf = ({ partition, offsets, versions }: Batch): string =>
    mqctl(
      "queue redrive",
      queue.topic,
      queue.group,
      flag("-p", partition),
      flag("--offset", offsets.join()),
      flag("--if-version", versions.join()),
    );

  propose({
    title,
    action: "Redrive",
    lacksDryRun: true,
    text: `${EFFECT} ${caveat}`,
    command: () => remaining.map(commandOf).join(" &&\n"),
    run,
    done: () => {
      const skippedCount = places.length - redrivenCount;
      const skipped = ` Skipped ${counted(skippedCount, "record")} that had been redriven or removed since being shown.`;
      return `Redrove ${counted(redrivenCount, "record")}.${skippedCount > 0 ? skipped : ""}`;
    },
  });
}

export function redriveAll(queue: QueueName, scope: DeadLetterScope, after: () => void): void {
  const { filter, asOf } = scope;
  const discards = filter || asOf ? "" : " Recently discarded records that are still in the log are also redriven.";
  propose({
    title: filter ? "Redrive the dead letters with one reason" : "Redrive all dead letters",
    action: "Redrive",
    lacksDryRun: true,
    text: `${scopeText(scope)}${discards} ${EFFECT}`,
    command: () => mqctl("queue redrive", queue.topic, queue.group, scopeFlags(scope)),
    run: () => api.queue.redrive({ ...queue, filter, asOf }),
    done: ({ recordCount }) => `Redrove ${counted(recordCount, "record")}.`,
    after,
  });
}
