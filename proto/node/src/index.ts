/** The Node.js client of mq. `mq-client/testing` starts a broker for a test, and `mq-client/v1/*` has the generated stubs. */

export { Client, type TopicOptions } from "./client.js";
export type { Consumer, ConsumerOptions, RecordHandler } from "./consumer.js";
export { MqError } from "./errors.js";
export type { CallOptions, EnqueueOptions, JobHandle, JobOptions } from "./handle.js";
export type { HandlerHook, Hooks, SendHook, SendOutcome } from "./hooks.js";
export type { AtomicOptions, Stored } from "./keyed.js";
export type { ClientOptions, Logger } from "./options.js";
export type { BatchHandler } from "./process.js";
export type { ReadOptions } from "./reader.js";
export type { Data, Header, OutgoingRecord, Position, ReceivedRecord, SendOptions, Start, Write } from "./records.js";
export { type ErrorHandler, RecordError, type Recovery } from "./recovery.js";
export type { Schedule, ScheduleChange, ScheduleInfo } from "./schedules.js";
export { JobFailed, type JobState, type JobStatus } from "./status.js";
export type { TlsOptions } from "./tls.js";
export type { WaitOptions } from "./waits.js";
export { type AbortKind, type Job, JobAborted, type JobHandler, Postpone, Reject, RetryAfter, type WorkOptions } from "./work.js";
