/**
 * Limits the memory of the records that `send` has accepted and that are not settled yet.
 *
 * `send` cannot block, and a record that waited for room would take as much memory as one in the buffer. A full buffer
 * therefore refuses records, and a program that sends faster than the brokers can store waits for room first.
 */

import { MqError } from "./errors.js";
import type { Settler } from "./send.js";

/** The memory of a buffered record and its promise besides the data. */
const RECORD_OVERHEAD_BYTES = 400;

export class SendBuffer {
  #usedBytes = 0;
  readonly #waiters: (() => void)[] = [];
  /** Shared by consecutive refusals, so that they are logged once. */
  #refusal: MqError | undefined;

  constructor(readonly limitBytes: number) {}

  /**
   * Counts a record until the returned send is settled. Throws if the buffer is full. The last record may exceed the limit, so
   * that one of any size can be sent.
   */
  admit<T>(send: Settler<T>, sizeBytes: number): Settler<T> {
    if (this.#usedBytes >= this.limitBytes) {
      const problem = `the send buffer of ${this.limitBytes} bytes is full; await waitForRoom() before sending, or raise bufferBytes`;
      this.#refusal ??= new MqError("RESOURCE_EXHAUSTED", problem, { transient: true });
      throw this.#refusal;
    }

    const shareBytes = sizeBytes + RECORD_OVERHEAD_BYTES;
    this.#refusal = undefined;
    this.#usedBytes += shareBytes;
    return {
      resolve: (value) => {
        this.#release(shareBytes);
        send.resolve(value);
      },
      reject: (error) => {
        this.#release(shareBytes);
        send.reject(error);
      },
    };
  }

  async waitForRoom(): Promise<void> {
    if (!this.#hasRoom) await new Promise<void>((resolve) => this.#waiters.push(resolve));
  }

  /** All waiters resume together, so half of the buffer is kept for their records. */
  get #hasRoom(): boolean {
    return this.#usedBytes <= this.limitBytes / 2;
  }

  #release(shareBytes: number): void {
    this.#usedBytes -= shareBytes;
    if (this.#waiters.length === 0 || !this.#hasRoom) return;
    for (const resume of this.#waiters.splice(0)) resume();
  }
}
