/**
 * Sends the records of one partition. A lane has one request in flight, and what arrives meanwhile forms the next batch.
 *
 * A request carries a producer id, an epoch and a sequence, by which the partition recognises a retry. A batch is in doubt once
 * an attempt may have stored it, and must then be repeated unchanged. Any other batch starts a new epoch after a failure.
 */

import { setImmediate as nextTurn } from "node:timers/promises";
import { type Brokers, PAUSE_MIN_MS, Retry } from "./brokers.js";
import { detached } from "./context.js";
import { withSharedWriter } from "./encoding.js";
import { MqError } from "./errors.js";
import type { Topic as Description } from "./generated/mq/v1/admin_service.js";
import { ProduceRequest, type ProducerIdentity, ProducerServiceService } from "./generated/mq/v1/producer_service.js";
import { ANY_PARTITION, type Outgoing, type Position } from "./records.js";
import type { Settler } from "./send.js";

const PRODUCE = withSharedWriter(ProducerServiceService.produce, ProduceRequest);

const BATCH_COUNT_MAX = 10_000;
/** Below the default of max.message.bytes. */
const BATCH_BYTES_MAX = 900_000;
/** At least what a record or a header takes in a batch besides its data. */
const OVERHEAD_BYTES = 40;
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
  let sizeBytes = OVERHEAD_BYTES + (message.key?.length ?? 0) + (message.value?.length ?? 0);
  for (const { key, value } of message.headers) sizeBytes += OVERHEAD_BYTES + key.length + (value?.length ?? 0);
  return { message, partition, sizeBytes, deadline: performance.now() + timeoutMs, send };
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

export class Lane {
  #queue: Queued[] = [];
  #inDoubt: Queued[] | undefined;
  #isRunning = false;
  /** Shrinks when a batch is refused, until the record that causes it fails alone. */
  #countMax = BATCH_COUNT_MAX;
  #failingSince: number | undefined;
  /** That of the next request, or undefined if the lane needs a producer id other than `#lastId`. */
  #identity: ProducerIdentity | undefined;
  #lastId = 0n;
  /** The id that the topic had when the partition last stored a batch of the lane. */
  #topicId: string;

  constructor(
    readonly topic: Router,
    readonly partition: number,
  ) {
    this.#topicId = topic.id;
  }

  add(entry: Queued): void {
    this.#queue.push(entry);
    if (!this.#isRunning) void detached(() => this.#run());
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    const { brokers } = this.topic;
    const retry = new Retry(brokers, { timeoutMaxMs: brokers.settings.deliveryTimeoutMs });
    while (this.#inDoubt !== undefined || this.#queue.length > 0) {
      // The sends of one turn of the event loop count as concurrent, among them those that the last batch has resumed.
      await nextTurn();
      const batch = this.#inDoubt ?? this.#takeBatch();
      const began = performance.now();
      const result = await this.#attempt(retry, batch);
      if (!(result instanceof MqError)) {
        this.#stored(batch, result);
        continue;
      }

      const error = this.#inDoubt !== undefined && result.isStaleProducer ? await this.#checkForPromotion(retry, result) : result;
      this.#failed(batch, error, began);
      if (error.transient || error.isStaleProducer) retry.pauseMs = Math.max(retry.pauseMs, PAUSE_MIN_MS);
      await retry.wait();
    }
    this.#failingSince = undefined;
    this.#isRunning = false;
  }

  #takeBatch(): Queued[] {
    let count = 0;
    for (let sizeBytes = 0; count < Math.min(this.#queue.length, this.#countMax); count++) {
      sizeBytes += this.#queue[count].sizeBytes;
      if (sizeBytes > BATCH_BYTES_MAX && count > 0) break;
    }
    return this.#queue.splice(0, count);
  }

  /** Returns the offset of the first record. */
  async #attempt(retry: Retry, batch: Queued[]): Promise<bigint | MqError> {
    if (this.#identity === undefined) {
      const producerId = await this.topic.producerIdAfter(retry, this.#lastId);
      if (producerId instanceof MqError) return producerId;
      this.#identity = { producerId, producerEpoch: 0, baseSequence: 0 };
      this.#lastId = producerId;
    }

    const request = ProduceRequest.create({ topic: this.topic.name, partition: this.partition, producer: this.#identity });
    request.records = batch.map((entry) => entry.message);
    const response = await retry.attempt(PRODUCE, request);
    if (response instanceof MqError) return response;
    this.#identity.baseSequence = (this.#identity.baseSequence + batch.length) % 2 ** 31;
    return response.partitions[0].baseOffset;
  }

  #stored(batch: Queued[], firstOffset: bigint): void {
    this.#inDoubt = undefined;
    this.#failingSince = undefined;
    this.#topicId = this.topic.id;
    this.#countMax = Math.min(Math.ceil(this.#countMax * 1.25), BATCH_COUNT_MAX);
    this.topic.noteAttempt(this.partition, true);

    let offset = firstOffset;
    for (const entry of batch) {
      entry.send?.resolve({ topic: this.topic.name, partition: this.partition, offset });
      offset++;
    }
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

  #failed(batch: Queued[], error: MqError, began: number): void {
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
    if (error.transient) this.#divertKeyless(began);
    else if (!isDivisible) this.topic.refreshAt = 0;
  }

  /** Keeps the partition from taking other records for a retry, and from storing a late attempt behind them. */
  #beginEpoch(error: MqError): void {
    const last = this.#identity;
    const isUsable = last !== undefined && !error.isStaleProducer && last.producerEpoch < EPOCH_MAX;
    this.#identity = isUsable ? { ...last, producerEpoch: last.producerEpoch + 1, baseSequence: 0 } : undefined;
  }

  /** Takes a failing partition out of the rotation, and in time moves its waiting records that can go anywhere. */
  #divertKeyless(attemptBegan: number): void {
    this.topic.noteAttempt(this.partition, false);
    this.#failingSince ??= attemptBegan;
    if (performance.now() - this.#failingSince < DIVERT_AFTER_MS) return;

    this.topic.refreshIfDue();
    if (!this.topic.hasAvailablePartition) return;
    const diverted = this.#queue.filter(isKeyless);
    this.#queue = this.#queue.filter((entry) => !isKeyless(entry));
    for (const entry of diverted) this.topic.route(entry);
  }
}
