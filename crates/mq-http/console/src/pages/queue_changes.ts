// Releases, drops and purges the records of a queue.

import { api } from "../api";
import { flag, mqctl } from "../command";
import { counted } from "../format";
import { placeOf, type QueueName, type Row, type State } from "../records/peek";
import { propose } from "../ui/change";

export function release(queue: QueueName, row?: Row): void {
  propose({
    title: row ? `Release the lock on ${placeOf(row)}` : "Release all locks",
    action: "Release",
    text:
      "A released record is redelivered without counting an attempt. " +
      "Its worker may continue, so it may be processed twice.",
    confirmName: row ? undefined : queue.topic,
    lacksDryRun: true,
    command: () =>
      mqctl("queue release", queue.topic, queue.group, flag("-p", row?.partition), flag("--offset", row?.offset)),
    run: () => api.queue.releaseLocks({ ...queue, partition: row?.partition, offsets: row && [row.offset] }),
    done: ({ recordCount }) => `Released ${counted(recordCount, "lock")}.`,
  });
}

export function drop(queue: QueueName, row: Row, after: () => void): void {
  propose({
    title: `Drop ${placeOf(row)}`,
    action: "Drop",
    text: "This queue will no longer deliver the record.",
    confirmName: queue.topic,
    lacksDryRun: true,
    command: () =>
      mqctl("queue cancel", queue.topic, queue.group, flag("-p", row.partition), flag("--offset", row.offset)),
    run: () => api.queue.cancel({ ...queue, partition: row.partition, offsets: [row.offset] }),
    done: ({ recordCount }) => `Dropped ${counted(recordCount, "record")}.`,
    after,
  });
}

export function purge(queue: QueueName, state: State, after?: () => void): void {
  const dead = state === "dead";
  propose({
    title: dead ? "Purge all dead letters" : "Purge all ready and parked records",
    action: "Purge",
    text: `This queue will no longer deliver these records.${dead ? " Any search or selection is ignored." : ""}`,
    confirmName: queue.topic,
    lacksDryRun: true,
    command: () => mqctl("queue purge", queue.topic, queue.group, flag("--dead", dead)),
    run: () => api.queue.purge({ ...queue, dead }),
    done: ({ recordCount }) => `Purged ${counted(recordCount, "record")}.`,
    after,
  });
}
