/** A job that a worker holds, from its delivery until its acknowledgement is queued. */

import { ACCEPT } from "./acks.js";
import { MqError } from "./errors.js";
import type { Delivery } from "./generated/mq/v1/queue_service.js";
import type { TopicPartition } from "./generated/mq/v1/record.js";
import { wholeNumber } from "./options.js";
import { Owner } from "./owner.js";
import { type Header, received, required } from "./records.js";
import { type AbortKind, type Job, JobAborted } from "./work.js";

/** A request to extend a lock. The callback gets the broker's refusal, or nothing. */
export interface Renewal {
  token: Buffer;
  holdMs: number;
  isPending(): boolean;
  answered(error: MqError | undefined): void;
}

/** What the jobs of one response share. */
export interface Grant {
  partition: TopicPartition;
  expiresAt: Date;
  /** The end of the hold time, by `performance.now`. */
  deadline: number;
  /** A job is returned unless it has begun by then, because its lock might otherwise expire and cost an attempt. */
  beginBy: number;
  renew(renewal: Renewal): void;
  report(lock: Lock, progress: string): void;
}

/** The lock also owns the sends of its handler. */
export class Lock extends Owner {
  readonly job: Job;
  readonly token: Buffer;
  readonly isRedelivered: boolean;
  deadline: number;
  abortKind: AbortKind | undefined;
  isLoggedAsOverdue = false;
  hasEnded = false;
  /** The decision if the job succeeds. */
  success = ACCEPT;
  /** Created on first use, because a controller takes longer than a whole job without one. */
  #controller: AbortController | undefined;
  /** Rejects each extension that the broker has not answered. */
  #pendingExtensions: Set<(error: MqError) => void> | undefined;

  constructor(
    readonly grant: Grant,
    delivery: Delivery,
  ) {
    super();
    this.job = new LockedJob(this, delivery);
    this.token = delivery.lockToken;
    this.isRedelivered = delivery.redelivered;
    this.deadline = grant.deadline;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.abortKind !== undefined && !this.#controller.signal.aborted) this.#controller.abort(new JobAborted(this.abortKind));
    return this.#controller.signal;
  }

  /** Tells the handler to stop. Only the first reason counts. */
  abort(kind: AbortKind): void {
    if (this.abortKind !== undefined) return;
    this.abortKind = kind;
    this.#rejectExtensions();
    this.#controller?.abort(new JobAborted(kind));
  }

  /** Is called before the job is acknowledged. A later extension would be refused. */
  end(): void {
    this.hasEnded = true;
    this.#rejectExtensions();
  }

  extend(holdMs: number): Promise<void> {
    wholeNumber("holdMs", holdMs, 1);
    const extension = new Promise<void>((resolve, reject) => {
      if (this.hasEnded || this.abortKind !== undefined) reject(this.#lostError());
      else this.grant.renew(this.#renewal(holdMs, resolve, reject));
    });
    // An extension from a timer can race with the end of its job, which must not end the process. The signal reports a loss.
    extension.catch(() => {});
    return extension;
  }

  #renewal(holdMs: number, resolve: () => void, reject: (error: MqError) => void): Renewal {
    const expiresAt = new Date(Date.now() + holdMs);
    this.#pendingExtensions ??= new Set();
    const pending = this.#pendingExtensions.add(reject);

    const answered = (error: MqError | undefined): void => {
      if (!pending.delete(reject)) return;
      if (error === undefined) {
        this.deadline = performance.now() + holdMs;
        this.job.expiresAt = expiresAt;
        resolve();
        return;
      }
      if (error.reason === "LOCK_LOST") this.abort("lost");
      reject(error);
    };
    return { token: this.token, holdMs, isPending: () => pending.has(reject), answered };
  }

  #rejectExtensions(): void {
    if (this.#pendingExtensions === undefined) return;
    for (const reject of this.#pendingExtensions) reject(this.#lostError());
    this.#pendingExtensions.clear();
  }

  #lostError(): MqError {
    const cause = this.abortKind === undefined ? undefined : new JobAborted(this.abortKind);
    return new MqError("LOCK_LOST", cause?.message ?? "the job has ended", { cause });
  }
}

export function isIdHeader({ key }: Header): boolean {
  return key === "mq-job-id";
}

class LockedJob implements Job {
  topic: string;
  partition: number;
  offset: bigint;
  key: Buffer | null;
  value: Buffer | null;
  headers: Header[];
  timestamp: Date;
  attempt: number;
  expiresAt: Date;
  fenceEpoch: bigint;
  fenceNumber: bigint;
  readonly #lock: Lock;

  constructor(lock: Lock, delivery: Delivery) {
    // Object.assign takes several times as long.
    const record = received(lock.grant.partition, required(delivery.record));
    this.topic = record.topic;
    this.partition = record.partition;
    this.offset = record.offset;
    this.key = record.key;
    this.value = record.value;
    this.headers = record.headers;
    this.timestamp = record.timestamp;

    this.attempt = delivery.attempt;
    this.expiresAt = lock.grant.expiresAt;
    this.fenceEpoch = delivery.fenceEpoch;
    this.fenceNumber = delivery.fenceNumber;
    this.#lock = lock;
  }

  get id(): string | undefined {
    return this.headers.findLast(isIdHeader)?.value?.toString();
  }

  get fencingToken(): bigint {
    return (this.fenceEpoch << 64n) + this.fenceNumber;
  }

  get signal(): AbortSignal {
    return this.#lock.signal;
  }

  extend(holdMs: number): Promise<void> {
    return this.#lock.extend(holdMs);
  }

  progress(text: string): void {
    this.#lock.grant.report(this.#lock, text);
  }
}
