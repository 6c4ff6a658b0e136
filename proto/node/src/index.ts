/** The Node.js client of mq. `mq-client/testing` starts a broker for a test, and `mq-client/v1/*` has the generated stubs. */

export { Client, type TopicOptions } from "./client.js";
export type { Consumer, ConsumerOptions } from "./consumer.js";
export { MqError } from "./errors.js";
export type { AtomicOptions, Stored, Write } from "./keyed.js";
export type { ClientOptions, Logger, TlsOptions } from "./options.js";
export type { BatchHandler } from "./process.js";
export type { ReadOptions } from "./reader.js";
export type { Data, Header, OutgoingRecord, Position, ReceivedRecord, SendOptions, Start } from "./records.js";
export { type Job, type JobHandler, Reject, RetryAfter, type WorkOptions } from "./work.js";
