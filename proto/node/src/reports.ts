/** Reports the progress of a worker's jobs, without making their handlers wait. */

import { type Brokers, Retry } from "./brokers.js";
import { detached } from "./context.js";
import { errorText, MqError } from "./errors.js";
import { JobServiceService } from "./generated/mq/v1/job_service.js";
import type { Lock } from "./lock.js";

const TEXT_BYTES_MAX = 1_024;

/** Makes one call at a time, with the latest text of the job that has waited longest. */
export class Reports {
  readonly #unsent = new Map<Lock, string>();
  #isSending = false;
  #hasWarned = false;

  constructor(
    readonly brokers: Brokers,
    readonly group: string,
  ) {}

  add(lock: Lock, text: string): void {
    this.#unsent.set(lock, typeof text === "string" ? text : errorText(text));
    if (!this.#isSending) detached(() => void this.#sendAll());
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true;
    const retry = new Retry(this.brokers);
    // The loop also visits the entries that are added meanwhile.
    for (const [lock, text] of this.#unsent) {
      this.#unsent.delete(lock);
      if (lock.hasEnded || lock.abortKind !== undefined) continue;

      const request = { group: this.group, lockToken: lock.token, progress: shortened(text) };
      const outcome = await retry.attempt(JobServiceService.reportProgress, request);
      if (!(outcome instanceof MqError)) continue;
      if (outcome.transient) {
        if (!this.#unsent.has(lock)) this.#unsent.set(lock, text);
        await retry.wait();
      } else if (outcome.reason !== "LOCK_LOST" && outcome.reason !== "CLOSED" && !this.#hasWarned) {
        this.#hasWarned = true;
        this.brokers.warn(`the worker of ${this.group} cannot report progress: ${outcome.message}`);
      }
    }
    this.#isSending = false;
  }
}

/** `Buffer.write` leaves out a character that does not fit as a whole. */
function shortened(text: string): string {
  const buffer = Buffer.allocUnsafe(TEXT_BYTES_MAX);
  return buffer.toString("utf8", 0, buffer.write(text));
}
