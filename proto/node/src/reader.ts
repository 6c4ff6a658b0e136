/** Reads one partition without a group. */

import { type Brokers, type Method, PAUSE_MAX_MS, Retry } from "./brokers.js";
import { itemError, MqError } from "./errors.js";
import { ConsumerServiceService, FetchRequest, ListOffsetsRequest } from "./generated/mq/v1/consumer_service.js";
import type { ItemError } from "./generated/mq/v1/error.js";
import type { TopicPartition } from "./generated/mq/v1/record.js";
import { text, wholeNumber } from "./options.js";
import { offsetSpec, type ReceivedRecord, received, required, type Start } from "./records.js";

/** How long the broker may hold a request while the partition has no new record. */
const FETCH_WAIT_MAX_MS = 2_000;

export interface ReadOptions {
  topic: string;
  partition: number;
  /** The default is "earliest". */
  start?: Start;
  /** Ends the iteration. */
  signal?: AbortSignal;
}

export async function openReader(brokers: Brokers, options: ReadOptions): Promise<AsyncIterable<ReceivedRecord>> {
  const topicPartition = { topic: text("the topic", options.topic), partition: wholeNumber("partition", options.partition) };
  const request = ListOffsetsRequest.create({ partitions: [{ topicPartition, spec: offsetSpec(options.start ?? "earliest") }] });
  const start = await poll(brokers, ConsumerServiceService.listOffsets, request, ({ offsets }) => offsets[0], options.signal);
  return (async function* () {
    if (start !== undefined) yield* readFrom(brokers, required(start.topicPartition), start.offset, options.signal);
  })();
}

/** The partition is named by its topic's id, because offsets mean nothing in a new topic of the same name. */
async function* readFrom(
  brokers: Brokers,
  topicPartition: TopicPartition,
  firstOffset: bigint,
  signal: AbortSignal | undefined,
): AsyncGenerator<ReceivedRecord, void> {
  const maxWaitMs = Math.min(FETCH_WAIT_MAX_MS, Math.floor(brokers.settings.timeoutMs / 4));
  for (let offset = firstOffset; !signal?.aborted;) {
    const request = FetchRequest.create({ partitions: [{ topicPartition, start: { offset } }], maxWaitMs });
    const fetched = await poll(brokers, ConsumerServiceService.fetch, request, ({ partitions }) => partitions.at(0), signal);
    offset = fetched?.nextOffset ?? offset;
    for (const message of fetched?.records ?? []) {
      if (!signal?.aborted) yield received(topicPartition, message);
    }
  }
}

/** Repeats a request for one partition until the signal, for as long as the call or the partition has a transient error. */
async function poll<Request, Response, Item extends { error?: ItemError }>(
  brokers: Brokers,
  method: Method<Request, Response>,
  request: Request,
  itemOf: (response: Response) => Item | undefined,
  signal: AbortSignal | undefined,
): Promise<Item | undefined> {
  const retry = new Retry(brokers, { isLongCall: true });
  while (!signal?.aborted) {
    let result = await retry.attempt(method, request, signal);
    if (!(result instanceof MqError)) {
      const item = itemOf(result);
      if (item?.error === undefined) return item;
      result = retry.failed(itemError(item.error));
      retry.pauseMs = PAUSE_MAX_MS; // the call itself has succeeded, which resets the pause
    }

    if (!result.transient) throw result;
    if (!signal?.aborted) brokers.warn(`the reader is retrying: ${result.withOutcome(false).message}`);
    await retry.wait(signal);
  }
  return undefined;
}
