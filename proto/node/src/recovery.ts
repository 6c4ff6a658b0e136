/** What a consumer does about a record whose handler has failed. */

import { errorText, MqError, reasonText } from "./errors.js";
import { text, wholeNumber } from "./options.js";
import { type OutgoingRecord, positionText, type ReceivedRecord } from "./records.js";

/** In a dead-letter topic, these headers would delay the record, let it expire, or hide it from consumers. */
const REMOVED_HEADERS = new Set(["mq-deliver-at", "mq-ttl-ms", "mq-copy-of", "mq-appended-at"]);
/** The headers that a dead letter keeps under another key. */
const RENAMED_HEADERS = { "mq-ttl-ms": "mq-dead-ttl-ms", "mq-deliver-at": "mq-dead-deliver-at" };

export type Recovery =
  /** Calls the handler again. A shutdown or a rebalance ends the delay, and leaves the record to the group. */
  | { action: "retry"; delayMs: number }
  | { action: "skip" }
  /** Stores a copy with the headers `mq-dead-*` in this topic, and then commits the record. */
  | { action: "deadLetter"; topic: string }
  /** Ends the consumer with a `RecordError`. */
  | { action: "stop" };

/** `failureCount` is 1 at the first failure of a record in this consumer. */
export type ErrorHandler = (record: ReceivedRecord, error: unknown, failureCount: number) => Recovery | Promise<Recovery>;

/** Ends a consumer whose handler has failed. The group gets the record again. `cause` is the handler's error. */
export class RecordError extends Error {
  override readonly name = "RecordError";
  readonly topic: string;
  readonly partition: number;
  readonly offset: bigint;

  /** @internal */
  constructor(record: ReceivedRecord, cause: unknown, consequence = "") {
    super(`the handler of ${positionText(record)} has failed: ${errorText(cause)}${consequence}`, { cause });
    this.topic = record.topic;
    this.partition = record.partition;
    this.offset = record.offset;
  }
}

/** Resolves when the record is durable. */
export type Sender = (topic: string, record: OutgoingRecord) => Promise<unknown>;

/** The failures of the record at which a partition stands. They outlast a reconnection, which ends the batch. */
interface Retried {
  offset: bigint;
  failureCount: number;
  retryAt: number;
}

export class Recoverer {
  readonly #retried = new Map<string, Retried>();

  constructor(
    readonly group: string,
    readonly onError: ErrorHandler,
    readonly send: Sender,
  ) {}

  /** The time before which the handler must not get this record, by `performance.now`. */
  retryAt(record: ReceivedRecord): number {
    return this.#find(record)?.retryAt ?? 0;
  }

  /** Returns true if the record is finished, and false if it is to be retried. Throws if the consumer must end. */
  async recover(record: ReceivedRecord, error: unknown): Promise<boolean> {
    let recovery: Recovery;
    try {
      recovery = await this.#apply(record, error);
    } catch (thrown) {
      throw new RecordError(record, error, thrown === error ? "" : `; the recovery has failed too: ${errorText(thrown)}`);
    }
    if (recovery.action === "stop") throw new RecordError(record, error);
    return recovery.action !== "retry";
  }

  async #apply(record: ReceivedRecord, error: unknown): Promise<Recovery> {
    const failureCount = (this.#find(record)?.failureCount ?? 0) + 1;
    const recovery = await this.onError(record, error, failureCount);
    this.#retried.delete(keyOf(record));

    if (recovery?.action === "retry") {
      const retryAt = performance.now() + wholeNumber("delayMs", recovery.delayMs);
      this.#retried.set(keyOf(record), { offset: record.offset, failureCount, retryAt });
    } else if (recovery?.action === "deadLetter") {
      await this.#sendDeadLetter(text("the topic", recovery.topic), record, error);
    } else if (recovery?.action !== "skip" && recovery?.action !== "stop") {
      throw new TypeError('expected { action } from the error handler, with "retry", "skip", "deadLetter" or "stop"');
    }
    return recovery;
  }

  async #sendDeadLetter(topic: string, record: ReceivedRecord, error: unknown): Promise<void> {
    const added = new Map<string, string | Buffer | null>([
      ["mq-dead-origin", positionText(record)],
      ["mq-dead-group", this.group],
      ["mq-dead-cause", "rejected"],
      ["mq-dead-reason", reasonText(error)],
    ]);
    for (const [key, newKey] of Object.entries(RENAMED_HEADERS)) {
      const header = record.headers.findLast((it) => it.key === key);
      if (header !== undefined) added.set(newKey, header.value);
    }

    const kept = record.headers.filter(({ key }) => !REMOVED_HEADERS.has(key) && !key.startsWith("mq-dead-"));
    try {
      await this.send(topic, { ...record, headers: [...kept, ...[...added].map(([key, value]) => ({ key, value }))] });
    } catch (refusal) {
      // As in the broker, a record that is too large with the headers about its failure goes without them.
      if (!(refusal instanceof MqError && refusal.reason === "BATCH_TOO_LARGE")) throw refusal;
      await this.send(topic, { ...record, headers: kept });
    }
  }

  #find(record: ReceivedRecord): Retried | undefined {
    const retried = this.#retried.size > 0 ? this.#retried.get(keyOf(record)) : undefined;
    return retried?.offset === record.offset ? retried : undefined;
  }
}

function keyOf({ topic, partition }: ReceivedRecord): string {
  return `${topic}/${partition}`;
}
