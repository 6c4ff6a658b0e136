/**
 * A client's waits for jobs to end, which share one stream.
 *
 * The broker answers a wait at its timeout. One ticker ends the waits that get no answer, because a timer for each would cost
 * more than the wait itself. The stream and the ticker end when there are no waits, so that they do not keep the process alive.
 */

import { type Brokers, Retry } from "./brokers.js";
import { detached } from "./context.js";
import { withSharedWriter } from "./encoding.js";
import { itemError, type MqError } from "./errors.js";
import {
  AwaitJobsRequest,
  type AwaitJobsResponse,
  type JobAnswer,
  type JobRef,
  JobServiceService,
  type JobWait,
} from "./generated/mq/v1/job_service.js";
import { wholeNumber } from "./options.js";
import { positionText, required } from "./records.js";
import { onAbort } from "./signals.js";
import { hasEnded, JobFailed, type JobStatus, jobStatus } from "./status.js";
import { type Listener, Stream, TICK_MS } from "./stream.js";

const AWAIT_JOBS = withSharedWriter(JobServiceService.awaitJobs, AwaitJobsRequest);

const MESSAGE_WAITS_MAX = 1_000;
/** A longer wait is renewed after this time. The broker keeps an abandoned wait for as long. */
const WAIT_MAX_MS = 60_000;
/** How long the broker may take to answer a shorter wait. Otherwise a timeout of 0 would never see an outcome. */
const ANSWER_WAIT_MIN_MS = 1_000;
/** How late an answer may be before its broker counts as silent. A proxy answers pings itself, and so can hide that. */
const LATENESS_MAX_MS = 10_000;
/** After this many transient errors of a wait in a row, the stream moves on, since its broker may be cut off from the others. */
const REFUSALS_MAX = 20;
/** The stream is closed at this many ticks in a row without a wait. */
const IDLE_TICKS_MAX = 3;

export interface WaitOptions {
  /** Ends the wait with a `DOMException` named `TimeoutError`, and does not cancel the job. The default is no limit. */
  timeoutMs?: number;
  /** Ends the wait with the signal's reason, and does not cancel the job. */
  signal?: AbortSignal;
}

export class Wait {
  readonly deadline: number;
  /** When the wait ends even without an answer. */
  readonly giveUpAt: number;
  /** False while `call` is still enqueueing the job. */
  isStored = true;
  /** When the broker should have answered. It is infinite while the wait is not on the stream. */
  answerDueAt = Number.POSITIVE_INFINITY;
  refusalCount = 0;
  unregister: (() => void) | undefined;

  constructor(
    readonly id: number,
    public job: JobRef,
    timeoutMs: number | undefined,
    readonly ended: (status: JobStatus) => void,
    readonly failed: (error: unknown) => void,
  ) {
    const now = performance.now();
    const lengthMs = timeoutMs === undefined ? Infinity : wholeNumber("timeoutMs", timeoutMs, 0, Number.MAX_SAFE_INTEGER);
    this.deadline = now + lengthMs;
    this.giveUpAt = now + Math.max(lengthMs, ANSWER_WAIT_MIN_MS);
  }
}

export class Waits implements Listener<AwaitJobsResponse> {
  /** By correlation ID. The two lists can also have waits that have ended. */
  readonly #open = new Map<number, Wait>();
  #unsent: Wait[] = [];
  #refused: Wait[] = [];
  #lastId = 0;
  #retry: Retry;
  #stream: Stream<AwaitJobsRequest, AwaitJobsResponse> | undefined;
  #ticker: NodeJS.Timeout | undefined;
  #idleTicksCount = 0;
  #isScheduled = false;

  constructor(readonly brokers: Brokers) {
    this.#retry = new Retry(brokers, { isLongCall: true });
  }

  status(job: JobRef, options: WaitOptions): Promise<JobStatus> {
    return new Promise((resolve, reject) => this.#enlist(this.#add(job, options, resolve, reject)));
  }

  /** If there is a `store` function, it enqueues the job and then calls `stored` or `fail`. The timeout includes that. */
  result(job: JobRef, options: WaitOptions, store?: (wait: Wait) => void): Promise<Buffer | null> {
    return new Promise((resolve, reject) => {
      const ended = (status: JobStatus): void => {
        if (status.state === "succeeded" && status.error === undefined) resolve(status.result);
        else reject(new JobFailed(jobText(job), status));
      };
      const wait = this.#add(job, options, ended, reject);
      if (store === undefined) {
        this.#enlist(wait);
        return;
      }

      wait.isStored = false;
      try {
        store(wait);
      } catch (error) {
        this.fail(wait, error);
      }
    });
  }

  stored(wait: Wait, offset: bigint): void {
    wait.isStored = true;
    wait.job.offset = offset;
    this.#enlist(wait);
  }

  fail(wait: Wait, error: unknown): void {
    if (this.#remove(wait)) wait.failed(error);
  }

  began(): void {
    this.#schedule();
  }

  received({ answers }: AwaitJobsResponse): void {
    for (const answer of answers) {
      const wait = this.#open.get(Number(answer.correlationId));
      if (wait !== undefined) this.#answered(wait, answer);
    }
  }

  disconnected(error: MqError): void {
    this.#stream = undefined;
    this.#unsent = [];
    this.#refused = [];
    for (const wait of this.#open.values()) {
      wait.answerDueAt = Number.POSITIVE_INFINITY;
      wait.refusalCount = 0;
      if (!wait.isStored) continue;
      if (error.transient) this.#enlist(wait);
      else this.fail(wait, error);
    }
    if (this.#unsent.length > 0) this.brokers.warn(`the waits for jobs are reconnecting: ${error.message}`);
  }

  #add(job: JobRef, { timeoutMs, signal }: WaitOptions, ended: Wait["ended"], failed: Wait["failed"]): Wait {
    signal?.throwIfAborted();
    const wait = new Wait(++this.#lastId, job, timeoutMs, ended, failed);
    if (signal !== undefined) wait.unregister = onAbort(signal, () => this.fail(wait, signal.reason));
    this.#open.set(wait.id, wait);
    this.#idleTicksCount = 0;
    this.#ticker ??= detached(() => setInterval(() => this.#tick(), TICK_MS));
    return wait;
  }

  /** Returns false if the wait has already ended. */
  #remove(wait: Wait): boolean {
    wait.unregister?.();
    return this.#open.delete(wait.id);
  }

  #enlist(wait: Wait): void {
    this.#unsent.push(wait);
    this.#schedule();
  }

  /** The waits of one turn of the event loop share a message. */
  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    detached(() => setImmediate(() => this.#sendUnsent()));
  }

  #sendUnsent(): void {
    this.#isScheduled = false;
    while (this.#unsent.length > 0 && (this.#stream?.hasBegun ?? true)) {
      const request = this.#takeRequest();
      if (request.waits.length === 0) continue;
      if (this.#stream === undefined) this.#stream = new Stream(this.#retry, AWAIT_JOBS, request, this);
      else this.#stream.send(request);
    }
  }

  #takeRequest(): AwaitJobsRequest {
    const now = performance.now();
    const waits: JobWait[] = [];
    for (const wait of this.#unsent.splice(0, MESSAGE_WAITS_MAX)) {
      if (!this.#open.has(wait.id)) continue;
      const waitMs = Math.ceil(Math.min(Math.max(wait.deadline - now, 0), WAIT_MAX_MS));
      wait.answerDueAt = now + waitMs;
      waits.push({ correlationId: BigInt(wait.id), job: wait.job, waitMs });
    }
    return { waits };
  }

  #answered(wait: Wait, answer: JobAnswer): void {
    wait.answerDueAt = Number.POSITIVE_INFINITY;
    if (answer.error !== undefined) {
      const error = itemError(answer.error);
      wait.refusalCount++;
      if (error.transient) this.#refused.push(wait);
      else this.fail(wait, error);
      return;
    }

    const status = jobStatus(required(answer.status));
    if (hasEnded(status)) {
      this.#remove(wait);
      wait.ended(status);
    } else if (performance.now() >= wait.deadline) {
      this.#timeOut(wait);
    } else {
      // With its ID alone, the renewed wait could find a later job, and miss the end of this one.
      wait.job.offset ??= status.offset;
      wait.refusalCount = 0;
      this.#enlist(wait);
    }
  }

  #timeOut(wait: Wait): void {
    const problem = wait.isStored
      ? "has not ended within the timeout; it is not cancelled, and may still run"
      : "was not confirmed within the timeout; it may still be stored and run";
    this.fail(wait, new DOMException(`${jobText(wait.job)} ${problem}`, "TimeoutError"));
  }

  #tick(): void {
    if (this.#open.size === 0) {
      if (++this.#idleTicksCount >= IDLE_TICKS_MAX || this.brokers.isClosed) this.#rest();
      return;
    }

    const now = performance.now();
    let shouldLeaveBroker = false;
    for (const wait of this.#open.values()) {
      if (now >= wait.giveUpAt) this.#timeOut(wait);
      else shouldLeaveBroker ||= now > wait.answerDueAt + LATENESS_MAX_MS || wait.refusalCount >= REFUSALS_MAX;
    }
    if (shouldLeaveBroker) this.#stream?.dropAsSilent();
    for (const wait of this.#refused.splice(0)) this.#enlist(wait);
  }

  #rest(): void {
    clearInterval(this.#ticker);
    this.#ticker = undefined;
    this.#stream?.abandon();
    this.#stream = undefined;
    this.#unsent = [];
    this.#refused = [];
    // The old one would make the next stream begin with a pause.
    this.#retry = new Retry(this.brokers, { isLongCall: true });
  }
}

function jobText({ topic, id, partition, offset = 0n }: JobRef): string {
  return id === "" ? `the job at ${positionText({ topic, partition, offset })}` : `the job "${id}" of ${topic}`;
}
