/** A worker's session. A job moves from waiting to running to the acks, and is forgotten when the broker has answered. */

import { randomUUID } from "node:crypto";
import { inspect } from "node:util";
import { ACCEPT, Acks, type Decision, RELEASE, RETURN } from "./acks.js";
import { type Brokers, Retry } from "./brokers.js";
import { type MqError, unconfirmedError } from "./errors.js";
import {
  AckAction,
  type LockedRecords,
  QueueServiceService,
  type WorkRequest,
  type WorkResponse,
  WorkStart,
} from "./generated/mq/v1/queue_service.js";
import type { Ledger, Lost } from "./ledger.js";
import { text, topicNames, wholeNumber } from "./options.js";
import { received, required } from "./records.js";
import { onAbort } from "./signals.js";
import { CLOSE_TIMEOUT_MS, type Listener, Stream, TICK_MS } from "./stream.js";
import { type Job, type JobHandler, Reject, RetryAfter, type WorkOptions } from "./work.js";

/** Lets the broker notice a frozen worker behind a proxy that answers pings itself. */
const HEARTBEAT_TIMEOUT_MS = 60_000;
const HEARTBEAT_INTERVAL_MS = HEARTBEAT_TIMEOUT_MS / 4;
/** The number of characters that a dead letter keeps. */
const REASON_LENGTH_MAX = 200;
/** How long handlers that never wait for I/O may keep the event loop from sending acknowledgements. */
const TURN_MAX_MS = 10;

interface LockedJob {
  job: Job;
  token: Buffer;
  /** The job is returned unless it has begun by then, because its lock might otherwise expire and cost an attempt. */
  beginBy: number;
}

export class Worker implements Listener<WorkResponse> {
  readonly #start: WorkStart;
  readonly #concurrency: number;
  readonly #retry: Retry;
  #stream: Stream<WorkRequest, WorkResponse> | undefined;
  /** Set from the stream's first response until the session is closed. */
  #isOpen = false;
  #heartbeatAt = 0;
  #isTurnPlanned = false;
  #turnEndsAt = 0;

  readonly #waiting: LockedJob[] = [];
  /** Also has the jobs whose handlers have returned, and whose sends are not settled yet. */
  readonly #running = new Set<LockedJob>();
  #handlersCount = 0;
  readonly #acks = new Acks();

  #isStopping = false;
  #hasSentStop = false;
  #hasStopped = false;
  /** Set when no further stream will be opened. */
  #hasEnded = false;
  #giveUpAt: number | undefined;
  #failure: MqError | undefined;
  #finish = (): void => {};

  constructor(
    readonly brokers: Brokers,
    readonly ledger: Ledger,
    options: WorkOptions,
    readonly handler: JobHandler,
  ) {
    if (typeof handler !== "function") throw new TypeError("the handler is not a function");
    this.#concurrency = wholeNumber("concurrency", options.concurrency ?? 1, 1);
    this.#retry = new Retry(brokers);
    this.#start = WorkStart.create({
      group: text("the group", options.group),
      topics: topicNames(options.topics),
      maxOutstandingRecords: options.prefetch === undefined ? 0 : wholeNumber("prefetch", options.prefetch, this.#concurrency),
      holdMs: wholeNumber("holdMs", options.holdMs ?? 0),
      sessionId: randomUUID(),
      heartbeatTimeoutMs: HEARTBEAT_TIMEOUT_MS,
    });
  }

  async run(signal: AbortSignal | undefined): Promise<void> {
    const unregister = onAbort(signal, () => {
      this.#isStopping = true;
      this.#planTurn();
    });
    const ticker = setInterval(() => this.#tick(), TICK_MS);
    await new Promise<void>((resolve) => {
      this.#finish = resolve;
      this.#planTurn();
    });

    clearInterval(ticker);
    unregister();
    this.#stream?.abandon();
    if (this.#failure) throw this.#failure;
    if (this.#acks.heldTokens().length > 0) {
      throw unconfirmedError("the last acknowledgements are unconfirmed, so their jobs may run again");
    }
  }

  received(response: WorkResponse): void {
    if (response.started) this.#isOpen = true;
    else if (response.locked) this.#locked(response.locked);
    else if (response.reclaim) this.#returnWaiting();
    else if (response.stopped) this.#hasStopped = true;

    const lost = response.acked && this.#acks.answered(response.acked);
    if (lost) this.brokers.warn(`a job of ${this.#start.group} may run again: ${lost.message}`);
    this.#planTurn();
  }

  disconnected(error: MqError): void {
    this.#stream = undefined;
    this.#isOpen = false;
    this.#hasSentStop = false;
    this.#hasStopped = false;
    this.#acks.retryAll();
    this.#returnWaiting();

    if (!this.#hasEnded && error.transient) {
      this.brokers.warn(`the worker of ${this.#start.group} is reconnecting: ${error.message}`);
    } else if (!this.#hasEnded) {
      this.#hasEnded = true;
      this.#isStopping = true;
      this.#failure = error;
    }
    this.#planTurn();
  }

  /** The jobs that end in one turn of the event loop share an acknowledgement. */
  #planTurn(): void {
    if (this.#isTurnPlanned) return;
    this.#isTurnPlanned = true;
    setImmediate(() => {
      this.#isTurnPlanned = false;
      this.#turnEndsAt = performance.now() + TURN_MAX_MS;
      if (this.#isFinished()) this.#finish();
      else this.#advance();
    });
  }

  #isFinished(): boolean {
    if (!this.#isStopping || this.#running.size > 0) return false;
    this.#giveUpAt ??= performance.now() + CLOSE_TIMEOUT_MS;
    return (this.#stream === undefined && (this.#hasEnded || this.#acks.isEmpty)) || performance.now() > this.#giveUpAt;
  }

  /** Sends the requests and starts the handlers that the state calls for. */
  #advance(): void {
    if (this.#stream === undefined && !this.#hasEnded) this.#connect();
    if (this.#isStopping) this.#returnWaiting();

    if (this.#isOpen && this.#isStopping && !this.#hasSentStop) {
      this.#hasSentStop = true;
      this.#stream?.send({ stop: {} });
    }
    if (this.#isOpen && !this.#acks.isInFlight) this.#sendAcks();
    if (this.#isOpen && this.#hasStopped && this.#running.size === 0 && this.#acks.isEmpty) {
      this.#isOpen = false;
      this.#hasEnded = true;
      this.#stream?.send({ close: {} });
      this.#stream?.halfClose();
    }
    this.#startHandlers();
  }

  #connect(): void {
    this.#start.streamNumber++;
    const start = {
      ...this.#start,
      concurrency: this.#isStopping ? 0 : this.#concurrency,
      heldLockTokens: this.#acks.heldTokens().concat([...this.#running].map(({ token }) => token)),
    };
    this.#stream = new Stream(this.#retry, QueueServiceService.work, { start }, this);
  }

  #locked({ topicPartition, deliveries, lockMs }: LockedRecords): void {
    const expiresAt = new Date(Date.now() + lockMs);
    const beginBy = performance.now() + lockMs / 2;
    for (const { record, attempt, lockToken } of deliveries) {
      const job = Object.assign(received(required(topicPartition), required(record)), { attempt, expiresAt });
      this.#waiting.push({ job, token: lockToken, beginBy });
    }
  }

  #startHandlers(): void {
    while (this.#waiting.length > 0 && this.#handlersCount < this.#concurrency && !this.#isStopping) {
      if (performance.now() > this.#turnEndsAt) {
        this.#planTurn();
        return;
      }
      void this.#handle(required(this.#waiting.shift()));
    }
  }

  async #handle(locked: LockedJob): Promise<void> {
    this.#running.add(locked);
    this.#handlersCount++;
    const before = this.ledger.mark();
    let thrown: Lost;
    try {
      // A handler that throws at once must not start the next one from within this call.
      await (async () => this.handler(locked.job))();
    } catch (error) {
      thrown = { error };
    }

    this.ledger.afterSends(before, (lost) => {
      const failure = lost ?? thrown;
      this.#running.delete(locked);
      this.#acks.add(locked.token, failure ? this.#decide(locked.job, failure.error) : ACCEPT);
      this.#planTurn();
    });
    // The next job need not wait for this one's sends.
    this.#handlersCount--;
    this.#startHandlers();
  }

  #decide(job: Job, error: unknown): Decision {
    if (error instanceof RetryAfter) return { ...RELEASE, delayMs: error.delayMs };
    if (error instanceof Reject) return { action: AckAction.ACK_ACTION_REJECT, reason: error.message.slice(0, REASON_LENGTH_MAX) };
    this.brokers.warn(`attempt ${job.attempt} of ${job.topic}/${job.partition}@${job.offset} has failed: ${inspect(error)}`);
    return RELEASE;
  }

  #tick(): void {
    const now = performance.now();
    if (this.#waiting.length > 0 && now > this.#waiting[0].beginBy) this.#returnWaiting();
    if (this.#isStopping) this.#planTurn();
    if (!this.#isOpen) return;

    // Acknowledgements do not wait longer than a tick for those in flight, which an unavailable partition may hold up.
    this.#acks.retryRefused();
    this.#sendAcks();
    if (now > this.#heartbeatAt) {
      this.#heartbeatAt = now + HEARTBEAT_INTERVAL_MS;
      this.#stream?.send({ heartbeat: {} });
    }
  }

  #sendAcks(): void {
    for (const request of this.#acks.takeRequests()) this.#stream?.send(request);
  }

  /** Gives back the jobs that no handler has seen. No attempt is counted for them. */
  #returnWaiting(): void {
    for (const { token } of this.#waiting.splice(0)) this.#acks.add(token, RETURN);
  }
}
