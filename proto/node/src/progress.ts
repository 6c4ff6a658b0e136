/** Hands a member's records to the program, and commits each after the sends of its handler. */

import { setImmediate as nextTurn } from "node:timers/promises";
import type { Batch, Member } from "./member.js";
import type { Owner } from "./owner.js";
import { type ReceivedRecord, received } from "./records.js";
import type { Failure } from "./send.js";

/** How often a slow program's progress is committed. */
const COMMIT_INTERVAL_MS = 1_000;

/** The records of a batch that are committed together. */
export class Slice {
  readonly #endsAt = performance.now() + COMMIT_INTERVAL_MS;
  #finishedCount = 0;
  #inProgress: Owner | undefined;
  /** The handlers that have sent something, each with the index of its record. */
  readonly #senders: { owner: Owner; index: number }[] = [];

  constructor(readonly batch: Batch) {}

  /** The first record that is not finished, unless the slice is over. */
  next(): ReceivedRecord | undefined {
    const { records, partition, isInterrupted } = this.batch;
    if (this.#finishedCount === records.length || isInterrupted || performance.now() >= this.#endsAt) return undefined;
    return received(partition.name, records[this.#finishedCount]);
  }

  begin(owner: Owner): void {
    owner.isRunning = true;
    this.#inProgress = owner;
  }

  /** Marks the next record as finished. */
  finish(): void {
    const owner = this.#endHandler();
    if (owner?.account !== undefined) this.#senders.push({ owner, index: this.#finishedCount });
    this.#finishedCount++;
  }

  /** Ends the handler of a record that is not finished. The failure of its sends adds nothing to that. */
  async abandon(): Promise<void> {
    await this.#endHandler()?.account?.outcome();
  }

  /** Commits the finished records, up to the first whose handler has a failed send. Throws the error of that send. */
  async commit(member: Member): Promise<void> {
    await this.abandon();
    let count = this.#finishedCount;
    let firstFailure: Failure;
    for (const { owner, index } of this.#senders) {
      const failure = await owner.account?.outcome();
      if (failure !== undefined) count = Math.min(count, index);
      firstFailure ??= failure;
    }

    member.handled(count);
    if (firstFailure !== undefined) throw firstFailure.error;
  }

  #endHandler(): Owner | undefined {
    const owner = this.#inProgress;
    this.#inProgress = undefined;
    if (owner !== undefined) owner.isRunning = false;
    return owner;
  }
}

/** Commits each slice when the next is requested or the loop is left, and closes the consumer at the end. */
export async function* slices(member: Member, close: () => Promise<void>): AsyncGenerator<Slice, void> {
  try {
    for (let batch = await member.take(); batch !== undefined; batch = await member.take()) {
      const slice = new Slice(batch);
      try {
        yield slice;
      } finally {
        await slice.commit(member);
      }
      // A loop that never waits for I/O would keep the commit from being sent, and signals from being handled.
      await nextTurn();
    }
  } finally {
    await close();
  }
}
