/**
 * Keeps commits and acknowledgements behind the records that were sent before them.
 *
 * A handler may send its results without waiting. If its input were committed first, a crash would lose both. The commit
 * therefore waits at a barrier, and is not made if one of the handler's sends has failed unobserved.
 */

import { addUnaccounted } from "./exit.js";

/** A promise that notices when the program awaits it or adds a callback, and is therefore responsible for a failure. */
class ObservedPromise<T> extends Promise<T> {
  isObserved = false;
  /** The failed sends among which this one is counted until somebody takes responsibility for it. */
  dropped: DroppedSends | undefined;

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  // biome-ignore lint/suspicious/noThenProperty: the class is a promise
  override then<Fulfilled = T, Rejected = never>(
    onFulfilled?: ((value: T) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((reason: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    this.isObserved = true;
    this.accountFor();
    return super.then(onFulfilled, onRejected);
  }

  /** Keeps the failure of this send from failing the process. */
  accountFor(): void {
    this.dropped?.add(-1);
    this.dropped = undefined;
  }
}

/** Counts the unobserved failures until a flush reports one of them, which stands for all. */
class DroppedSends {
  #count = 0;
  #isReported = false;

  add(change: number): void {
    if (this.#isReported) return;
    this.#count += change;
    addUnaccounted(change);
  }

  report(): void {
    this.add(-this.#count);
    this.#isReported = true;
  }
}

/** Counts the sends between two barriers. */
interface Generation {
  unsettledCount: number;
  /** Set when a barrier ends the generation, and resolved when it and all before it are settled. */
  settled?: Promise<void>;
  resolve?: () => void;
}

interface Failure {
  number: number;
  promise?: { isObserved: boolean; accountFor(): void };
  error?: unknown;
  next?: Failure;
}

/** The state of the ledger before a handler runs. */
export interface Mark {
  sendsCount: number;
  lastFailure: Failure;
}

export interface Send<T> {
  promise: Promise<T>;
  resolve(value: T): void;
  reject(error: unknown): void;
}

/** The error of a send for which nobody has waited. */
export type Lost = { error: unknown } | undefined;

export class Ledger {
  #sendsCount = 0;
  /** The unsettled sends, oldest first. Only the last generation takes new ones, and the first is never empty. */
  readonly #generations: Generation[] = [];
  /** Ends a list that only marks refer to, so the garbage collector frees what no handler can be asked about. */
  #lastFailure: Failure = { number: 0 };
  /** The failure that the next flush reports. */
  #unflushed: Failure | undefined;
  #dropped = new DroppedSends();
  #lastLogged: unknown;

  constructor(readonly warn: (problem: string) => void) {}

  add<T>(): Send<T> {
    let generation = this.#generations.at(-1);
    if (generation === undefined || generation.settled !== undefined) {
      generation = { unsettledCount: 0 };
      this.#generations.push(generation);
    }
    generation.unsettledCount++;
    addUnaccounted(1);
    const number = ++this.#sendsCount;

    let resolve: (value: T) => void;
    let reject: (error: unknown) => void;
    const promise = new ObservedPromise<T>((...settlers) => {
      [resolve, reject] = settlers;
    });
    return {
      promise,
      resolve: (value) => {
        resolve(value);
        this.#settle(generation);
      },
      reject: (error) => {
        reject(error);
        if (!promise.isObserved) {
          // The program may await the promise later, or rely on `flush`, so Node must not end it for an unhandled rejection.
          Promise.prototype.then.call(promise, undefined, () => {});
          promise.dropped = this.#dropped;
          this.#dropped.add(1);
          this.#noteFailure({ number, promise, error });
        }
        this.#settle(generation);
      },
    };
  }

  /** Includes a call that sends by itself. */
  track<T>(call: () => Promise<T>): Promise<T> {
    const send = this.add<T>();
    call().then(send.resolve, send.reject);
    return send.promise;
  }

  mark(): Mark {
    return { sendsCount: this.#sendsCount, lastFailure: this.#lastFailure };
  }

  /** Calls back when all earlier sends are settled, with the first unobserved failure among those since a mark. */
  afterSends(from: Mark, callback: (lost: Lost) => void): void {
    const sendsCount = this.#sendsCount;
    const report = (): void => {
      let lost: Lost;
      for (let failure = from.lastFailure.next; failure !== undefined; failure = failure.next) {
        if (from.sendsCount < failure.number && failure.number <= sendsCount && !failure.promise?.isObserved) {
          lost ??= { error: failure.error };
          // The handler's input is delivered again, so the record is not dropped.
          failure.promise?.accountFor();
        }
      }
      callback(lost);
    };

    const barrier = this.#barrier();
    if (barrier === undefined) report();
    else barrier.then(report);
  }

  async flush(): Promise<void> {
    await this.#barrier();
    const failure = this.#unflushed;
    this.#unflushed = undefined;
    if (failure === undefined || failure.promise?.isObserved) return;

    this.#dropped.report();
    this.#dropped = new DroppedSends();
    throw failure.error;
  }

  #barrier(): Promise<void> | undefined {
    const newest = this.#generations.at(-1);
    if (newest !== undefined) {
      newest.settled ??= new Promise((resolve) => {
        newest.resolve = resolve;
      });
    }
    return newest?.settled;
  }

  #noteFailure(failure: Failure): void {
    this.#lastFailure.next = failure;
    this.#lastFailure = failure;
    if (this.#unflushed?.promise?.isObserved ?? true) this.#unflushed = { ...failure };

    setImmediate(() => {
      // The records of a batch share their error.
      if (failure.promise?.isObserved || failure.error === this.#lastLogged) return;
      this.#lastLogged = failure.error;
      this.warn(`could not send records: ${failure.error}`);
    });
  }

  #settle(generation: Generation): void {
    generation.unsettledCount--;
    addUnaccounted(-1);
    while (this.#generations[0]?.unsettledCount === 0) this.#generations.shift()?.resolve?.();
  }
}
