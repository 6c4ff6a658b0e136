/** The consumer that programs iterate over, or run with a handler. */

import { type Brokers, PAUSE_MAX_MS, PAUSE_MIN_MS } from "./brokers.js";
import { callHandler, senders } from "./context.js";
import { MqError } from "./errors.js";
import { AdminServiceService } from "./generated/mq/v1/admin_service.js";
import { FetchOffsetsRequest, GroupServiceService, ReceiveStart } from "./generated/mq/v1/group_service.js";
import { withHandlerHook } from "./hooks.js";
import { Member } from "./member.js";
import { text, topicNames, wholeNumber } from "./options.js";
import { Owner } from "./owner.js";
import { type Slice, slices } from "./progress.js";
import { offsetSpec, type ReceivedRecord, required, type Start } from "./records.js";
import { type ErrorHandler, Recoverer, type Sender } from "./recovery.js";
import { onAbort, pause } from "./signals.js";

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
  /**
   * Calls a handler for each record, instead of a loop, and resolves when the consumer is closed. If the handler throws, this
   * rejects with a `RecordError`, unless `onError` chooses to retry, skip or dead-letter the record.
   */
  run(handler: RecordHandler, onError?: ErrorHandler): Promise<void>;
  /** Ends the loop after the record in progress, commits, and leaves the group. The body of the loop must not await this. */
  close(): Promise<void>;
}

/** The record is finished when the handler returns. */
export type RecordHandler = (record: ReceivedRecord) => unknown;

export function startMessage(options: ConsumerOptions): ReceiveStart {
  return ReceiveStart.create({
    group: text("the group", options.group),
    topics: topicNames(options.topics),
    start: offsetSpec(options.start ?? "earliest"),
    rebalanceTimeoutMs: wholeNumber("rebalanceTimeoutMs", options.rebalanceTimeoutMs ?? 0),
    maxRecords: wholeNumber("maxRecords", options.maxRecords ?? 0),
  });
}

export async function openConsumer(brokers: Brokers, send: Sender, options: ConsumerOptions): Promise<Consumer> {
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
  let records: AsyncIterator<ReceivedRecord> | undefined;
  let isTaken = false;
  const takeSlices = (): AsyncIterable<Slice> => {
    if (isTaken) throw new Error("the consumer already has a loop or a handler; open another one with consume()");
    isTaken = true;
    return slices(member, close);
  };
  return {
    [Symbol.asyncIterator]: () => {
      records ??= iterate(takeSlices());
      return records;
    },
    run: async (handler, onError = () => ({ action: "stop" })) => {
      const hooked = withHandlerHook(brokers.settings.hooks.handle, start.group, handler);
      const recoverer = new Recoverer(start.group, onError, send);
      for await (const slice of takeSlices()) await handleSlice(member, slice, hooked, recoverer);
    },
    close,
  };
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

/** The body of the loop is the handler. Each request for a record gives the loop's context the owner of the body's sends. */
function iterate(source: AsyncIterable<Slice>): AsyncIterableIterator<ReceivedRecord> {
  const outer = Owner.current();
  let owner = new Owner(outer);
  const records = (async function* () {
    for await (const slice of source) {
      for (let record = slice.next(); record !== undefined; record = slice.next()) {
        slice.begin(owner);
        yield record;
        slice.finish();
      }
    }
  })();

  const next = records.next.bind(records);
  records.next = () => {
    owner = new Owner(outer);
    senders.enterWith(owner);
    return next();
  };
  return records;
}

/** A retry ends the slice, so that the records before it are committed during the delay. */
async function handleSlice(member: Member, slice: Slice, handler: RecordHandler, recoverer: Recoverer): Promise<void> {
  for (let record = slice.next(); record !== undefined; record = slice.next()) {
    const retryAt = recoverer.retryAt(record);
    if (retryAt > 0) await member.changes.until(() => slice.batch.isInterrupted || performance.now() >= retryAt);
    if (slice.batch.isInterrupted) return;

    const owner = new Owner();
    slice.begin(owner);
    try {
      const completion = callHandler(owner, handler, record);
      if (completion instanceof Promise) await completion;
    } catch (error) {
      await slice.abandon();
      if (!(await recoverer.recover(record, error))) return;
    }
    slice.finish();
  }
}
