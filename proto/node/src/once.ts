/**
 * The calls of `sendOnce`, and atomic calls without offsets, from their queue to their outcome.
 *
 * The calls have no order, so any number of them can be in flight. Calls that fail in the same way at the same time are retried
 * together, and one timer watches the deadlines of all, because a timer for each would cost more than the call itself.
 */

import { Retry } from "./brokers.js";
import { detached } from "./context.js";
import { closedError, MqError } from "./errors.js";
import type { ProduceOnceRequest, ProduceOnceResponse, TopicRecords } from "./generated/mq/v1/producer_service.js";
import type { Stored } from "./keyed.js";
import { recordSizeBytes } from "./records.js";
import { ITEM_OVERHEAD_BYTES, type Item, type SharedRequest } from "./request.js";
import type { Settler } from "./send.js";
import type { Sender, Source } from "./sender.js";
import { onAbort } from "./signals.js";

export function storedAt(topics: readonly string[], { partitions, offsets, isRepeat }: ProduceOnceResponse): Stored {
  return { positions: topics.map((topic, index) => ({ topic, partition: partitions[index], offset: offsets[index] })), isRepeat };
}

function runSizeBytes({ topic, records }: TopicRecords): number {
  return records.reduce((sum, record) => sum + recordSizeBytes(record), topic.length);
}

export class KeyedCall implements Item<ProduceOnceResponse> {
  readonly sizeBytes: number;
  deadline = 0;
  /** Undefined once the call is settled. */
  message: ProduceOnceRequest | undefined;
  /** Set while the call is in a request. */
  attempt: Attempt | undefined;
  lastError: MqError | undefined;
  #isInDoubt = false;
  #send: Settler<Stored> | undefined;
  #unregister: (() => void) | undefined;

  /** `topics` has an element for each record of the message. */
  constructor(
    readonly calls: KeyedCalls,
    message: ProduceOnceRequest,
    readonly topics: readonly string[],
  ) {
    this.message = message;
    this.sizeBytes = ITEM_OVERHEAD_BYTES + message.idempotencyKey.length + runSizeBytes(message);
    for (const run of message.atomicWrites) this.sizeBytes += runSizeBytes(run);
  }

  start(send: Settler<Stored>, signal: AbortSignal | undefined): void {
    this.#send = send;
    if (signal) this.#unregister = onAbort(signal, () => this.#settle()?.reject(signal.reason));
    this.calls.add(this);
  }

  succeeded(response: ProduceOnceResponse): void {
    this.attempt?.retry.succeeded();
    this.#settle()?.resolve(storedAt(this.topics, response));
  }

  failed(error: MqError): void {
    const { attempt } = this;
    if (attempt === undefined) return;
    this.attempt = undefined;
    this.#isInDoubt ||= error.outcomeUnknown;
    this.lastError = error;

    if (this.calls.sender.brokers.isClosed) {
      this.giveUp(closedError());
      return;
    }
    const queue = error.transient ? attempt.queueAfter(error) : undefined;
    if (queue !== undefined && performance.now() + queue.retry.longestPauseMs < this.deadline) queue.addPaused(this);
    else this.giveUp(error);
  }

  returned(): void {
    this.attempt?.origin.add(this);
    this.attempt = undefined;
  }

  giveUp(error: MqError): void {
    const mayBeStored = this.#isInDoubt || this.attempt !== undefined;
    this.#settle()?.reject(error.withOutcome(mayBeStored));
  }

  /** Returns whom to tell the outcome, unless the call is already settled. */
  #settle(): Settler<Stored> | undefined {
    const send = this.#send;
    this.#send = undefined;
    this.message = undefined;
    this.attempt = undefined;
    this.#unregister?.();
    this.calls.remove(this);
    return send;
  }
}

/** The calls of one queue that are in the same request. */
class Attempt {
  readonly retry: Retry;
  /** The queues for the failures of the present response, by their kind. */
  #retries: Map<string, CallQueue> | undefined;

  constructor(readonly origin: CallQueue) {
    this.retry = origin.retry.copy();
  }

  /** The queue that pauses after this transient error. */
  queueAfter(error: MqError): CallQueue {
    if (this.#retries === undefined) {
      this.#retries = new Map();
      queueMicrotask(() => this.#resumeAfterPauses());
    }

    const kind = `${error.reason} ${error.retryAfterMs}`;
    let queue = this.#retries.get(kind);
    if (queue === undefined) {
      queue = new CallQueue(this.origin.sender, this.retry.copy());
      queue.retry.failed(error);
      this.#retries.set(kind, queue);
    }
    return queue;
  }

  #resumeAfterPauses(): void {
    for (const queue of this.#retries?.values() ?? []) void queue.resumeAfterPause();
    this.#retries = undefined;
  }
}

/** Calls that wait for a request to the same broker. */
class CallQueue implements Source {
  readonly #calls: KeyedCall[] = [];

  constructor(
    readonly sender: Sender,
    readonly retry: Retry,
  ) {}

  add(call: KeyedCall): void {
    this.#calls.push(call);
    this.sender.offer(this);
  }

  /** The call waits for `resumeAfterPause`. */
  addPaused(call: KeyedCall): void {
    this.#calls.push(call);
  }

  async resumeAfterPause(): Promise<void> {
    if (this.#calls.length === 0) return;
    await this.retry.wait();
    this.sender.offer(this);
  }

  fill(request: SharedRequest): boolean {
    const attempt = new Attempt(this);
    let count = 0;
    for (const call of this.#calls) {
      if (call.message !== undefined) {
        if (!request.reserve(call.sizeBytes)) break;
        call.attempt = attempt;
        request.addCall(call.message, call);
      }
      count++;
    }

    this.#calls.splice(0, count);
    return this.#calls.length > 0;
  }

  noteSilence(error: MqError): void {
    for (const call of this.#calls) call.lastError = error;
  }
}

export class KeyedCalls {
  /** The queue for first attempts. */
  readonly #queue: CallQueue;
  /** In the order of their deadlines, because all calls have the client's timeout. */
  readonly #unsettled = new Set<KeyedCall>();
  #timer: NodeJS.Timeout | undefined;

  constructor(readonly sender: Sender) {
    this.#queue = new CallQueue(sender, new Retry(sender.brokers));
  }

  add(call: KeyedCall): void {
    const { timeoutMs } = this.sender.brokers.settings;
    call.deadline = performance.now() + timeoutMs;
    this.#unsettled.add(call);
    this.#timer ??= detached(() => setTimeout(() => this.#expire(), timeoutMs));
    this.#queue.add(call);
  }

  remove(call: KeyedCall): void {
    this.#unsettled.delete(call);
    if (this.#unsettled.size > 0) return;

    // A timer would keep the process from ending.
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }

  #expire(): void {
    const problem = `the call was not confirmed within ${this.sender.brokers.settings.timeoutMs} ms (timeoutMs)`;
    const timedOut = new MqError("DEADLINE_EXCEEDED", problem, { transient: true });
    const now = performance.now();
    for (const call of this.#unsettled) {
      if (call.deadline > now) {
        // A hook that has heard of an expired call can have made a new one, with a new timer.
        clearTimeout(this.#timer);
        this.#timer = setTimeout(() => this.#expire(), call.deadline - now);
        return;
      }
      call.giveUp(call.lastError ?? timedOut);
    }
  }
}
