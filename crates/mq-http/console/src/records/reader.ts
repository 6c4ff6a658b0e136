// Reads the records of a view, page by page or as a tail. Each is a search, and a tab has only one open at a time.

import type { MessageInitShape } from "@bufbuild/protobuf";
import { type CallOptions, Code } from "@connectrpc/connect";
import { signal } from "@preact/signals";
import { allSucceeded, api, type Failure, failureOf } from "../api";
import type { Topic } from "../gen/mq/v1/admin_service_pb";
import type { HealthFinding } from "../gen/mq/v1/cluster_service_pb";
import type { PartitionOffset } from "../gen/mq/v1/consumer_service_pb";
import type { OffsetSpec, Record as StoredRecord } from "../gen/mq/v1/record_pb";
import type { SearchMatch, SearchRequestSchema, SearchResponse } from "../gen/mq/v1/search_service_pb";
import { absolutePosition, atTime, END, parsePosition, START } from "../position";
import { pageWord, parsePage } from "./page";

const PAGE_RECORDS = 50;
const FIELD_BYTES_MAX = 4096;
const RECONNECT_MS = 1_000;
const RESUME_TOKEN = "mq-resume-token";

/** Which records a view shows. */
export interface Selection {
  topic: Topic;
  /** Without one, all. */
  partition?: number;
  filter: string;
  /** The position that was jumped to. Without one, the newest records come first. */
  at: string;
  byRecordTimestamp: boolean;
  /** The times between which the records were appended, in ms. */
  range?: [number, number];
  /** See page.ts. Without one, the first page. */
  page: string;
  isLive: boolean;
}

type Leg = Pick<MessageInitShape<typeof SearchRequestSchema>, "start" | "stop" | "resume" | "backward">;

export interface Reading {
  /** In the direction of the search. */
  matches: SearchMatch[];
  isBackward: boolean;
  status: "running" | "stopped" | "done";
  failure?: Failure;
  /** The page has the offsets by which the `remaining` of these two differ. */
  first?: SearchResponse;
  last?: SearchResponse;
  /** The open transactions that hid later records when the page was complete. */
  heldBack?: HealthFinding[];
  scannedRecords: bigint;
  scannedBytes: bigint;
}

const BLANK: Reading = { matches: [], isBackward: true, status: "running", scannedRecords: 0n, scannedBytes: 0n };

export function partitionsOf({ topic, partition }: Selection): number[] {
  return partition === undefined ? Array.from({ length: topic.partitionCount }, (_, number) => number) : [partition];
}

/** For each position, its offsets in these partitions. */
export async function listOffsets(
  { name, topicId }: Topic,
  numbers: number[],
  specs: OffsetSpec[],
  options?: CallOptions,
): Promise<PartitionOffset[][]> {
  const partitions = specs.flatMap((spec) =>
    numbers.map((partition) => ({ topicPartition: { topic: name, topicId, partition }, spec })),
  );
  const offsets = allSucceeded((await api.consumer.listOffsets({ partitions }, options)).offsets);
  return specs.map((_, index) => offsets.slice(index * numbers.length, (index + 1) * numbers.length));
}

/** The open transactions at which a search of these partitions ends, because it reads only committed records. */
export async function explainHeldBack({ topic, partition }: Selection, options: CallOptions): Promise<HealthFinding[]> {
  const request = { topic: topic.name, partitions: partition === undefined ? [] : [partition], includeShort: true };
  return (await api.transaction.explainHeldBack(request, options)).findings;
}

/** One whole record. */
export async function fetchRecord({ name, topicId }: Topic, partition: number, offset: bigint): Promise<StoredRecord> {
  const from = { topicPartition: { topic: name, topicId, partition }, start: parsePosition(String(offset)) };
  const record = allSucceeded(
    (await api.consumer.fetch({ partitions: [from], maxBytes: 1, maxWaitMs: 0 })).partitions,
  )[0]?.records[0];
  if (record?.offset !== offset)
    throw new Error(`Partition ${partition} has no record at offset ${offset}. Compaction may have removed it.`);
  return record;
}

export class Reader {
  readonly reading = signal(BLANK);
  private abort = new AbortController();
  /** From the last search. Lets the broker refuse to resume beyond a log truncation, which would skip records. */
  private resumeToken = "";
  /** The page that `turn` has named last. */
  private nextPage?: string;

  /** `previous` is the reader that this one replaces. */
  constructor(
    private readonly selection: Selection,
    previous?: Reader,
  ) {
    if (previous?.nextPage === selection.page) this.resumeToken = previous.resumeToken;
  }

  /** Begins to read, or goes on where it was stopped. */
  start(): void {
    this.close();
    this.abort = new AbortController();
    const { signal } = this.abort;
    this.update({ status: "running", failure: undefined });
    (this.selection.isLive ? this.tail(signal) : this.fillPage(signal)).catch((error) => {
      if (signal.aborted) return;
      const failure = failureOf(error);
      const mayPass =
        failure.isUnanswered || failure.code === Code.Unavailable || failure.code === Code.ResourceExhausted;
      const retries = this.selection.isLive && mayPass;
      this.update({ failure, status: retries ? "running" : "stopped" });
      if (retries) setTimeout(() => signal.aborted || this.start(), RECONNECT_MS);
    });
  }

  /** Reads the page again. */
  restart(): void {
    this.reading.value = BLANK;
    this.start();
  }

  /** Ends the stream, and leaves the status as it is. */
  close(): void {
    this.abort.abort();
  }

  stop(): void {
    this.close();
    this.update({ status: "stopped" });
  }

  /** Names the page of older or of newer records. */
  turn(backward: boolean): string {
    const { first, last, isBackward } = this.reading.peek();
    const remaining = (backward === isBackward ? last : first)?.remaining ?? [];
    const edges = remaining.map(({ partition, fromOffset, toOffset = 0n }) => ({
      partition,
      offset: isBackward ? toOffset : fromOffset,
    }));
    this.nextPage = pageWord({ isBackward: backward, edges });
    return this.nextPage;
  }

  /** Where the page begins. */
  private async begin(): Promise<Leg> {
    const { topic, at, range, page } = this.selection;
    if (!page && at) return { start: parsePosition(await absolutePosition(at)) };
    if (!page) return { backward: true, start: range && atTime(range[0]), stop: range && atTime(range[1]) };

    const { isBackward: backward, edges } = parsePage(page);
    const end = backward ? START : END;
    const [limits = []] = await listOffsets(
      topic,
      edges.map((edge) => edge.partition),
      [range ? atTime(range[backward ? 0 : 1]) : end],
    );
    const resume = edges.map(({ partition, offset }, index) => {
      const limit = limits[index]?.offset ?? offset;
      return {
        partition,
        fromOffset: backward && limit < offset ? limit : offset,
        toOffset: !backward && limit > offset ? limit : offset,
      };
    });
    return { resume, backward };
  }

  private update(changed: Partial<Reading>): void {
    this.reading.value = { ...this.reading.peek(), ...changed };
  }

  private async *search(leg: Leg, count: number, signal: AbortSignal): AsyncIterable<SearchResponse> {
    const { topic, partition, filter, byRecordTimestamp, isLive } = this.selection;
    const request = {
      ...leg,
      topic: topic.name,
      topicId: topic.topicId,
      partitions: partition === undefined ? [] : [partition],
      filter,
      byRecordTimestamp,
      follow: isLive,
      maxMatches: BigInt(count),
      maxFieldBytes: FIELD_BYTES_MAX,
      skipDeleted: true,
    };
    const headers = leg.resume && this.resumeToken ? { [RESUME_TOKEN]: this.resumeToken } : undefined;
    const onHeader = (received: Headers) => {
      this.resumeToken = received.get(RESUME_TOKEN) ?? this.resumeToken;
    };
    for await (const response of api.search.search(request, { signal, timeoutMs: 0, headers, onHeader })) {
      signal.throwIfAborted();
      yield response;
    }
    signal.throwIfAborted();
  }

  private async fillPage(signal: AbortSignal): Promise<void> {
    const before = this.reading.peek();
    const leg = before.last ? { resume: before.last.remaining, backward: before.isBackward } : await this.begin();
    const count = PAGE_RECORDS - before.matches.length;
    for await (const last of count > 0 ? this.search(leg, count, signal) : []) {
      const { matches, first = last } = this.reading.peek();
      this.update({
        matches: [...matches, ...last.matches],
        isBackward: leg.backward ?? false,
        first,
        last,
        scannedRecords: before.scannedRecords + last.scannedRecords,
        scannedBytes: before.scannedBytes + last.scannedBytes,
      });
    }

    const isAtEnd = leg.backward ? !this.selection.page : this.reading.peek().last?.remainingOffsets === 0n;
    const heldBack = isAtEnd ? await explainHeldBack(this.selection, { signal }) : [];
    this.update({ status: "done", heldBack });
  }

  /** The broker sends rounds of new records, each with its newest first, and a round may take several responses. */
  private async tail(signal: AbortSignal): Promise<void> {
    let round: SearchMatch[] = [];
    let older: SearchMatch[] = [];
    let roundStart = "";
    for await (const last of this.search({ backward: true }, PAGE_RECORDS, signal)) {
      const start = last.remaining.map((range) => range.fromOffset).join();
      if (start !== roundStart) [older, round, roundStart] = [[...round, ...older].slice(0, PAGE_RECORDS), [], start];
      round.push(...last.matches);
      this.update({ matches: [...round, ...older].slice(0, PAGE_RECORDS), last });
    }
  }
}
