/** Keeps a consumer's place in its group: reconnects, commits, and releases partitions while the program is busy. */

import { randomUUID } from "node:crypto";
import { type Brokers, Retry } from "./brokers.js";
import { itemError, MqError, unconfirmedError } from "./errors.js";
import type { ItemError } from "./generated/mq/v1/error.js";
import {
  type Assigned,
  GroupServiceService,
  ReceiveRequest,
  type ReceiveResponse,
  type ReceiveStart,
  type Revoked,
} from "./generated/mq/v1/group_service.js";
import type { Record as Message, TopicPartition } from "./generated/mq/v1/record.js";
import { required } from "./records.js";
import { Changes, CLOSE_TIMEOUT_MS, type Listener, Stream, TICK_MS } from "./stream.js";

/** One assignment. Its positions are next offsets, and committed <= finished. */
interface Partition {
  name: TopicPartition;
  committed: bigint;
  finished: bigint;
}

/** The rest of one response. */
export interface Batch {
  streamNumber: bigint;
  partition: Partition;
  records: Message[];
  nextOffset: bigint;
  isInterrupted: boolean;
}

/** Has the topic's id, because offsets mean nothing in a new topic of the same name. */
function keyOf(name: TopicPartition): string {
  return `${name.topicId.toString("hex")}/${name.partition}`;
}

export class Member implements Listener<ReceiveResponse> {
  readonly changes = new Changes();
  hasJoined = false;
  isClosing = false;
  hasEnded = false;
  failure: MqError | undefined;

  readonly #start: ReceiveStart;
  readonly #retry: Retry;
  readonly #ticker = setInterval(() => this.#tick(), TICK_MS);
  #stream: Stream<ReceiveRequest, ReceiveResponse> | undefined;
  /** Set from the stream's first response until it is half-closed. */
  #isOpen = false;
  #hasLeft = false;
  #giveUpAt: number | undefined;

  readonly #partitions = new Map<string, Partition>();
  readonly #uncommitted = new Set<Partition>();
  readonly #revoked = new Set<Partition>();
  #inbox: Batch[] = [];
  #inHand: Batch | undefined;
  /** The offsets of the one commit in flight. After a failure, they are cleared by the next tick. */
  #committing: Map<Partition, bigint> | undefined;
  #hasCommitFailed = false;
  /** Whether the member was removed for the program's speed, and has committed nothing since. */
  #wasTooSlow = false;

  constructor(brokers: Brokers, start: ReceiveStart) {
    this.#start = { ...start, manual: true, memberId: randomUUID() };
    this.#retry = new Retry(brokers, { isLongCall: true });
    this.#advance();
  }

  /** Waits for the next batch, which must be given back with `handled`. Returns nothing once the member is closing. */
  async take(): Promise<Batch | undefined> {
    await this.changes.until(() => this.isClosing || this.#takeNow());
    return this.#inHand;
  }

  handled(count: number): void {
    const batch = required(this.#inHand);
    this.#inHand = undefined;
    if (count > 0 && this.#owns(batch.partition)) {
      batch.partition.finished = count === batch.records.length ? batch.nextOffset : batch.records[count - 1].offset + 1n;
      this.#uncommitted.add(batch.partition);
    }
    if (this.#isOpen && batch.streamNumber === this.#start.streamNumber) this.#inbox.unshift(batch);
    this.#advance();
  }

  beginClosing(failure?: MqError): void {
    this.isClosing = true;
    this.failure ??= failure;
    this.#interrupt();
    queueMicrotask(() => this.#advance());
  }

  received(response: ReceiveResponse): void {
    if (this.#hasLeft) return;
    if (response.assigned) this.#assigned(response.assigned);
    else if (response.revoked) this.#revoke(response.revoked);
    else if (response.committed) this.#committed(response.committed.error);
    else if (!this.#isOpen) this.#end(new MqError("UNIMPLEMENTED", "consumers need brokers of version 0.15 or later"));
    else if (response.topicPartition) this.#enqueue(response.topicPartition, response);
    this.#advance();
  }

  disconnected(error: MqError): void {
    this.#stream = undefined;
    this.#isOpen = false;
    this.#inbox = [];
    this.#committing = undefined;
    this.#hasCommitFailed = false;
    // Without a stream, the member would not hear that it has lost a partition.
    this.#interrupt();

    if (!this.#hasLeft && (error.transient || error.isLostMembership)) {
      this.#warn(`reconnecting: ${error.message}`);
      if (error.isLostMembership) {
        this.#start.memberId = randomUUID();
        for (const partition of this.#partitions.values()) this.#lose(partition);
      }
    } else if (!this.#hasLeft) {
      this.#hasLeft = true;
      this.beginClosing(error);
    }
    this.#advance();
  }

  #tick(): void {
    if (this.#hasCommitFailed) this.#committing = undefined;
    this.#hasCommitFailed = false;
    this.#advance();
  }

  /** Sends what the state calls for. */
  #advance(): void {
    this.changes.notify();
    const isDone = this.isClosing && this.#inHand === undefined;
    if (isDone) {
      this.#giveUpAt ??= performance.now() + CLOSE_TIMEOUT_MS;
      const hasNothingToSend = this.#hasLeft || this.#uncommitted.size === 0;
      if ((this.#stream === undefined && hasNothingToSend) || performance.now() > this.#giveUpAt) this.#end();
    }

    // A removed member whose program hangs would take partitions from the others again.
    const mayJoin = this.#partitions.size > 0 || this.#inHand === undefined;
    if (this.#stream === undefined && !this.#hasLeft && mayJoin) this.#connect();
    if (!this.#isOpen) return;

    this.#commit();
    this.#release();
    if (isDone && this.#uncommitted.size === 0) {
      this.#isOpen = false;
      this.#hasLeft = true;
      this.#stream?.halfClose();
    }
  }

  #end(failure?: MqError): void {
    clearInterval(this.#ticker);
    this.#stream?.abandon();
    this.#isOpen = false;
    this.#hasLeft = true;
    this.isClosing = true;
    this.hasEnded = true;
    this.failure ??= failure;
    if (this.#uncommitted.size > 0) {
      this.failure ??= unconfirmedError("the last commit is unconfirmed, so its records may be delivered again");
    }
  }

  #connect(): void {
    // The positions hold only while the member stays in its group, so a removal must be reported.
    const header = this.#partitions.size > 0 ? "mq-resume-member" : undefined;
    this.#start.streamNumber++;
    this.#stream = new Stream(this.#retry, GroupServiceService.receive, { start: { ...this.#start } }, this, header);
  }

  #commit(): void {
    if (this.#committing !== undefined || this.#uncommitted.size === 0) return;
    const partitions = [...this.#uncommitted];
    this.#committing = new Map(partitions.map((partition) => [partition, partition.finished]));
    const offsets = partitions.map(({ name, finished }) => ({ topicPartition: name, nextOffset: finished }));
    this.#stream?.send(ReceiveRequest.create({ commit: { offsets } }));
  }

  /** Gives up the revoked partitions of which the program has no uncommitted records. */
  #release(): void {
    const released = [...this.#revoked].filter((it) => !this.#uncommitted.has(it) && this.#inHand?.partition !== it);
    for (const partition of released) this.#forget(partition);
    if (released.length > 0) this.#stream?.send({ release: { partitions: released.map(({ name }) => name) } });
  }

  #enqueue(name: TopicPartition, { records, nextOffset }: ReceiveResponse): void {
    const partition = this.#partitions.get(keyOf(name));
    if (partition === undefined) this.#stream?.send({ processed: {} });
    else this.#inbox.push({ streamNumber: this.#start.streamNumber, partition, records, nextOffset, isInterrupted: false });
  }

  #takeNow(): boolean {
    while (this.#isOpen && this.#inHand === undefined && this.#inbox.length > 0) {
      const batch = required(this.#inbox.shift());
      const { partition } = batch;
      // A new stream begins at the committed offset, and so repeats the records that were finished since.
      batch.records = batch.records.filter(({ offset }) => offset >= partition.finished);
      if (this.#owns(partition) && !this.#revoked.has(partition) && batch.records.length > 0) this.#inHand = batch;
      else this.#stream?.send({ processed: {} });
    }
    return this.#inHand !== undefined;
  }

  #assigned({ added }: Assigned): void {
    // The first response of a stream lists the partitions that the member has kept.
    const missing = new Set(this.#isOpen ? [] : this.#partitions.values());
    for (const { topicPartition, nextOffset } of added) {
      const name = required(topicPartition);
      const kept = this.#partitions.get(keyOf(name));
      if (kept !== undefined && missing.delete(kept) && kept.committed <= nextOffset && nextOffset <= kept.finished) {
        this.#revoked.delete(kept);
        continue;
      }
      if (kept !== undefined) this.#lose(kept); // another member or an operator has moved the offset
      this.#partitions.set(keyOf(name), { name, committed: nextOffset, finished: nextOffset });
    }
    for (const partition of missing) this.#lose(partition);
    this.#isOpen = true;
    this.hasJoined = true;
  }

  #revoke({ partitions, lost }: Revoked): void {
    for (const name of partitions) {
      const partition = this.#partitions.get(keyOf(name));
      if (partition === undefined) continue;
      if (this.#inHand?.partition === partition) this.#interrupt();
      if (lost) this.#lose(partition);
      else this.#revoked.add(partition);
    }
  }

  #committed(item: ItemError | undefined): void {
    if (item !== undefined) {
      this.#hasCommitFailed = true;
      const error = itemError(item);
      // After a loss, the stream says which partitions are gone, and the next commit leaves them out.
      if (!error.transient && !error.isLostMembership) {
        this.#uncommitted.clear();
        this.beginClosing(error);
      }
      return;
    }

    for (const [partition, offset] of this.#committing ?? []) {
      partition.committed = offset;
      if (partition.finished === offset) this.#uncommitted.delete(partition);
    }
    this.#committing = undefined;
    this.#wasTooSlow = false;
  }

  #lose(partition: Partition): void {
    const isInHand = this.#inHand?.partition === partition;
    if (isInHand) this.#interrupt();
    if (isInHand || this.#uncommitted.has(partition)) {
      this.#warn(`lost ${partition.name.topic}/${partition.name.partition}, whose last records may be delivered again`);
    }

    // Slow members that kept joining would remove each other for ever, so the second time in a row is fatal.
    if (isInHand && this.#revoked.has(partition)) {
      if (this.#wasTooSlow)
        this.beginClosing(new MqError("UNKNOWN_MEMBER", "a record takes longer than rebalanceTimeoutMs; raise that"));
      this.#wasTooSlow = true;
    }
    this.#forget(partition);
  }

  #forget(partition: Partition): void {
    this.#partitions.delete(keyOf(partition.name));
    this.#uncommitted.delete(partition);
    this.#revoked.delete(partition);
  }

  #interrupt(): void {
    if (this.#inHand !== undefined) this.#inHand.isInterrupted = true;
  }

  #owns(partition: Partition): boolean {
    return this.#partitions.get(keyOf(partition.name)) === partition;
  }

  #warn(problem: string): void {
    this.#retry.brokers.warn(`the consumer of ${this.#start.group}: ${problem}`);
  }
}
