/**
 * Sends the named jobs of one topic, from their call until their outcome.
 *
 * The jobs of one turn of the event loop share a request, and so do those that arrive while the requests in flight are at their
 * limit. Jobs with the same ID must keep their order, or an older one could replace a newer one. So a job waits while an earlier
 * one with its ID is in another request, or is being retried.
 */

import { type Brokers, Retry } from "./brokers.js";
import { detached } from "./context.js";
import { withSharedWriter } from "./encoding.js";
import { itemError, MqError, unconfirmedError } from "./errors.js";
import { type EnqueuedJob, EnqueueRequest, JobServiceService, type NewJob } from "./generated/mq/v1/job_service.js";
import type { Settler } from "./send.js";

const ENQUEUE = withSharedWriter(JobServiceService.enqueue, EnqueueRequest);

const REQUEST_JOBS_MAX = 1_000;
const REQUEST_BYTES_MAX = 1 << 20;
/** Besides one request with retries. */
const REQUESTS_IN_FLIGHT_MAX = 4;
/** The shortest timeout of a request. A job that is about to time out must not make the others fail. */
const ATTEMPT_MIN_MS = 250;
/** The share of the timeout after which the broker should answer, so that an unavailable partition fails only its own jobs. */
const BROKER_SHARE = 0.8;

interface Entry {
  job: NewJob;
  sizeBytes: number;
  deadline: number;
  send: Settler<EnqueuedJob>;
  isInDoubt: boolean;
  lastError: MqError | undefined;
}

export class Enqueuer {
  #unsent: Entry[] = [];
  /** Has at most one job for each ID, because retries can overtake each other. */
  readonly #failed: Entry[] = [];
  /** By ID, the number of jobs that were sent and are not settled, and the later jobs that wait for them. */
  readonly #sentCounts = new Map<string, number>();
  readonly #blocked = new Map<string, Entry[]>();
  /** Jobs that are no longer blocked. They go before those in `#unsent`, which can have the same IDs. */
  #unblocked: Entry[] = [];
  #inFlightCount = 0;
  #isRetrying = false;
  #isScheduled = false;

  /** `onIdle` is called when all jobs are settled. */
  constructor(
    readonly brokers: Brokers,
    readonly topic: string,
    readonly onIdle: () => void,
  ) {}

  add(job: NewJob, sizeBytes: number, send: Settler<EnqueuedJob>): void {
    const deadline = performance.now() + this.brokers.settings.timeoutMs;
    this.#unsent.push({ job, sizeBytes, deadline, send, isInDoubt: false, lastError: undefined });
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    detached(() => setImmediate(() => this.#sendUnsent()));
  }

  #sendUnsent(): void {
    this.#isScheduled = false;
    if (this.#unblocked.length > 0) {
      this.#unsent = this.#unblocked.concat(this.#unsent);
      this.#unblocked = [];
    }

    while (this.#unsent.length > 0 && this.#inFlightCount < REQUESTS_IN_FLIGHT_MAX) {
      const batch = takeBatch(this.#unsent).filter((entry) => !this.#blockIfSent(entry));
      for (const { job } of batch) this.#sentCounts.set(job.id, (this.#sentCounts.get(job.id) ?? 0) + 1);
      if (batch.length > 0) void this.#sendFirstAttempt(batch);
    }
    if (this.#inFlightCount === 0 && !this.#isRetrying) this.onIdle();
  }

  #blockIfSent(entry: Entry): boolean {
    const { id } = entry.job;
    if (!this.#sentCounts.has(id)) return false;
    const blocked = this.#blocked.get(id);
    if (blocked === undefined) this.#blocked.set(id, [entry]);
    else blocked.push(entry);
    return true;
  }

  async #sendFirstAttempt(batch: Entry[]): Promise<void> {
    this.#inFlightCount++;
    const retry = new Retry(this.brokers);
    this.#addFailed(await this.#send(batch, retry));
    if (this.#failed.length > 0 && !this.#isRetrying) void this.#retryFailed(retry);
    this.#inFlightCount--;
    this.#schedule();
  }

  async #retryFailed(retry: Retry): Promise<void> {
    this.#isRetrying = true;
    while (this.#failed.length > 0) {
      await retry.wait();
      this.#addFailed(await this.#send(takeBatch(this.#failed), retry));
      this.#schedule();
    }
    this.#isRetrying = false;
  }

  /** Takes the jobs of one request. The later ones of an ID wait for the first. */
  #addFailed(entries: Entry[]): void {
    for (const [id, [first, ...later]] of Map.groupBy(entries, ({ job }) => job.id)) {
      this.#failed.push(first);
      this.#sentCounts.set(id, 1);
      if (later.length > 0) this.#blocked.set(id, later.concat(this.#blocked.get(id) ?? []));
    }
  }

  /** Makes one attempt. Resolves to the jobs to retry, and settles the others. */
  async #send(entries: Entry[], retry: Retry): Promise<Entry[]> {
    const batch = this.#dropLate(entries);
    if (batch.length === 0) return [];

    const { pauseMs } = retry;
    const remainingMs = batch.reduce((earliest, { deadline }) => Math.min(earliest, deadline), Infinity) - performance.now();
    const timeoutMs = Math.min(retry.timeoutMs, Math.max(remainingMs, ATTEMPT_MIN_MS));
    const request = { topic: this.topic, jobs: batch.map(({ job }) => job), timeoutMs: Math.ceil(timeoutMs * BROKER_SHARE) };
    const response = await retry.attempt(ENQUEUE, request, undefined, timeoutMs);
    if (response instanceof MqError) {
      if (response.mayBeTooLarge && batch.length > 1) return this.#sendHalves(batch, retry);
      return batch.filter((entry) => this.#noteFailure(entry, response));
    }

    const failed = batch.filter((entry, index) => this.#noteOutcome(entry, response.jobs[index]));
    if (failed[0]?.lastError !== undefined) {
      // The response counts as a success, which would keep the pauses from growing.
      retry.pauseMs = pauseMs;
      retry.failed(failed[0].lastError);
    }
    return failed;
  }

  /** Finds the job for which the broker has refused a whole request. */
  async #sendHalves(batch: Entry[], retry: Retry): Promise<Entry[]> {
    const secondHalf = batch.splice(batch.length >> 1);
    const failed = await this.#send(batch, retry);
    // The second half must not overtake jobs with the same IDs in the first.
    return failed.length > 0 ? failed.concat(secondHalf) : this.#send(secondHalf, retry);
  }

  /** Fails the jobs whose time is up, and returns the others. */
  #dropLate(entries: Entry[]): Entry[] {
    const now = performance.now();
    if (entries.every(({ deadline }) => deadline > now)) return entries;

    const problem = `the job could not be sent within ${this.brokers.settings.timeoutMs} ms (timeoutMs)`;
    const unsent = new MqError("DEADLINE_EXCEEDED", problem, { transient: true });
    for (const entry of entries) {
      if (entry.deadline <= now) this.#giveUp(entry, entry.lastError ?? unsent);
    }
    return entries.filter(({ deadline }) => deadline > now);
  }

  /** Returns true if the job is to be retried. */
  #noteOutcome(entry: Entry, outcome: EnqueuedJob | undefined): boolean {
    if (outcome === undefined) return this.#noteFailure(entry, unconfirmedError("the broker has sent no outcome for the job"));
    if (outcome.error !== undefined) return this.#noteFailure(entry, itemError(outcome.error));
    this.#release(entry);
    entry.send.resolve(outcome);
    return false;
  }

  /** Returns true if the job is to be retried. */
  #noteFailure(entry: Entry, error: MqError): boolean {
    entry.isInDoubt ||= error.outcomeUnknown;
    entry.lastError = error;
    if (!error.transient) this.#giveUp(entry, error);
    return error.transient;
  }

  #giveUp(entry: Entry, error: MqError): void {
    this.#release(entry);
    // The jobs of a request share their error if they can, so that it is logged once.
    entry.send.reject(error.outcomeUnknown === entry.isInDoubt ? error : error.withOutcome(entry.isInDoubt));
  }

  #release({ job: { id } }: Entry): void {
    const count = this.#sentCounts.get(id) ?? 1;
    if (count > 1) {
      this.#sentCounts.set(id, count - 1);
      return;
    }

    this.#sentCounts.delete(id);
    if (this.#blocked.size === 0) return;
    for (const entry of this.#blocked.get(id) ?? []) this.#unblocked.push(entry);
    this.#blocked.delete(id);
  }
}

/** Removes the first jobs, as many as fit into a request. */
function takeBatch(entries: Entry[]): Entry[] {
  let count = 1;
  let sizeBytes = entries[0].sizeBytes;
  while (count < Math.min(entries.length, REQUEST_JOBS_MAX) && sizeBytes + entries[count].sizeBytes <= REQUEST_BYTES_MAX) {
    sizeBytes += entries[count++].sizeBytes;
  }
  return entries.splice(0, count);
}
