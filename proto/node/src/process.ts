/** Exactly-once processing: each offset is committed by the atomic call that stores its results. */

import { type Brokers, Retry } from "./brokers.js";
import { type ConsumerOptions, startMessage } from "./consumer.js";
import { callHandler } from "./context.js";
import { MqError } from "./errors.js";
import { GroupServiceService, type ReceiveResponse } from "./generated/mq/v1/group_service.js";
import { sendWithCommit } from "./keyed.js";
import { Owner } from "./owner.js";
import { type ReceivedRecord, received, required, type Write } from "./records.js";
import type { Failure } from "./send.js";
import { onAbort } from "./signals.js";
import { Changes, type Listener, Stream } from "./stream.js";

/** How fast batches grow again, for each response, after their results were too large. */
const GROWTH_FACTOR = 1.25;

/** Returns the results for some records of one partition. */
export type BatchHandler = (records: ReceivedRecord[]) => readonly Write[] | Promise<readonly Write[]>;

/** The responses of one stream. The broker's flow control bounds them. */
class Inbox implements Listener<ReceiveResponse> {
  readonly changes = new Changes();
  readonly responses: ReceiveResponse[] = [];
  interruption: MqError | undefined;

  received(response: ReceiveResponse): void {
    this.responses.push(response);
    this.changes.notify();
  }

  disconnected(error: MqError): void {
    this.interruption ??= error;
    this.changes.notify();
  }
}

export async function processBatches(brokers: Brokers, options: ConsumerOptions, handler: BatchHandler): Promise<void> {
  const { signal } = options;
  const start = { ...startMessage(options), atomic: true };
  const retry = new Retry(brokers, { isLongCall: true });
  const processor = new Processor(brokers, handler);

  while (!signal?.aborted) {
    const inbox = new Inbox();
    const stream = new Stream(retry, GroupServiceService.receive, { start }, inbox);
    const isOver = (): boolean => inbox.interruption !== undefined || signal?.aborted === true;
    const unregister = onAbort(signal, () => inbox.changes.notify());
    try {
      while (!isOver()) {
        await inbox.changes.until(() => inbox.responses.length > 0 || isOver());
        if (isOver()) break;
        const failure = await processor.store(required(inbox.responses.shift()), isOver);
        if (failure !== undefined) inbox.interruption = failure;
        else if (!isOver()) stream.send({ processed: {} });
      }
    } finally {
      unregister();
      // The next response would skip the records whose results were not stored, so the stream must not be used again.
      stream.abandon();
    }

    const { interruption } = inbox;
    if (interruption === undefined) return;
    if (!interruption.transient && !interruption.isLostMembership) throw interruption;
    brokers.warn(`joining ${start.group} again: ${interruption.message}`);
  }
}

class Processor {
  /** Is halved when the results of a batch are too large for one call, and grows back slowly. */
  #countMax = Number.POSITIVE_INFINITY;

  constructor(
    readonly brokers: Brokers,
    readonly handler: BatchHandler,
  ) {}

  /** Stores the results of a response in one call or several. Returns the error of a call, and throws that of the handler. */
  async store(response: ReceiveResponse, isOver: () => boolean): Promise<MqError | undefined> {
    let storedCount = 0;
    do {
      const count = Math.min(this.#countMax, response.records.length - storedCount);
      const error = await this.#storePart(response, storedCount, storedCount + count);
      if (error === undefined) storedCount += count;
      else if (error.mayBeTooLarge && count > 1) this.#countMax = Math.floor(count / 2);
      else return error;
    } while (storedCount < response.records.length && !isOver());

    this.#countMax = Math.ceil(this.#countMax * GROWTH_FACTOR);
    return undefined;
  }

  async #storePart(response: ReceiveResponse, start: number, end: number): Promise<MqError | undefined> {
    const records = response.records.slice(start, end).map((message) => received(required(response.topicPartition), message));
    const writes = records.length > 0 ? await this.#handle(records) : [];

    let commit = required(response.commit);
    if (end < response.records.length) {
      const nextOffset = response.records[end].offset;
      commit = { ...commit, offsets: commit.offsets.map((offset) => ({ ...offset, nextOffset })) };
    }
    try {
      await sendWithCommit(this.brokers, writes, commit);
      return undefined;
    } catch (error) {
      if (error instanceof MqError) return error;
      throw error;
    }
  }

  async #handle(records: ReceivedRecord[]): Promise<readonly Write[]> {
    const owner = new Owner();
    let writes: readonly Write[] = [];
    let thrown: Failure;
    owner.isRunning = true;
    try {
      const collect = async (): Promise<void> => {
        writes = await this.handler(records);
      };
      await callHandler(owner, collect, undefined);
    } catch (error) {
      thrown = { error };
    }
    owner.isRunning = false;

    const failedSend = await owner.account?.outcome();
    const failure = thrown ?? failedSend;
    if (failure !== undefined) throw failure.error;
    return writes;
  }
}
