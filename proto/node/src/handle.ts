/** The handles that programs get from `enqueue` and `job`, and the options of those calls. */

import { randomBytes } from "node:crypto";
import { type JobRef, JobServiceService } from "./generated/mq/v1/job_service.js";
import { text, wholeNumber } from "./options.js";
import { required, type SendOptions } from "./records.js";
import { type JobStatus, jobStatus } from "./status.js";
import type { WaitOptions, Waits } from "./waits.js";

export interface JobOptions {
  /** The queue whose view of the job is wanted. It is needed only if the topic has several. */
  group?: string;
}

export interface EnqueueOptions extends SendOptions, JobOptions {
  /** Up to 255 bytes. While a job with this ID is unfinished, no second one is stored. The ID chooses the partition. */
  id?: string;
  /** Takes the place of an unfinished job with this ID, or follows it if it is running. */
  replace?: boolean;
  /** Lets the program repeat the call without running the job again. The client's own retries do not need it. */
  idempotencyKey?: string;
}

export interface CallOptions extends Omit<EnqueueOptions, "partition">, WaitOptions {}

const NAME_PREFIX = randomBytes(12).toString("base64url");
let nameCount = 0;

/** A text that no other call in any process gets. */
export function uniqueName(): string {
  return NAME_PREFIX + (nameCount++).toString(36);
}

/** The broker would take an empty ID for none, and look for the job by its position. */
export function jobId(id: string): string {
  if (text("the job's id", id) === "") throw new RangeError("the job's id is empty; expected 1 to 255 bytes");
  return id;
}

/** Refers to a job. Dropping the handle has no effect on the job. */
export class JobHandle {
  readonly topic: string;
  readonly id: string | undefined;
  readonly group: string | undefined;
  /** The position is undefined in a handle that was made from an ID. That handle refers to the newest job with the ID. */
  readonly partition: number | undefined;
  readonly offset: bigint | undefined;
  /** True if `enqueue` has stored nothing, because an unfinished job has this ID. */
  readonly existed: boolean;
  readonly #waits: Waits;

  /** @internal */
  constructor(
    waits: Waits,
    topic: string,
    id: string | undefined,
    group: string | undefined,
    stored: { partition?: number; offset?: bigint; existed?: boolean },
  ) {
    this.topic = topic;
    this.id = id;
    this.group = group;
    this.partition = stored.partition;
    this.offset = stored.offset;
    this.existed = stored.existed ?? false;
    this.#waits = waits;
  }

  /** The present status. The state of a job that does not exist, or whose outcome is forgotten, is "unknown". */
  async status(): Promise<JobStatus> {
    const { status } = await this.#waits.brokers.call(JobServiceService.getJob, { job: this.#reference(), waitMs: 0 });
    return jobStatus(required(status));
  }

  /** Resolves to the final status. A job without an ID keeps its outcome only if a wait has begun before it ended. */
  wait(options: WaitOptions = {}): Promise<JobStatus> {
    return this.#waits.status(this.#reference(), options);
  }

  /** Waits like `wait`, and resolves to what the handler has returned. Rejects with `JobFailed` for any ending but success. */
  result(options: WaitOptions = {}): Promise<Buffer | null> {
    return this.#waits.result(this.#reference(), options);
  }

  /** Cancels the job unless it has ended, and signals a running handler. Resolves to true if the job is now cancelled. */
  async cancel(): Promise<boolean> {
    const { status } = await this.#waits.brokers.call(JobServiceService.cancelJob, { job: this.#reference() });
    return jobStatus(required(status)).state === "cancelled";
  }

  /** Makes the job due after a delay, or at a time. Rejects with `JOB_NOT_PENDING` if it is running, has ended or is unknown. */
  async reschedule(due: { delayMs: number } | { at: Date }): Promise<void> {
    const dueAt = "at" in due ? due.at : new Date(Date.now() + wholeNumber("delayMs", due.delayMs, 0, 2 ** 48));
    if (!(dueAt instanceof Date && Number.isFinite(dueAt.getTime()))) throw new TypeError(`at is ${dueAt}; expected a valid Date`);
    await this.#waits.brokers.call(JobServiceService.rescheduleJob, { job: this.#reference(), dueAt });
  }

  #reference(): JobRef {
    return { topic: this.topic, id: this.id ?? "", partition: this.partition ?? 0, offset: this.offset, group: this.group ?? "" };
  }
}
