/**
 * Forms the batches of one partition. A lane has one batch in flight, and what arrives meanwhile forms the next batch.
 *
 * A batch carries a producer id, an epoch and a sequence, by which the partition recognises a retry. A batch is in doubt once
 * an attempt may have stored it, and must then be repeated unchanged. Any other batch starts a new epoch after a failure.
 */

import { type Brokers, PAUSE_MIN_MS, Retry } from "./brokers.js";
import { detached } from "./context.js";
import { MqError } from "./errors.js";
import type { Topic as Description } from "./generated/mq/v1/admin_service.js";
import { ProduceRequest, type ProduceResponse, type ProducerIdentity } from "./generated/mq/v1/producer_service.js";
import { ANY_PARTITION, type Outgoing, type Position, recordSizeBytes, required } from "./records.js";
import { ITEM_OVERHEAD_BYTES, type Item, type SharedRequest } from "./request.js";
import type { Settler } from "./send.js";
import type { Sender, Source } from "./sender.js";

const BATCH_COUNT_MAX = 10_000;
/** Below the default of max.message.bytes. */
const BATCH_BYTES_MAX = 900_000;
const EPOCH_MAX = 2 ** 15 - 1;
/** How long a partition may fail before its records without a key go elsewhere. An election is shorter. */
const DIVERT_AFTER_MS = 3_000;

export interface Queued extends Outgoing {
  sizeBytes: number;
  deadline: number;
  /** Undefined once the record is settled. */
  send: Settler<Position> | undefined;
}

/** What a lane needs of its topic. */
export interface Router {
  readonly brokers: Brokers;
  readonly sender: Sender;
  readonly name: string;
  readonly id: string;
  readonly hasAvailablePartition: boolean;
  refreshAt: number;
  route(entry: Queued): void;
  noteAttempt(partition: number, hasSucceeded: boolean): void;
  refreshIfDue(): void;
  describe(retry: Retry): Promise<Description | MqError>;
  /** A producer id that is newer than a lane's last one, which is 0 at first. */
  producerIdAfter(retry: Retry, lastId: bigint): Promise<bigint | MqError>;
}

export function queued({ message, partition }: Outgoing, send: Settler<Position>, timeoutMs: number): Queued {
  return { message, partition, sizeBytes: recordSizeBytes(message), deadline: performance.now() + timeoutMs, send };
}

export function isKeyless(entry: Queued): boolean {
  return entry.partition === ANY_PARTITION && entry.message.key === undefined;
}

export function fail(entries: Queued[], error: MqError): void {
  for (const entry of entries) {
    entry.send?.reject(error);
    entry.send = undefined;
  }
}

/** Fails the records whose own delivery timeout has passed, and returns those that are still unsettled. */
export function expire(entries: Queued[], last: MqError): Queued[] {
  const now = performance.now();
  const expired = entries.filter((entry) => entry.deadline < now);
  fail(expired, last);
  return entries.filter((entry) => entry.send !== undefined);
}

export class Lane implements Source, Item<ProduceResponse> {
  /** Begins anew whenever the lane has been idle. */
  retry: Retry;
  #queue: Queued[] = [];
  #inDoubt: Queued[] | undefined;
  /** The records of the attempt in progress. */
  #batch: Queued[] = [];
  #attemptBegan = 0;
  /** True from the first record until all are settled. The lane is then ready, in a request, or recovering. */
  #isRunning = false;
  /** Shrinks when a batch is refused, until the record that causes it fails alone. */
  #countMax = BATCH_COUNT_MAX;
  #failingSince: number | undefined;
  /** That of the next batch, or undefined if the lane needs a producer id other than `#lastId`. */
  #identity: ProducerIdentity | undefined;
  #lastId = 0n;
  /** The id that the topic had when the partition last stored a batch of the lane. */
  #topicId: string;

  constructor(
    readonly topic: Router,
    readonly partition: number,
  ) {
    this.#topicId = topic.id;
    this.retry = this.#newRetry();
  }

  add(entry: Queued): void {
    this.#queue.push(entry);
    if (!this.#isRunning) this.#proceed();
  }

  fill(request: SharedRequest): boolean {
    // `noteSilence` can have failed the records, or have used up the producer id's epochs.
    if (this.#isEmpty || this.#identity === undefined) {
      this.#proceed();
      return false;
    }
    const batch = this.#takeBatch(request);
    if (batch.length === 0) return true;

    this.#batch = batch;
    this.#attemptBegan = performance.now();
    const message = ProduceRequest.create({ topic: this.topic.name, partition: this.partition, producer: this.#identity });
    message.records = batch.map((entry) => entry.message);
    request.addBatch(message, this);
    return false;
  }

  noteSilence(error: MqError): void {
    this.#queue = expire(this.#queue, error);
    if (this.#inDoubt === undefined || expire(this.#inDoubt, error.withOutcome(true)).length > 0) return;

    this.#inDoubt = undefined;
    this.#beginEpoch(error);
  }

  succeeded(response: ProduceResponse): void {
    const batch = this.#endAttempt();
    const identity = required(this.#identity);
    identity.baseSequence = (identity.baseSequence + batch.length) % 2 ** 31;
    this.retry.succeeded();
    this.#inDoubt = undefined;
    this.#failingSince = undefined;
    this.#topicId = this.topic.id;
    this.#countMax = Math.min(Math.ceil(this.#countMax * 1.25), BATCH_COUNT_MAX);
    this.topic.noteAttempt(this.partition, true);

    let offset = response.partitions[0].baseOffset;
    for (const entry of batch) {
      entry.send?.resolve({ topic: this.topic.name, partition: this.partition, offset });
      offset++;
    }
    this.#proceed();
  }

  failed(error: MqError): void {
    void this.#recover(this.#endAttempt(), this.retry.failed(error));
  }

  returned(error: MqError): void {
    const batch = this.#endAttempt();
    if (this.#inDoubt === undefined) {
      this.#queue = batch.concat(this.#queue);
      this.#beginEpoch(error);
    }
    this.#proceed();
  }

  get #isEmpty(): boolean {
    return this.#inDoubt === undefined && this.#queue.length === 0;
  }

  #newRetry(): Retry {
    const { brokers } = this.topic;
    return new Retry(brokers, { timeoutMaxMs: brokers.settings.deliveryTimeoutMs });
  }

  #endAttempt(): Queued[] {
    const batch = this.#batch;
    this.#batch = [];
    return batch;
  }

  /** Prepares the next attempt, or lets the lane become idle. */
  #proceed(): void {
    this.#isRunning = !this.#isEmpty;
    if (!this.#isRunning) {
      this.#failingSince = undefined;
      this.retry = this.#newRetry();
    } else if (this.#identity === undefined) {
      void detached(() => this.#identify());
    } else {
      this.topic.sender.offer(this);
    }
  }

  async #identify(): Promise<void> {
    this.#attemptBegan = performance.now();
    const producerId = await this.topic.producerIdAfter(this.retry, this.#lastId);
    if (producerId instanceof MqError) return this.#recover(this.#queue.splice(0, this.#countMax), producerId);

    this.#identity = { producerId, producerEpoch: 0, baseSequence: 0 };
    this.#lastId = producerId;
    this.#proceed();
  }

  /** Returns the records for which the request has room. A batch in doubt cannot be cut. */
  #takeBatch(request: SharedRequest): Queued[] {
    const envelopeBytes = ITEM_OVERHEAD_BYTES + this.topic.name.length;
    if (this.#inDoubt !== undefined) {
      const sizeBytes = this.#inDoubt.reduce((sum, entry) => sum + entry.sizeBytes, envelopeBytes);
      return request.reserve(sizeBytes) ? this.#inDoubt : [];
    }

    let count = 0;
    for (let batchBytes = 0; count < Math.min(this.#queue.length, this.#countMax); count++) {
      const { sizeBytes } = this.#queue[count];
      batchBytes += sizeBytes;
      if (batchBytes > BATCH_BYTES_MAX && count > 0) break;
      if (!request.reserve(count === 0 ? envelopeBytes + sizeBytes : sizeBytes)) break;
    }
    return this.#queue.splice(0, count);
  }

  async #recover(batch: Queued[], failure: MqError): Promise<void> {
    const { retry } = this;
    const error = this.#inDoubt !== undefined && failure.isStaleProducer ? await this.#checkForPromotion(retry, failure) : failure;
    this.#handleFailure(batch, error);

    if (error.transient || error.isStaleProducer) retry.pauseMs = Math.max(retry.pauseMs, PAUSE_MIN_MS);
    await retry.wait();
    this.#proceed();
  }

  /** Ends the doubt if the topic has a new id. A promoted standby does not know the batch's sequence. */
  async #checkForPromotion(retry: Retry, refused: MqError): Promise<MqError> {
    const description = await this.topic.describe(retry);
    if (description instanceof MqError) return description;
    if (description.topicId.toString("hex") !== this.#topicId) {
      this.topic.brokers.warn(`${this.topic.name} has a new id; records are sent again, and may be stored twice`);
      this.#inDoubt = undefined;
    }
    return refused;
  }

  #handleFailure(batch: Queued[], error: MqError): void {
    if (error.outcomeUnknown) this.#inDoubt = batch;
    const isRepeatable = error.transient || error.isStaleProducer;
    const isDivisible = batch.length > 1 && error.mayBeTooLarge;

    if (this.#inDoubt !== undefined) {
      if (!error.transient) fail(batch, error.withOutcome(true));
      if (expire(batch, error.withOutcome(true)).length === 0) this.#inDoubt = undefined;
    } else if (isRepeatable || isDivisible) {
      this.#queue = batch.concat(this.#queue);
      if (isDivisible) this.#countMax = Math.floor(batch.length / 2);
    } else {
      fail(batch, error);
    }

    if (this.#inDoubt === undefined) this.#beginEpoch(error);
    if (isRepeatable) this.#queue = expire(this.#queue, error.withOutcome(false));
    if (error.transient) this.#divertKeyless();
    else if (!isDivisible) this.topic.refreshAt = 0;
  }

  /** Keeps the partition from taking other records for a retry, and from storing a late attempt behind them. */
  #beginEpoch(error: MqError): void {
    const last = this.#identity;
    const isUsable = last !== undefined && !error.isStaleProducer && last.producerEpoch < EPOCH_MAX;
    this.#identity = isUsable ? { ...last, producerEpoch: last.producerEpoch + 1, baseSequence: 0 } : undefined;
  }

  /** Takes a failing partition out of the rotation, and in time moves its waiting records that can go anywhere. */
  #divertKeyless(): void {
    this.topic.noteAttempt(this.partition, false);
    this.#failingSince ??= this.#attemptBegan;
    if (performance.now() - this.#failingSince < DIVERT_AFTER_MS) return;

    this.topic.refreshIfDue();
    if (!this.topic.hasAvailablePartition) return;
    const diverted = this.#queue.filter(isKeyless);
    this.#queue = this.#queue.filter((entry) => !isKeyless(entry));
    for (const entry of diverted) this.topic.route(entry);
  }
}
