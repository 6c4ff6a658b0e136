/** Chooses the partitions for the records of `send`. A record waits here until the topic is described, and then in a lane. */

import { type Brokers, Retry } from "./brokers.js";
import { detached } from "./context.js";
import { MqError } from "./errors.js";
import { AdminServiceService, type Topic as Description } from "./generated/mq/v1/admin_service.js";
import { InitProducerRequest, ProducerServiceService } from "./generated/mq/v1/producer_service.js";
import { expire, fail, isKeyless, Lane, type Queued, type Router } from "./lane.js";
import { ANY_PARTITION, required } from "./records.js";
import type { Sender } from "./sender.js";

/** How long a topic's description is trusted while no request fails. */
const REFRESH_INTERVAL_MS = 10_000;
/** The most that goes to one partition in a row, of the records without a key. */
const STICKY_BYTES = 64 << 10;

export class Topic implements Router {
  id = "";
  refreshAt = 0;
  /** Has an element for each partition, and is empty until the topic has been described. */
  #isAvailable: boolean[] = [];
  #unrouted: Queued[] = [];
  readonly #lanes = new Map<number, Lane>();
  #isDescribing = false;
  /** The partition for records without a key. */
  #sticky = 0;
  #stickySentBytes = 0;
  #producerId = 0n;
  #producerIdRequest: Promise<bigint | MqError> | undefined;

  /** `forget` is called if the topic could not be described, and holds nothing. */
  constructor(
    readonly brokers: Brokers,
    readonly sender: Sender,
    readonly name: string,
    readonly forget: () => void,
  ) {}

  add(entry: Queued): void {
    if (this.#isAvailable.length > 0) this.route(entry);
    else this.#unrouted.push(entry);
    this.refreshIfDue();
  }

  route(entry: Queued): void {
    let { partition } = entry;
    if (isKeyless(entry)) {
      partition = this.#sticky;
      this.#stickySentBytes += entry.sizeBytes;
      if (this.#stickySentBytes >= STICKY_BYTES) this.#advanceSticky();
    } else if (partition === ANY_PARTITION) {
      partition = (murmur2(required(entry.message.key)) & 0x7fffffff) % this.#isAvailable.length;
    }

    let lane = this.#lanes.get(partition);
    if (lane === undefined) {
      lane = new Lane(this, partition);
      this.#lanes.set(partition, lane);
    }
    lane.add(entry);
  }

  get hasAvailablePartition(): boolean {
    return this.#isAvailable[this.#sticky];
  }

  noteAttempt(partition: number, hasSucceeded: boolean): void {
    if (partition < this.#isAvailable.length) this.#isAvailable[partition] = hasSucceeded;
    if (partition === this.#sticky) this.#advanceSticky();
  }

  refreshIfDue(): void {
    if (!this.#isDescribing && performance.now() >= this.refreshAt) void detached(() => this.#refresh());
  }

  async describe(retry: Retry): Promise<Description | MqError> {
    const response = await retry.attempt(AdminServiceService.describeTopic, { topic: this.name });
    return response instanceof MqError ? response.withOutcome(false) : required(response.topic);
  }

  async producerIdAfter(retry: Retry, lastId: bigint): Promise<bigint | MqError> {
    if (this.#producerId !== lastId) return this.#producerId;
    this.#producerIdRequest ??= retry
      .attempt(ProducerServiceService.initProducer, InitProducerRequest.create())
      .then((response) => {
        this.#producerIdRequest = undefined;
        if (response instanceof MqError) return response.withOutcome(false);
        this.#producerId = response.producerId;
        return response.producerId;
      });
    return this.#producerIdRequest;
  }

  async #refresh(): Promise<void> {
    this.#isDescribing = true;
    const retry = new Retry(this.brokers);
    do {
      await retry.wait();
      const result = await this.describe(retry);
      if (!(result instanceof MqError)) this.#update(result);
      else if (result.transient) this.#unrouted = expire(this.#unrouted, result);
      else fail(this.#unrouted.splice(0), result);
    } while (this.#unrouted.length > 0);

    this.#isDescribing = false;
    this.refreshAt = performance.now() + REFRESH_INTERVAL_MS;
    if (this.#isAvailable.length === 0) this.forget();
  }

  #update(description: Description): void {
    this.id = description.topicId.toString("hex");
    this.#isAvailable = description.partitions.map(({ leaderId, replicas }) => leaderId !== 0 && replicas.some((it) => it.inSync));

    // A random start keeps short-lived programs from all writing to partition 0.
    this.#sticky = Math.floor(Math.random() * this.#isAvailable.length);
    this.#advanceSticky();
    for (const entry of this.#unrouted.splice(0)) this.route(entry);
  }

  /** Moves to the next available partition, if there is one. */
  #advanceSticky(): void {
    this.#stickySentBytes = 0;
    const next = this.#isAvailable.indexOf(true, this.#sticky + 1);
    const found = next >= 0 ? next : this.#isAvailable.indexOf(true);
    if (found >= 0) this.#sticky = found;
  }
}

/** The hash by which brokers and Kafka's clients choose the partition of a key. */
function murmur2(key: Buffer): number {
  const factor = 0x5bd1e995;
  const restLength = key.length % 4;
  let hash = 0x9747b28c ^ key.length;
  for (let at = 0; at + 4 <= key.length; at += 4) {
    const word = Math.imul(key.readInt32LE(at), factor);
    hash = Math.imul(hash, factor) ^ Math.imul(word ^ (word >>> 24), factor);
  }

  if (restLength > 0) hash = Math.imul(hash ^ key.readUIntLE(key.length - restLength, restLength), factor);
  hash = Math.imul(hash ^ (hash >>> 13), factor);
  return hash ^ (hash >>> 15);
}
