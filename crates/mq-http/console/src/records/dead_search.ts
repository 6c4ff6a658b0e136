// Searches the dead letters of a queue for a text. The broker's Search call scans a topic, and knows neither which records
// are dead nor why, so the dead letters are read with Peek and compared here. Whatever could not be compared is counted.

import { signal } from "@preact/signals";
import { api, type Failure, failureOf } from "../api";
import { word } from "../format";
import { DeathCause, type DeathFilter } from "../gen/mq/v1/queue_service_pb";
import { unpackHeaders } from "./amqp";
import { SNIPPET_BYTES } from "./detail";
import { unescaped } from "./json";
import { type Place, peek, placeOf, type QueueName, type Row } from "./peek";

const PEEK_RECORDS = 1_000;
/** The search stops at the first page that reaches this number, which bounds the memory of the tab. */
export const MATCHES_MAX = 100_000;

/** Not strict, so that text is also found within binary data. */
const decoder = new TextDecoder();

/** True if the cause or the reason of the death contains the text, whatever the record contains. */
export function isInReason({ deathCause, deathReason }: Row, text: string): boolean {
  return [deathReason, word(DeathCause[deathCause])].some((it) => it.toLowerCase().includes(text.toLowerCase()));
}

/** `needle` is in lower case. */
function contains({ record, deathCause, deathReason }: Row, needle: string): boolean {
  const headers = unpackHeaders(record?.headers ?? []);
  const contents = [record?.value, record?.key, ...headers.map((it) => it.value)].map((it) => decoder.decode(it));
  const texts = [...contents, ...headers.map((it) => it.key), deathReason, word(DeathCause[deathCause])];

  const isIn = (text: string): boolean => text.toLowerCase().includes(needle);
  return texts.some((text) => isIn(text) || (text.includes("\\") && isIn(unescaped(text))));
}

/** Keeps what the table shows. The bytes are copied, because a view of them would retain the whole response. */
function abridged(row: Row): Row {
  const { record } = row;
  const value = record?.value?.slice(0, SNIPPET_BYTES + 1);
  return { ...row, record: record && { ...record, key: undefined, headers: [], value } };
}

/** The rest of a partition that could not be read. */
export interface Gap extends Place {
  message: string;
}

export interface Searching {
  status: "running" | "stopped" | "done";
  /** The search could not begin. */
  failure?: Failure;
  matches: Row[];
  /** The dead letters at the start of the search. Unknown with a filter, or if a leader did not respond. */
  totalCount?: number;
  scannedCount: number;
  /** Scanned dead letters that do not match by their reason, and whose content the broker could not read. */
  unreadableCount: number;
  /** Matches that have since been redriven or dropped from this page. */
  removedCount: number;
  gaps: Gap[];
}

export class DeadLetterSearch {
  readonly searching = signal<Searching>({
    status: "running",
    matches: [],
    scannedCount: 0,
    unreadableCount: 0,
    removedCount: 0,
    gaps: [],
  });
  private abort = new AbortController();
  /** Where the search continues in each unfinished partition. Undefined until the partitions are known. */
  private pending?: Place[];

  constructor(
    private readonly queue: QueueName,
    readonly text: string,
    /** Limits the search to the dead letters with one reason. */
    private readonly filter?: DeathFilter,
  ) {}

  /** Begins the search, or resumes it. Partitions that have failed are tried again. */
  start(): void {
    this.close();
    this.abort = new AbortController();
    const { signal } = this.abort;

    this.pending?.push(...this.searching.peek().gaps);
    this.update({ status: "running", failure: undefined, gaps: [] });

    this.scan(signal).catch((error) => {
      if (!signal.aborted) this.update({ status: "stopped", failure: failureOf(error) });
    });
  }

  /** Cancels the call in progress, and leaves the status as it is. */
  close(): void {
    this.abort.abort();
  }

  stop(): void {
    this.close();
    this.update({ status: "stopped" });
  }

  /** Removes matches that are no longer dead letters. */
  remove(places: Place[]): void {
    const removed = new Set(places.map(placeOf));
    const before = this.searching.peek();
    const matches = before.matches.filter((it) => !removed.has(placeOf(it)));
    this.update({ matches, removedCount: before.removedCount + before.matches.length - matches.length });
  }

  private update(changed: Partial<Searching>): void {
    this.searching.value = { ...this.searching.peek(), ...changed };
  }

  private async plan(signal: AbortSignal): Promise<Place[]> {
    const { partitions } = await api.queue.describeQueue(this.queue, { signal });
    signal.throwIfAborted();

    const gaps = partitions.flatMap(({ partition, error }) =>
      error ? [{ partition, offset: 0n, message: error.message }] : [],
    );
    const totalCount = partitions.reduce((sum, it) => sum + Number(it.deadCount), 0);
    this.update({ gaps, totalCount: gaps.length > 0 || this.filter ? undefined : totalCount });

    return partitions.filter((it) => it.deadCount > 0n).map(({ partition }) => ({ partition, offset: 0n }));
  }

  private async scan(signal: AbortSignal): Promise<void> {
    this.pending ??= await this.plan(signal);
    const listing = { state: "dead", filter: this.filter } as const;

    for (let from = this.pending[0]; from; from = this.pending[0]) {
      if (this.searching.peek().matches.length >= MATCHES_MAX) return this.update({ status: "stopped" });

      try {
        const { rows, nextOffset } = await peek(this.queue, listing, from, PEEK_RECORDS, { signal });
        signal.throwIfAborted();
        this.compare(rows);

        if (nextOffset < 0n) this.pending.shift();
        else from.offset = nextOffset;
      } catch (error) {
        signal.throwIfAborted();
        // One unavailable partition must not hide the matches in the others.
        this.pending.shift();
        this.update({ gaps: [...this.searching.peek().gaps, { ...from, message: failureOf(error).message }] });
      }
    }

    this.update({ status: this.searching.peek().gaps.length > 0 ? "stopped" : "done" });
  }

  private compare(rows: Row[]): void {
    const needle = this.text.toLowerCase();
    const found = new Set(rows.filter((row) => contains(row, needle)));
    const unreadable = rows.filter((row) => !row.record && !found.has(row));

    const before = this.searching.peek();
    this.update({
      matches: before.matches.concat(Array.from(found, abridged)),
      scannedCount: before.scannedCount + rows.length,
      unreadableCount: before.unreadableCount + unreadable.length,
    });
  }
}
