/** The client, through which programs reach everything else. */

import { Brokers, type Method, Retry } from "./brokers.js";
import { SendBuffer } from "./buffer.js";
import { type Consumer, type ConsumerOptions, openConsumer } from "./consumer.js";
import { closedError, MqError } from "./errors.js";
import { AdminServiceService, CreateTopicRequest } from "./generated/mq/v1/admin_service.js";
import { ConfigureQueueRequest, QueueServiceService } from "./generated/mq/v1/queue_service.js";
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
  #isClosing = false;

  /** Checks the options. Connections are opened when they are first needed. */
  constructor(options: ClientOptions = {}) {
    this.#brokers = new Brokers(complete(options));
    this.#buffer = new SendBuffer(this.#brokers.settings.bufferBytes);
    this.#sender = new Sender(this.#brokers);
    this.#keyedCalls = new KeyedCalls(this.#sender);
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
    let settler: Settler<Position> = send;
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
    return send.promise;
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
    let settler: Settler<Stored> = send;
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
    return send.promise;
  }

  /** Stores records in several topics and commits a group's offsets, all or nothing. */
  sendAtomic(writes: readonly Write[], options: AtomicOptions = {}): Promise<Stored> {
    return this.#ledger.track(() => sendAtomic(this.#brokers, this.#keyedCalls, writes, options));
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

  /** Makes any unary call of the stubs in `mq-client/v1/*`, such as `AdminServiceService.listTopics`. It is not retried. */
  async call<Request, Response>(method: Method<Request, Response>, request: Request, signal?: AbortSignal): Promise<Response> {
    const result = await new Retry(this.#brokers).attempt(method, request, signal);
    if (result instanceof MqError) throw result;
    return result;
  }

  /**
   * Waits for unconfirmed records for up to `timeoutMs`, and closes the connections. Rejects as `flush` does. Stop consumers
   * and workers first, or their last records are delivered again.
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
