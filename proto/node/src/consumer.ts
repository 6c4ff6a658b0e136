/** The consumer that programs iterate over. */

import { setImmediate as nextTurn } from "node:timers/promises";
import { type Brokers, PAUSE_MAX_MS, PAUSE_MIN_MS } from "./brokers.js";
import { MqError } from "./errors.js";
import { AdminServiceService } from "./generated/mq/v1/admin_service.js";
import { FetchOffsetsRequest, GroupServiceService, ReceiveStart } from "./generated/mq/v1/group_service.js";
import type { Ledger, Lost } from "./ledger.js";
import { Member } from "./member.js";
import { text, topicNames, wholeNumber } from "./options.js";
import { offsetSpec, type ReceivedRecord, received, required, type Start } from "./records.js";
import { onAbort, pause } from "./signals.js";

/** How often a slow program's progress is committed. */
const COMMIT_INTERVAL_MS = 1_000;

export interface ConsumerOptions {
  group: string;
  topics: string | readonly string[];
  /** Applies to the partitions for which the group has no offset. The default is "earliest". */
  start?: Start;
  /** How long another member waits for a record in progress, before this one is removed. The default is the broker's. */
  rebalanceTimeoutMs?: number;
  /** Limits the size of a batch. By default, the broker adapts it to the program's speed. */
  maxRecords?: number;
  /** Stops gracefully: the work in progress is finished and committed. */
  signal?: AbortSignal;
}

/**
 * A member of a consumer group, which yields the records of its partitions in order, each at least once.
 *
 * Asking for the next record marks the previous one as finished. After `break` or an exception, the group gets the record in
 * progress again. Leaving the loop in any way closes the consumer.
 */
export interface Consumer extends AsyncIterable<ReceivedRecord> {
  /** Ends the loop after the record in progress, commits, and leaves the group. The body of the loop must not await this. */
  close(): Promise<void>;
}

export function startMessage(options: ConsumerOptions): ReceiveStart {
  return ReceiveStart.create({
    group: text("the group", options.group),
    topics: topicNames(options.topics),
    start: offsetSpec(options.start ?? "earliest"),
    rebalanceTimeoutMs: wholeNumber("rebalanceTimeoutMs", options.rebalanceTimeoutMs ?? 0),
    maxRecords: wholeNumber("maxRecords", options.maxRecords ?? 0),
  });
}

export async function openConsumer(brokers: Brokers, ledger: Ledger, options: ConsumerOptions): Promise<Consumer> {
  const start = startMessage(options);
  const member = new Member(brokers, start);
  const unregister = onAbort(options.signal, () => member.beginClosing());
  const close = async (): Promise<void> => {
    unregister();
    member.beginClosing();
    await member.changes.until(() => member.hasEnded);
    if (member.failure) throw member.failure;
  };

  await member.changes.until(() => member.hasJoined || member.isClosing);
  try {
    if (member.failure) throw member.failure;
    if ((options.start ?? "earliest") !== "earliest") await awaitOffsets(brokers, start, member);
  } catch (error) {
    await close();
    throw error;
  }

  // There is one iterator, so that a second loop cannot finish the record of the first.
  const records = iterate(member, ledger, close);
  return { [Symbol.asyncIterator]: () => records, close };
}

/** Waits until the group has an offset for each partition. A broker commits one when it first assigns the partition. */
async function awaitOffsets(brokers: Brokers, { group, topics }: ReceiveStart, member: Member): Promise<void> {
  const deadline = performance.now() + brokers.settings.timeoutMs;
  for (const topic of member.isClosing ? [] : topics) {
    const described = await brokers.call(AdminServiceService.describeTopic, { topic });
    const partitions = required(described.topic).partitions.map(({ id }) => ({ topic, partition: id }));
    const request = FetchOffsetsRequest.create({ group, partitions });

    for (let pauseMs = PAUSE_MIN_MS; !member.isClosing; pauseMs = Math.min(2 * pauseMs, PAUSE_MAX_MS)) {
      if ((await brokers.call(GroupServiceService.fetchOffsets, request)).offsets.length === partitions.length) break;
      if (performance.now() > deadline) {
        const problem = `the group has no position in some partitions of ${topic}; check that they have leaders`;
        throw new MqError("DEADLINE_EXCEEDED", problem, { transient: true });
      }
      await pause(pauseMs);
    }
  }
}

async function* iterate(member: Member, ledger: Ledger, close: () => Promise<void>): AsyncGenerator<ReceivedRecord, void> {
  let lost: Lost;
  try {
    for (let batch = await member.take(); batch !== undefined; batch = await member.take()) {
      const before = ledger.mark();
      const endsAt = performance.now() + COMMIT_INTERVAL_MS;
      let count = 0;
      try {
        while (count < batch.records.length && !batch.isInterrupted && performance.now() < endsAt) {
          yield received(batch.partition.name, batch.records[count]);
          count++;
        }
      } finally {
        lost = await new Promise<Lost>((resolve) => ledger.afterSends(before, resolve));
        member.handled(lost ? 0 : count);
      }
      if (lost) throw lost.error;
      // A loop that never waits for I/O would keep the commit from being sent, and signals from being handled.
      await nextTurn();
    }
  } finally {
    await close();
  }
}
