/** The status of a job, as its producer sees it. */

import { MqError } from "./errors.js";
import { type JobStatus as Message, JobState as State } from "./generated/mq/v1/job_service.js";

/**
 * "waiting", "delayed" and "running" are unfinished, and every other state ends a wait. "unknown" means that there is no such
 * job, or that its outcome was not kept or is forgotten.
 */
export type JobState =
  | "unknown"
  | "waiting"
  | "delayed"
  | "running"
  | "succeeded"
  | "dead"
  | "cancelled"
  | "expired"
  | "purged"
  | "filtered"
  | "deleted";

/** A field that does not apply to the state is undefined. */
export interface JobStatus {
  state: JobState;
  partition: number;
  /** Undefined if no job has the ID. */
  offset: bigint | undefined;
  /** 1, plus the number of attempts that have failed. */
  attempt: number | undefined;
  /** The label of the worker that runs the job. */
  worker: string | undefined;
  /** The latest text that the running handler has passed to `job.progress`. */
  progress: string | undefined;
  dueAt: Date | undefined;
  endedAt: Date | undefined;
  /** What the handler has returned, or null. */
  result: Buffer | null;
  /** Why the job is dead or has expired, or why a job that has succeeded lacks its result. */
  error: string | undefined;
}

const STATES: Partial<Record<State, JobState>> = {
  [State.JOB_STATE_WAITING]: "waiting",
  [State.JOB_STATE_DELAYED]: "delayed",
  [State.JOB_STATE_RUNNING]: "running",
  [State.JOB_STATE_SUCCEEDED]: "succeeded",
  [State.JOB_STATE_DEAD]: "dead",
  [State.JOB_STATE_CANCELLED]: "cancelled",
  [State.JOB_STATE_EXPIRED]: "expired",
  [State.JOB_STATE_PURGED]: "purged",
  [State.JOB_STATE_FILTERED]: "filtered",
  [State.JOB_STATE_DELETED]: "deleted",
};

/** A job has ended without succeeding, or has succeeded but its result was not kept. The reason is `JOB_FAILED`. */
export class JobFailed extends MqError {
  readonly status: JobStatus;

  /** @internal */
  constructor(job: string, status: JobStatus) {
    const unknown = `${job} is unknown: it was never enqueued, or its outcome was not kept or is forgotten`;
    const problem = status.state === "unknown" ? unknown : `${job} has ended in the state ${status.state}`;
    super("JOB_FAILED", status.error === undefined ? problem : `${problem}: ${status.error}`);
    this.status = status;
  }
}

export function hasEnded({ state }: JobStatus): boolean {
  return state !== "waiting" && state !== "delayed" && state !== "running";
}

/** A state that is newer than this library reads as "unknown". */
export function jobStatus(message: Message): JobStatus {
  return {
    state: STATES[message.state] ?? "unknown",
    partition: message.partition,
    offset: message.offset < 0n ? undefined : message.offset,
    attempt: message.attempt || undefined,
    worker: message.worker || undefined,
    progress: message.progress || undefined,
    dueAt: message.dueAt,
    endedAt: message.endedAt,
    result: message.result ?? null,
    error: message.error || undefined,
  };
}
