/** The client, through which programs reach everything else. */

import { Brokers, type Method, Retry } from "./brokers.js";
import { SendBuffer } from "./buffer.js";
import { type Consumer, type ConsumerOptions, openConsumer } from "./consumer.js";
import { Enqueuer } from "./enqueuer.js";
import { closedError, MqError } from "./errors.js";
import { AdminServiceService, CreateTopicRequest } from "./generated/mq/v1/admin_service.js";
import type { EnqueuedJob } from "./generated/mq/v1/job_service.js";
import { ConfigureQueueRequest, QueueServiceService } from "./generated/mq/v1/queue_service.js";
import { type CallOptions, type EnqueueOptions, JobHandle, type JobOptions, jobId, uniqueName } from "./handle.js";
import { callSendHook } from "./hooks.js";
import { type AtomicOptions, type Stored, sendAtomic } from "./keyed.js";
import { queued } from "./lane.js";
import { Ledger } from "./ledger.js";
import { KeyedCall, KeyedCalls } from "./once.js";
import { type ClientOptions, complete, text, wholeNumber } from "./options.js";
import { type BatchHandler, processBatches } from "./process.js";
import { openReader, type ReadOptions } from "./reader.js";
import {
  type Outgoing,
  type OutgoingRecord,
  outgoing,
  type Position,
  type ReceivedRecord,
  recordSizeBytes,
  required,
  type SendOptions,
  type Write,
} from "./records.js";
import {
  deleteSchedule,
  listSchedules,
  runSchedule,
  type Schedule,
  type ScheduleChange,
  type ScheduleInfo,
  setPaused,
  setSchedule,
} from "./schedules.js";
import { type Settler, settleBoth } from "./send.js";
import { Sender } from "./sender.js";
import { Topic } from "./topic.js";
import { Waits } from "./waits.js";
import type { JobHandler, WorkOptions } from "./work.js";
import { Worker } from "./worker.js";

/** Absent values stand for the cluster's defaults. */
export interface TopicOptions {
  partitions?: number;
  replicas?: number;
  /** Topic configs, such as `retention.ms`. */
  configs?: Record<string, string>;
}

/** A connection to a cluster. It uses one broker at a time, and turns to the next when that one fails. */
export class Client {
  readonly #brokers: Brokers;
  readonly #buffer: SendBuffer;
  readonly #sender: Sender;
  readonly #keyedCalls: KeyedCalls;
  readonly #ledger = new Ledger((problem) => this.#brokers.warn(problem));
  readonly #topics = new Map<string, Topic>();
  readonly #enqueuers = new Map<string, Enqueuer>();
  readonly #waits: Waits;
  #isClosing = false;

  /** Checks the options. Connections are opened when they are first needed. */
  constructor(options: ClientOptions = {}) {
    this.#brokers = new Brokers(complete(options));
    this.#buffer = new SendBuffer(this.#brokers.settings.bufferBytes);
    this.#sender = new Sender(this.#brokers);
    this.#keyedCalls = new KeyedCalls(this.#sender);
    this.#waits = new Waits(this.#brokers);
  }

  /**
   * Stores a record, and resolves when it is durable.
   *
   * Concurrent sends to all topics and partitions share requests, without waiting for others to join. Retries store no
   * duplicates, and the records of a key or of a chosen partition keep their order. While the unconfirmed records fill
   * `bufferBytes`, a send rejects with `RESOURCE_EXHAUSTED`, so a loop that does not await its sends should await `waitForRoom`
   * before each.
   */
  send(topic: string, record: OutgoingRecord, options: SendOptions = {}): Promise<Position> {
    const send = this.#ledger.add<Position>();
    this.#send(topic, record, options, send);
    return send.promise;
  }

  #send(topic: string, record: OutgoingRecord, options: SendOptions, send: Settler<Position>): void {
    let settler = send;
    try {
      if (this.#isClosing) throw closedError();
      const converted = outgoing(record, options);
      const name = text("the topic", topic);
      const hooked = this.#callSendHook(topic, record, options, converted);
      if (hooked !== undefined) settler = settleBoth(hooked, send);

      const entry = queued(converted, settler, this.#brokers.settings.deliveryTimeoutMs);
      entry.send = this.#buffer.admit(settler, entry.sizeBytes);
      this.#topic(name).add(entry);
    } catch (error) {
      settler.reject(error);
    }
  }

  /** Resolves when at least half of the send buffer is free. */
  waitForRoom(): Promise<void> {
    return this.#buffer.waitForRoom();
  }

  /**
   * Waits for the records that were sent before: in a handler for its own, and elsewhere for all of the client. Rejects if one
   * has failed that nobody has awaited. Outside handlers, that can be the record of another caller who has not flushed yet,
   * but that caller's own flush still rejects.
   */
  flush(): Promise<void> {
    return this.#ledger.flush();
  }

  /**
   * Stores a record once for its idempotency key, even if another process repeats the call within the topic's
   * `idempotency.window.ms`, by default five minutes. Concurrent calls share requests with `send`, but are stored in any
   * order. The signal ends the wait, and the record may then have been stored.
   */
  sendOnce(
    idempotencyKey: string,
    topic: string,
    record: OutgoingRecord,
    options: SendOptions & { signal?: AbortSignal } = {},
  ): Promise<Stored> {
    const send = this.#ledger.add<Stored>();
    this.#sendOnce(idempotencyKey, topic, record, options, send);
    return send.promise;
  }

  #sendOnce(
    idempotencyKey: string,
    topic: string,
    record: OutgoingRecord,
    options: SendOptions & { signal?: AbortSignal },
    send: Settler<Stored>,
  ): void {
    let settler = send;
    try {
      const converted = outgoing(record, options);
      const name = text("the topic", topic);
      const key = text("the idempotency key", idempotencyKey);
      const hooked = this.#callSendHook(topic, record, options, converted);
      if (hooked !== undefined) {
        settler = settleBoth<Stored>({ resolve: ({ positions }) => hooked.resolve(positions[0]), reject: hooked.reject }, send);
      }

      options.signal?.throwIfAborted();
      const [records, partitions] = [[converted.message], [converted.partition]];
      const message = { idempotencyKey: key, topic: name, records, partitions, compression: 0, atomicWrites: [] };
      new KeyedCall(this.#keyedCalls, message, [name]).start(settler, options.signal);
    } catch (error) {
      settler.reject(error);
    }
  }

  /** Stores records in several topics and commits a group's offsets, all or nothing. */
  sendAtomic(writes: readonly Write[], options: AtomicOptions = {}): Promise<Stored> {
    return this.#ledger.track(() => sendAtomic(this.#brokers, this.#keyedCalls, writes, options));
  }

  /**
   * Stores a job durably, and resolves to its handle. It counts as a send for `flush`, `waitForRoom` and handlers.
   *
   * While a job with the same `id` is unfinished, nothing is stored, and the handle refers to that job and has `existed` set.
   * Concurrent calls share requests, and those with the same ID keep their order.
   */
  enqueue(topic: string, record: OutgoingRecord, options: EnqueueOptions = {}): Promise<JobHandle> {
    const send = this.#ledger.add<JobHandle>();
    try {
      const { id, idempotencyKey } = options;
      const group = groupOf(options);
      const resolve = (stored: Position | EnqueuedJob): void => send.resolve(new JobHandle(this.#waits, topic, id, group, stored));
      const { reject } = send;

      if (id !== undefined) this.#enqueueNamed(topic, record, id, options, { resolve, reject });
      else if (options.replace) throw new TypeError("replace needs the id of the job to replace");
      else if (idempotencyKey === undefined) this.#send(topic, record, options, { resolve, reject });
      else this.#sendOnce(idempotencyKey, topic, record, options, { resolve: ({ positions }) => resolve(positions[0]), reject });
    } catch (error) {
      send.reject(error);
    }
    return send.promise;
  }

  /** The handle of the newest job with an ID, or of the job at a position. This makes no call. */
  job(topic: string, job: string | { partition: number; offset: bigint }, options: JobOptions = {}): JobHandle {
    const name = text("the topic", topic);
    if (typeof job === "string") return new JobHandle(this.#waits, name, jobId(job), groupOf(options), {});

    // A number that cannot be encoded would fail the message that the waits of all jobs share.
    if (typeof job?.offset !== "bigint" || job.offset < 0n || job.offset >= 2n ** 63n) {
      throw new TypeError("expected the job's id as a string, or its position with the offset as a bigint");
    }
    const position = { partition: wholeNumber("partition", job.partition), offset: job.offset };
    return new JobHandle(this.#waits, name, undefined, groupOf(options), position);
  }

  /** Joins a group. When this resolves, the group's position is fixed, so "latest" misses no record that is sent afterwards. */
  consume(options: ConsumerOptions): Promise<Consumer> {
    const sendDeadLetter = async (topic: string, record: OutgoingRecord): Promise<void> => {
      await this.waitForRoom();
      await this.send(topic, record);
    };
    return openConsumer(this.#brokers, sendDeadLetter, options);
  }

  /**
   * Stores the handler's results and commits their input in one atomic call, so each record has its effect exactly once. After
   * a failure, the handler gets the same records again, so it should have no other effect. If the results are too large for
   * one call, it gets the records again in smaller batches. Resolves after the signal.
   */
  process(options: ConsumerOptions, handler: BatchHandler): Promise<void> {
    return processBatches(this.#brokers, options, handler);
  }

  /**
   * Runs jobs from a queue, each at least once, and creates the queue if there is none. It reconnects for as long as errors are
   * transient, and keeps its running jobs meanwhile. After the signal, it resolves when the acknowledgements are durable.
   */
  async work(options: WorkOptions, handler: JobHandler): Promise<void> {
    await new Worker(this.#brokers, options, handler).run(options.signal);
  }

  /** Reads one partition without a group. The position is fixed when this resolves. */
  read(options: ReadOptions): Promise<AsyncIterable<ReceivedRecord>> {
    return openReader(this.#brokers, options);
  }

  /** Creates a topic. An existing one is left unchanged, and is an error if it lacks these settings. */
  async createTopic(topic: string, { partitions = 0, replicas = 0, configs }: TopicOptions = {}): Promise<void> {
    const partitionCount = wholeNumber("partitions", partitions);
    const request = CreateTopicRequest.create({
      topic,
      partitionCount,
      replicationFactor: wholeNumber("replicas", replicas),
      configs,
    });
    try {
      await this.#brokers.call(AdminServiceService.createTopic, request);
    } catch (error) {
      if (!(error instanceof MqError && error.reason === "TOPIC_EXISTS")) throw error;
    }
  }

  /** Creates a group's queue on a topic if there is none, and sets these queue configs, such as `attempts.max`. */
  async createQueue(group: string, topic: string, configs: Record<string, string> = {}): Promise<void> {
    await this.#brokers.call(QueueServiceService.configureQueue, ConfigureQueueRequest.create({ group, topic, set: configs }));
  }

  async partitionCount(topic: string): Promise<number> {
    return required((await this.#brokers.call(AdminServiceService.describeTopic, { topic })).topic).partitionCount;
  }

  /**
   * Creates a schedule, or replaces the one with its name. An identical schedule keeps its ticks, and a paused one stays paused,
   * so every replica of a program may call this at startup.
   */
  setSchedule(schedule: Schedule): Promise<ScheduleChange> {
    return setSchedule(this.#brokers, schedule);
  }

  /** Lists the schedules of one topic or of all, in the order of their names. */
  listSchedules(topic = ""): Promise<ScheduleInfo[]> {
    return listSchedules(this.#brokers, topic);
  }

  /** Pauses a schedule. The ticks that pass during the pause never fire. */
  pauseSchedule(name: string): Promise<void> {
    return setPaused(this.#brokers, name, { paused: true });
  }

  resumeSchedule(name: string): Promise<void> {
    return setPaused(this.#brokers, name, { paused: false });
  }

  /** Appends the record of a schedule now, even if it is paused. The call is not retried after an unknown outcome. */
  runSchedule(name: string): Promise<Position> {
    return runSchedule(this.#brokers, name);
  }

  /** Deletes a schedule, and resolves to whether it existed. The records that it has appended stay. */
  deleteSchedule(name: string): Promise<boolean> {
    return deleteSchedule(this.#brokers, name);
  }

  /**
   * Enqueues a job, by default with a random ID, and resolves to what its handler has returned. Rejects with `JobFailed` for any
   * ending but success. Neither the timeout nor the signal cancels the job.
   */
  call(topic: string, record: OutgoingRecord, options?: CallOptions): Promise<Buffer | null>;
  /** Makes any unary call of the stubs in `mq-client/v1/*`, such as `AdminServiceService.listTopics`. It is not retried. */
  call<Request, Response>(method: Method<Request, Response>, request: Request, signal?: AbortSignal): Promise<Response>;
  call(target: string | Method<unknown, unknown>, input: unknown, options?: CallOptions | AbortSignal): Promise<unknown> {
    if (typeof target !== "string") return this.#callMethod(target, input, options as AbortSignal | undefined);
    return this.#callJob(target, input as OutgoingRecord, (options ?? {}) as CallOptions);
  }

  #callJob(topic: string, record: OutgoingRecord, options: CallOptions): Promise<Buffer | null> {
    const waits = this.#waits;
    const job = { topic, id: options.id ?? uniqueName(), partition: 0, offset: undefined, group: "" };
    return waits.result(job, options, (wait) => {
      job.group = groupOf(options) ?? "";
      this.#enqueueNamed(topic, record, job.id, options, {
        resolve: ({ offset }) => waits.stored(wait, offset),
        reject: (error) => waits.fail(wait, error),
      });
    });
  }

  async #callMethod<Request, Response>(
    method: Method<Request, Response>,
    request: Request,
    signal?: AbortSignal,
  ): Promise<Response> {
    const result = await new Retry(this.#brokers).attempt(method, request, signal);
    if (result instanceof MqError) throw result;
    return result;
  }

  /**
   * Waits for unconfirmed records for up to `timeoutMs`, and closes the connections. Rejects as `flush` does. Waits for jobs
   * reject with `CLOSED`. Stop consumers and workers first, or their last records are delivered again.
   */
  async close(): Promise<void> {
    this.#isClosing = true;
    const giveUp = setTimeout(() => this.#brokers.close(), this.#brokers.settings.timeoutMs);
    try {
      await this.#ledger.flushAll();
    } finally {
      clearTimeout(giveUp);
      this.#brokers.close();
    }
  }

  #enqueueNamed(topic: string, record: OutgoingRecord, id: string, options: EnqueueOptions, send: Settler<EnqueuedJob>): void {
    let settler = send;
    try {
      if (this.#isClosing) throw closedError();
      if (options.partition !== undefined) throw new TypeError("a job's id chooses its partition; pass either id or partition");
      const converted = outgoing(record, options);
      const name = text("the topic", topic);
      const idempotencyKey = text("the idempotency key", options.idempotencyKey ?? uniqueName());
      const job = { id: jobId(id), record: converted.message, replace: Boolean(options.replace), idempotencyKey };
      const hooked = this.#callSendHook(topic, record, options, converted);
      if (hooked !== undefined) {
        const resolve = ({ partition, offset }: EnqueuedJob): void => hooked.resolve({ topic, partition, offset });
        settler = settleBoth({ resolve, reject: hooked.reject }, send);
      }

      const sizeBytes = recordSizeBytes(job.record) + id.length + idempotencyKey.length;
      const admitted = this.#buffer.admit(settler, sizeBytes);
      this.#enqueuer(name).add(job, sizeBytes, admitted);
    } catch (error) {
      settler.reject(error);
    }
  }

  #enqueuer(topic: string): Enqueuer {
    let enqueuer = this.#enqueuers.get(topic);
    if (enqueuer === undefined) {
      enqueuer = new Enqueuer(this.#brokers, topic, () => this.#enqueuers.delete(topic));
      this.#enqueuers.set(topic, enqueuer);
    }
    return enqueuer;
  }

  #callSendHook(topic: string, record: OutgoingRecord, options: SendOptions, converted: Outgoing): Settler<Position> | undefined {
    const hook = this.#brokers.settings.hooks.send;
    return hook && callSendHook(hook, { ...options, topic, record }, converted, this.#brokers.warn);
  }

  #topic(name: string): Topic {
    let topic = this.#topics.get(name);
    if (topic === undefined) {
      topic = new Topic(this.#brokers, this.#sender, name, () => this.#topics.delete(name));
      this.#topics.set(name, topic);
    }
    return topic;
  }
}

function groupOf({ group }: JobOptions): string | undefined {
  return group === undefined ? undefined : text("the group", group);
}
