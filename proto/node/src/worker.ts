/** A worker's session: keeps a stream open, passes jobs and acknowledgements through it, and closes it gracefully. */

import { AsyncResource } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import { Acks } from "./acks.js";
import { type Brokers, Retry } from "./brokers.js";
import { withSharedWriter } from "./encoding.js";
import { type MqError, unconfirmedError } from "./errors.js";
import { QueueServiceService, WorkRequest, type WorkResponse, WorkStart } from "./generated/mq/v1/queue_service.js";
import { withHandlerHook } from "./hooks.js";
import { Jobs, type Session } from "./jobs.js";
import { text, topicNames, wholeNumber } from "./options.js";
import { Reports } from "./reports.js";
import { onAbort } from "./signals.js";
import { CLOSE_TIMEOUT_MS, type Listener, Stream, TICK_MS } from "./stream.js";
import type { JobHandler, WorkOptions } from "./work.js";

const WORK = withSharedWriter(QueueServiceService.work, WorkRequest);

/** Lets the broker notice a frozen worker behind a proxy that answers pings itself. */
const HEARTBEAT_TIMEOUT_MS = 60_000;
const HEARTBEAT_INTERVAL_MS = HEARTBEAT_TIMEOUT_MS / 4;
/** A worker that holds jobs must leave a silent broker well before its session ends, which is about 12 s later. */
const SILENCE_CHECK_INTERVAL_MS = 1_000;
const SILENT_CHECKS_MAX = 3;

export class Worker implements Listener<WorkResponse>, Session {
  readonly acks = new Acks();
  readonly reports: Reports;
  readonly concurrency: number;
  readonly #jobs: Jobs;
  /** Handlers run in the context of the call of `work`, and not in that of whatever has woken the worker. */
  readonly #context = new AsyncResource("MqWorker");
  #isTurnPlanned = false;

  readonly #start: WorkStart;
  readonly #retry: Retry;
  #stream: Stream<WorkRequest, WorkResponse> | undefined;
  /** Set from the stream's first response until the session is closed. */
  #isOpen = false;
  #heartbeatAt = 0;
  /** The checks since the last response. Unlike the time since then, they do not add up while the worker itself stalls. */
  #checksCount = 0;

  isStopping = false;
  readonly #stopTimeoutMs: number;
  /** When a stop returns the running jobs. */
  #stopDeadline = Number.POSITIVE_INFINITY;
  #hasSentStop = false;
  #hasStopped = false;
  /** Set when no further stream will be opened. */
  #hasEnded = false;
  #giveUpAt: number | undefined;
  #failure: MqError | undefined;
  #finish = (): void => {};

  constructor(
    readonly brokers: Brokers,
    options: WorkOptions,
    handler: JobHandler,
  ) {
    this.#jobs = new Jobs(this, withHandlerHook(brokers.settings.hooks.handle, options.group, handler));
    this.reports = new Reports(brokers, options.group);
    this.concurrency = wholeNumber("concurrency", options.concurrency ?? 1, 1);
    const { stopTimeoutMs } = options;
    this.#stopTimeoutMs = stopTimeoutMs === undefined ? Number.POSITIVE_INFINITY : wholeNumber("stopTimeoutMs", stopTimeoutMs);
    this.#retry = new Retry(brokers, { isLongCall: true });
    this.#start = WorkStart.create({
      group: text("the group", options.group),
      topics: topicNames(options.topics),
      maxOutstandingRecords: options.prefetch === undefined ? 0 : wholeNumber("prefetch", options.prefetch, this.concurrency),
      holdMs: wholeNumber("holdMs", options.holdMs ?? 0),
      sessionId: randomUUID(),
      heartbeatTimeoutMs: HEARTBEAT_TIMEOUT_MS,
    });
  }

  async run(signal: AbortSignal | undefined): Promise<void> {
    const unregister = onAbort(signal, () => this.#beginStopping());
    const ticker = setInterval(() => this.#tick(), TICK_MS);
    const silenceChecker = setInterval(() => this.#checkForSilence(), SILENCE_CHECK_INTERVAL_MS);
    await new Promise<void>((resolve) => {
      this.#finish = resolve;
      this.planTurn();
    });

    clearInterval(ticker);
    clearInterval(silenceChecker);
    unregister();
    this.#stream?.abandon();
    if (this.#failure) throw this.#failure;
    if (this.acks.heldTokens().length > 0) {
      throw unconfirmedError("the last acknowledgements are unconfirmed, so their jobs may run again");
    }
  }

  received(response: WorkResponse): void {
    this.#checksCount = 0;
    if (response.started) this.#isOpen = true;
    else if (response.locked) this.#jobs.add(response.locked);
    else if (response.lost) this.#jobs.lose(response.lost);
    else if (response.reclaim) this.#jobs.returnWaiting();
    else if (response.stopped) this.#hasStopped = true;

    const lost = response.acked && this.acks.answered(response.acked);
    if (lost) this.warn(`a job of ${this.#start.group} may run again: ${lost.message}`);
    this.planTurn();
  }

  disconnected(error: MqError): void {
    this.#stream = undefined;
    this.#isOpen = false;
    this.#hasSentStop = false;
    this.#hasStopped = false;
    this.acks.retryAll();
    this.#jobs.returnWaiting();

    if (!this.#hasEnded && error.transient) {
      this.warn(`the worker of ${this.#start.group} is reconnecting: ${error.message}`);
    } else if (!this.#hasEnded) {
      this.#hasEnded = true;
      this.#failure = error;
      this.#jobs.loseAll();
      this.#beginStopping();
    }
    this.planTurn();
  }

  warn(problem: string): void {
    this.brokers.warn(problem);
  }

  /** The jobs that end in one turn of the event loop share an acknowledgement. */
  planTurn(): void {
    if (this.#isTurnPlanned) return;
    this.#isTurnPlanned = true;
    setImmediate(() => this.#context.runInAsyncScope(this.#turn, this));
  }

  #turn(): void {
    this.#isTurnPlanned = false;
    if (performance.now() >= this.#stopDeadline) this.#jobs.returnRunning();
    if (this.#isFinished()) this.#finish();
    else this.#advance();
  }

  #beginStopping(): void {
    this.isStopping = true;
    this.#stopDeadline = Math.min(this.#stopDeadline, performance.now() + this.#stopTimeoutMs);
    this.planTurn();
  }

  #isFinished(): boolean {
    if (!this.isStopping || this.#jobs.hasRunning) return false;
    this.#giveUpAt ??= performance.now() + CLOSE_TIMEOUT_MS;
    return (this.#stream === undefined && (this.#hasEnded || this.acks.isEmpty)) || performance.now() > this.#giveUpAt;
  }

  /** Sends the requests and starts the handlers that the state calls for. */
  #advance(): void {
    if (this.#stream === undefined && !this.#hasEnded) this.#connect();
    if (this.isStopping) this.#jobs.returnWaiting();

    if (this.#isOpen && this.isStopping && !this.#hasSentStop) {
      this.#hasSentStop = true;
      this.#stream?.send({ stop: {} });
    }
    if (this.#isOpen && !this.acks.isInFlight) this.#sendAcks();
    if (this.#isOpen && this.#hasStopped && !this.#jobs.hasRunning && this.acks.isEmpty) {
      this.#isOpen = false;
      this.#hasEnded = true;
      this.#stream?.send({ close: {} });
      this.#stream?.halfClose();
    }
    this.#jobs.beginTurn();
  }

  #connect(): void {
    this.#checksCount = 0;
    this.#start.streamNumber++;
    const start = {
      ...this.#start,
      concurrency: this.isStopping ? 0 : this.concurrency,
      heldLockTokens: this.acks.heldTokens().concat(this.#jobs.runningTokens()),
    };
    this.#stream = new Stream(this.#retry, WORK, { start }, this);
  }

  #tick(): void {
    const now = performance.now();
    this.#jobs.checkDeadlines(now);
    if (this.isStopping) this.planTurn();
    if (!this.#isOpen) return;

    // Acknowledgements do not wait longer than a tick for those in flight, which an unavailable partition may hold up.
    this.acks.retryRefused();
    this.#sendAcks();
    if (now > this.#heartbeatAt) {
      this.#heartbeatAt = now + HEARTBEAT_INTERVAL_MS;
      this.#stream?.send({ heartbeat: {} });
    }
  }

  #checkForSilence(): void {
    const isIdle = this.#jobs.isEmpty && this.acks.isEmpty;
    if (isIdle || !this.#stream?.hasBegun) {
      this.#checksCount = 0;
      return;
    }

    // The interval before the first check has had a response, or the start of the stream.
    const silentCount = this.#checksCount++;
    if (silentCount >= SILENT_CHECKS_MAX) this.#stream.dropAsSilent();
    else if (silentCount > 0 && this.#isOpen) this.#stream.send({ heartbeat: {} });
  }

  #sendAcks(): void {
    for (const request of this.acks.takeRequests()) this.#stream?.send(request);
  }
}
