/** One send, and whether the program has taken responsibility for its failure. */

import { addUnaccounted } from "./exit.js";

/** Limits the memory of failures for which nobody asks. Further ones are only counted. */
const KEPT_FAILURES_MAX = 1_000;
/** A class can have an accessor of this name only as a computed key. */
const CONSTRUCTOR: string = "constructor";

/** Wraps an error, because a program can throw `undefined`. */
export type Failure = { error: unknown } | undefined;

export interface Settler<T> {
  resolve(value: T): void;
  reject(error: unknown): void;
}

export function settleBoth<T>(first: Settler<T>, second: Settler<T>): Settler<T> {
  return {
    resolve: (value) => {
      first.resolve(value);
      second.resolve(value);
    },
    reject: (error) => {
      first.reject(error);
      second.reject(error);
    },
  };
}

/** What the ledger knows of a send. */
export class Send {
  isSettled = false;
  failure: Failure;
  /** True once the program awaits the send, or has attached a callback that receives errors. */
  isObserved = false;
  /** The failures among which this one is counted until it is reported. */
  unreported: Unreported | undefined;

  observe(): void {
    this.isObserved = true;
    this.unreported?.remove(this);
  }

  /** The failure, unless the program has received it through the send's promise. */
  get unobservedFailure(): Failure {
    return this.isObserved ? undefined : this.failure;
  }
}

/** The promise of a send. A callback that cannot receive errors returns another one, and so leaves the send unobserved. */
export class SendPromise<T> extends Promise<T> {
  /** Undefined while the class itself attaches a callback, which must not count as an observation. */
  #send: Send | undefined;

  constructor(send: Send, executor: (resolve: (value: T) => void, reject: (error: unknown) => void) => void) {
    super(executor);
    this.#send = send;
  }

  /** `await` and `then` read this property. For any value but `Promise`, `await` would create two further promises. */
  get [CONSTRUCTOR](): PromiseConstructor {
    if (#send in this) this.#send?.observe();
    return Promise;
  }

  // biome-ignore lint/suspicious/noThenProperty: the class is a promise
  override then<Fulfilled = T, Rejected = never>(
    onFulfilled?: ((value: T) => Fulfilled | PromiseLike<Fulfilled>) | null,
    onRejected?: ((reason: unknown) => Rejected | PromiseLike<Rejected>) | null,
  ): Promise<Fulfilled | Rejected> {
    if (typeof onRejected === "function") return super.then(onFulfilled, onRejected);
    return this.#derive(this.#unobserved().then(onFulfilled));
  }

  override finally(onFinally?: (() => void) | null): Promise<T> {
    return this.#derive(this.#unobserved().finally(onFinally));
  }

  /** Keeps Node from ending the process for an unhandled rejection. A flush or a job reports the failure instead. */
  silence(): void {
    this.#unobserved().catch(() => {});
  }

  /** A plain promise with the same outcome. */
  #unobserved(): Promise<T> {
    const send = this.#send;
    this.#send = undefined;
    const plain = super.then<T>();
    this.#send = send;
    return plain;
  }

  #derive<Result>(plain: Promise<Result>): Promise<Result> {
    const send = this.#send as Send;
    const derived = new SendPromise<Result>(send, (resolve, reject) => {
      plain.then(resolve, (error) => {
        // An error of the program's own callback remains an unhandled rejection.
        if (send.failure !== undefined && error === send.failure.error) derived.silence();
        reject(error);
      });
    });
    return derived;
  }
}

/** Failed sends that the program has not observed. They fail the process at exit, until one is reported for all. */
export class Unreported {
  readonly #kept = new Set<Send>();
  #count = 0;
  #latest: Failure;
  #isReported = false;

  add(send: Send): void {
    send.unreported = this;
    if (this.#kept.size < KEPT_FAILURES_MAX) this.#kept.add(send);
    this.#latest = send.failure;
    this.#change(1);
  }

  remove(send: Send): void {
    send.unreported = undefined;
    this.#kept.delete(send);
    if (!this.#isReported) this.#change(-1);
  }

  /** Returns the first failure. The object must not get further ones. */
  report(): Failure {
    const [first] = this.#kept;
    const failure = this.#count > 0 ? (first?.failure ?? this.#latest) : undefined;
    this.#change(-this.#count);
    this.#kept.clear();
    this.#isReported = true;
    return failure;
  }

  #change(change: number): void {
    this.#count += change;
    addUnaccounted(change);
  }
}
