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
}

/** A record that is locked for one worker. */
export interface Job extends ReceivedRecord {
  /** 1, plus the number of attempts that have failed. */
  attempt: number;
  /** When the hold time ends, and another worker may get the job. */
  expiresAt: Date;
}

/** The job is accepted when the handler returns. If it throws anything but `RetryAfter` or `Reject`, the queue retries it. */
export type JobHandler = (job: Job) => unknown;

/** Thrown by a handler, so that its job is delivered again after a delay. */
export class RetryAfter extends Error {
  override readonly name = "RetryAfter";

  constructor(readonly delayMs: number) {
    super(`the job is retried after ${wholeNumber("delayMs", delayMs)} ms`);
  }
}

/** Thrown by a handler, so that its job becomes a dead letter with this message as its reason. */
export class Reject extends Error {
  override readonly name = "Reject";
}
