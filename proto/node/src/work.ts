/** Jobs and their outcomes, as handlers see them. */

import { wholeNumber } from "./options.js";
import type { ReceivedRecord } from "./records.js";

export interface WorkOptions {
  group: string;
  topics: string | readonly string[];
  /** The number of handlers that run at once. The default is 1. */
  concurrency?: number;
  /**
   * Limits the running and waiting jobs together. Below the limit, the broker sends about a second of work in advance. The
   * default is 100, or the concurrency if that is more.
   */
  prefetch?: number;
  /** How long a job may take before it is delivered again. The default is the queue's `lock.ms` if set, or else 30 minutes. */
  holdMs?: number;
  /** Stops gracefully: running handlers finish, and the other jobs go back to the queue. */
  signal?: AbortSignal;
  /**
   * Limits how long a stop waits for running handlers. Their jobs are then aborted, and go back to the queue without using an
   * attempt. The default is no limit.
   */
  stopTimeoutMs?: number;
}

/** A record that is locked for one worker. */
export interface Job extends ReceivedRecord {
  /** The ID with which the job was enqueued, if it has one. */
  readonly id: string | undefined;
  /** 1, plus the number of attempts that have failed. */
  attempt: number;
  /** When the hold time ends, and another worker may get the job. */
  expiresAt: Date;
  /** The pair of `fenceEpoch` and `fenceNumber` is greater in each later delivery of the record. */
  fenceEpoch: bigint;
  fenceNumber: bigint;
  /** That pair as one number of 128 bits. A database that refuses smaller ones is safe from a worker that has lost its job. */
  readonly fencingToken: bigint;
  /** Aborts with a `JobAborted` when the handler should stop. */
  readonly signal: AbortSignal;
  /** Lets the hold time end this long from now. Resolves when the broker has confirmed that, or rejects with `LOCK_LOST`. */
  extend(holdMs: number): Promise<void>;
  /** Shows up to 1,024 bytes of text in the job's status. Returns at once, and never fails: a report may be lost. */
  progress(text: string): void;
}

/**
 * The job is accepted when the handler returns. If it throws anything but `RetryAfter`, `Postpone` or `Reject`, the queue
 * retries it, and a dead letter keeps the last error's message. A returned string or bytes, of up to 64 KiB, are the result of a
 * job that has an ID.
 */
export type JobHandler = (job: Job) => unknown;

/** Thrown by a handler, so that its job is delivered again after a delay. The attempt counts as failed. */
export class RetryAfter extends Error {
  override readonly name = "RetryAfter";

  constructor(readonly delayMs: number) {
    super(`the job is retried after ${wholeNumber("delayMs", delayMs)} ms`);
  }
}

/** Thrown by a handler, so that its job is delivered again after a delay of any length, without using an attempt. */
export class Postpone extends Error {
  override readonly name = "Postpone";

  constructor(readonly delayMs: number) {
    super(`the job is postponed for ${wholeNumber("delayMs", delayMs, 0, Number.MAX_SAFE_INTEGER)} ms`);
  }
}

/** Thrown by a handler, so that its job becomes a dead letter with this message as its reason. */
export class Reject extends Error {
  override readonly name = "Reject";
}

export type AbortKind = "lost" | "timed-out" | "cancelled" | "stopping";

const ABORT_MESSAGES: Record<AbortKind, string> = {
  lost: "the job's lock is lost, and another worker may have the job",
  "timed-out": "the job's hold time has passed",
  cancelled: "the job was cancelled",
  stopping: "the worker has stopped, and has returned the job",
};

/** The reason of a job's signal. */
export class JobAborted extends Error {
  override readonly name = "JobAborted";

  constructor(readonly kind: AbortKind) {
    super(ABORT_MESSAGES[kind]);
  }
}
