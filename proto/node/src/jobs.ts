/** Runs a worker's handlers. A job moves from waiting to running, and leaves with its acknowledgement. */

import { inspect } from "node:util";
import { type Acks, type Decision, postponement, RELEASE, RETURN, rejection, successWith } from "./acks.js";
import { callHandler } from "./context.js";
import { errorText, reasonText } from "./errors.js";
import { type LockedRecords, LossCause, type WorkLost } from "./generated/mq/v1/queue_service.js";
import { type Grant, isIdHeader, Lock, type Renewal } from "./lock.js";
import { bytes, type Data, positionText, required } from "./records.js";
import type { Reports } from "./reports.js";
import type { Failure } from "./send.js";
import { type AbortKind, type JobHandler, Postpone, Reject, RetryAfter } from "./work.js";

/** How long handlers that never wait for I/O may keep the event loop from sending acknowledgements. */
const TURN_MAX_MS = 10;
/** The answer to a further delivery of a job whose earlier handlers still take their share of the worker. */
const CROWDED_OUT = postponement(1_000);

const LOSS_KINDS: Partial<Record<LossCause, AbortKind>> = {
  [LossCause.LOSS_CAUSE_TIMED_OUT]: "timed-out",
  [LossCause.LOSS_CAUSE_CANCELLED]: "cancelled",
};

/** What the jobs need of their worker. */
export interface Session {
  readonly acks: Acks;
  readonly reports: Reports;
  readonly concurrency: number;
  readonly isStopping: boolean;
  /** Sends the acknowledgements and calls `beginTurn`, in the next turn of the event loop. */
  planTurn(): void;
  warn(problem: string): void;
}

export class Jobs {
  #waiting: Lock[] = [];
  /** Also has the jobs whose handlers have returned, and whose sends are not settled yet. */
  readonly #running = new Set<Lock>();
  #handlersCount = 0;
  #turnEndsAt = 0;
  #hasDroppedResult = false;

  constructor(
    readonly session: Session,
    readonly handler: JobHandler,
  ) {}

  get hasRunning(): boolean {
    return this.#running.size > 0;
  }

  get isEmpty(): boolean {
    return this.#running.size + this.#waiting.length === 0;
  }

  runningTokens(): Buffer[] {
    return [...this.#running].map(({ token }) => token);
  }

  add({ topicPartition, deliveries, lockMs }: LockedRecords): void {
    const now = performance.now();
    const grant: Grant = {
      partition: required(topicPartition),
      expiresAt: new Date(Date.now() + lockMs),
      deadline: now + lockMs,
      beginBy: now + lockMs / 2,
      renew: this.#renew,
      report: this.#report,
    };
    for (const delivery of deliveries) this.#waiting.push(new Lock(grant, delivery));
  }

  /** Handlers inherit the context of this call. */
  beginTurn(): void {
    this.#turnEndsAt = performance.now() + TURN_MAX_MS;
    this.#startHandlers();
  }

  /** Gives back the jobs that no handler has seen. No attempt is counted for them. */
  returnWaiting(): void {
    for (const { token } of this.#waiting.splice(0)) this.session.acks.add(token, RETURN);
  }

  /** Gives back the running jobs, without waiting for their handlers or their sends. */
  returnRunning(): void {
    for (const lock of this.#running) {
      lock.isRunning = false;
      // The job runs again, so a failure of its sends drops nothing.
      void lock.account?.outcome();
      lock.abort("stopping");
      this.#acknowledge(lock, RETURN);
    }
  }

  lose({ lockTokens, cause }: WorkLost): void {
    const lostTokens = new Set(lockTokens.map((token) => token.toString("hex")));
    const isLost = (lock: Lock): boolean => lostTokens.has(lock.token.toString("hex"));
    for (const { token } of this.#waiting.filter(isLost)) this.session.acks.add(token, RETURN);
    this.#waiting = this.#waiting.filter((lock) => !isLost(lock));

    const kind = LOSS_KINDS[cause] ?? "lost";
    for (const lock of [...this.#running].filter(isLost)) {
      if (kind === "timed-out") this.#timeOut(lock);
      else lock.abort(kind);
    }
  }

  loseAll(): void {
    for (const lock of this.#running) lock.abort("lost");
  }

  checkDeadlines(now: number): void {
    if (this.#waiting.length > 0 && now > this.#waiting[0].grant.beginBy) this.returnWaiting();
    for (const lock of this.#running) {
      if (now > lock.deadline) this.#timeOut(lock);
    }
  }

  readonly #renew = (renewal: Renewal): void => {
    this.session.acks.renew(renewal);
    this.session.planTurn();
  };

  readonly #report = (lock: Lock, progress: string): void => this.session.reports.add(lock, progress);

  #timeOut(lock: Lock): void {
    if (lock.isRunning && !lock.isLoggedAsOverdue) {
      lock.isLoggedAsOverdue = true;
      this.session.warn(`the handler of ${positionText(lock.job)} has outlived its hold time; raise holdMs, or call job.extend`);
    }
    lock.abort("timed-out");
  }

  #startHandlers(): void {
    const { session } = this;
    while (this.#waiting.length > 0 && this.#handlersCount < session.concurrency && !session.isStopping) {
      if (performance.now() > this.#turnEndsAt) {
        session.planTurn();
        return;
      }

      const lock = required(this.#waiting.shift());
      if (lock.isRedelivered && this.#hasUsedItsShare(lock)) this.#acknowledge(lock, CROWDED_OUT);
      else this.#start(lock);
    }
  }

  /** A job that hangs in every attempt would otherwise take all handlers in turn. */
  #hasUsedItsShare({ job }: Lock): boolean {
    let count = 0;
    for (const { isRunning, job: other } of this.#running) {
      if (isRunning && other.offset === job.offset && other.partition === job.partition && other.topic === job.topic) count++;
    }
    return count >= Math.max(Math.floor(this.session.concurrency / 2), 1);
  }

  #start(lock: Lock): void {
    this.#handlersCount++;
    lock.isRunning = true;

    let completion: Promise<unknown> | undefined;
    let thrown: Failure;
    try {
      const returned = callHandler(lock, this.handler, lock.job);
      if (returned instanceof Promise) completion = returned;
      else this.#noteResult(lock, returned);
    } catch (error) {
      thrown = { error };
    }

    // A job that has ended already saves the cost of the set.
    if (completion !== undefined || lock.account !== undefined) this.#running.add(lock);
    if (completion === undefined) {
      this.#returned(lock, thrown);
      return;
    }

    const resume = (failure: Failure): void => {
      this.#returned(lock, failure);
      this.#startHandlers();
    };
    completion.then(
      (result) => {
        this.#noteResult(lock, result);
        resume(undefined);
      },
      (error) => resume({ error }),
    );
  }

  /** A result that cannot be encoded is dropped, because a failed attempt would repeat work that is done. */
  #noteResult(lock: Lock, result: unknown): void {
    if (result === undefined || !lock.job.headers.some(isIdHeader)) return;
    try {
      const encoded = bytes("the result", result as Data);
      if (encoded !== undefined) lock.success = successWith(encoded);
    } catch (error) {
      // A handler that returns such a value usually does so for every job.
      if (!this.#hasDroppedResult) this.session.warn(`${positionText(lock.job)} succeeds without its result: ${errorText(error)}`);
      this.#hasDroppedResult = true;
    }
  }

  /** The next job need not wait for this one's sends. */
  #returned(lock: Lock, thrown: Failure): void {
    this.#handlersCount--;
    lock.isRunning = false;
    if (lock.account === undefined) this.#finish(lock, thrown);
    else void lock.account.outcome().then((failedSend) => this.#finish(lock, failedSend ?? thrown));
  }

  #finish(lock: Lock, failure: Failure): void {
    // The deadline of a stop may have returned the job.
    if (lock.hasEnded) return;
    this.#acknowledge(lock, failure === undefined ? lock.success : this.#decide(lock, failure.error));
  }

  #decide({ job, abortKind }: Lock, error: unknown): Decision {
    if (abortKind === "lost" || abortKind === "cancelled") return RETURN;
    if (error instanceof Postpone) return postponement(error.delayMs);
    if (error instanceof Reject) return rejection(reasonText(error));
    if (error instanceof RetryAfter) return { ...RELEASE, delayMs: error.delayMs, reason: reasonText(error) };

    this.session.warn(`attempt ${job.attempt} of ${positionText(job)} has failed: ${inspect(error)}`);
    return { ...RELEASE, reason: reasonText(error) };
  }

  #acknowledge(lock: Lock, decision: Decision): void {
    this.#running.delete(lock);
    lock.end();
    this.session.acks.add(lock.token, decision);
    this.session.planTurn();
  }
}
