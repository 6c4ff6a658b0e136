/** Exactly-once processing: each offset is committed by the atomic call that stores its results. */

import { type Brokers, Retry } from "./brokers.js";
import { type ConsumerOptions, startMessage } from "./consumer.js";
import { MqError } from "./errors.js";
import { GroupServiceService, type ReceiveResponse } from "./generated/mq/v1/group_service.js";
import { sendAtomic, type Write } from "./keyed.js";
import type { Ledger, Lost } from "./ledger.js";
import { type ReceivedRecord, received, required } from "./records.js";
import { onAbort } from "./signals.js";
import { Changes, type Listener, Stream } from "./stream.js";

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

export async function processBatches(
  brokers: Brokers,
  ledger: Ledger,
  options: ConsumerOptions,
  handler: BatchHandler,
): Promise<void> {
  const { signal } = options;
  const start = { ...startMessage(options), atomic: true };
  const retry = new Retry(brokers);

  while (!signal?.aborted) {
    const inbox = new Inbox();
    const stream = new Stream(retry, GroupServiceService.receive, { start }, inbox);
    const isOver = (): boolean => inbox.interruption !== undefined || signal?.aborted === true;
    const unregister = onAbort(signal, () => inbox.changes.notify());
    try {
      while (!isOver()) {
        await inbox.changes.until(() => inbox.responses.length > 0 || isOver());
        if (isOver()) break;
        const failure = await store(brokers, ledger, required(inbox.responses.shift()), handler);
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

/** Returns the error of the atomic call, and throws that of the handler. */
async function store(
  brokers: Brokers,
  ledger: Ledger,
  response: ReceiveResponse,
  handler: BatchHandler,
): Promise<MqError | undefined> {
  const before = ledger.mark();
  const records = response.records.map((message) => received(required(response.topicPartition), message));
  const writes = records.length > 0 ? await handler(records) : [];
  const lost = await new Promise<Lost>((resolve) => ledger.afterSends(before, resolve));
  if (lost) throw lost.error;

  try {
    await sendAtomic(brokers, writes, {}, response.commit);
    return undefined;
  } catch (error) {
    if (error instanceof MqError) return error;
    throw error;
  }
}
