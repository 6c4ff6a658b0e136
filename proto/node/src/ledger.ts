/**
 * Reports each failed send of a client to whoever answers for it.
 *
 * That is the program if it has observed the send's promise, or else the handler that has made the send. Outside handlers, it
 * is the flush on whose trail the send lies. A failure that no flush has claimed is also reported by the next one, because the
 * send may have been made for that caller in another context.
 */

import { Account } from "./account.js";
import { addUnaccounted } from "./exit.js";
import { Owner } from "./owner.js";
import { type Failure, Send, SendPromise, type Settler } from "./send.js";
import { claimTrail, TrailSend } from "./trail.js";

export interface PendingSend<T> extends Settler<T> {
  promise: Promise<T>;
}

export class Ledger {
  /** Counts all sends of the client, but has only the failures of those outside handlers. */
  readonly #account = new Account();
  /** The unclaimed failure that a flush has reported last. */
  #lastUnclaimed: Failure;
  #lastLogged: unknown;

  constructor(readonly warn: (problem: string) => void) {}

  add<T>(): PendingSend<T> {
    const handlerAccount = Owner.current()?.openAccount();
    const send = handlerAccount === undefined ? new TrailSend(this) : new Send();
    const generation = this.#account.begin();
    const handlerGeneration = handlerAccount?.begin();
    addUnaccounted(1);

    const settle = (): void => {
      send.isSettled = true;
      if (send instanceof TrailSend) send.shortenTrail();
      addUnaccounted(-1);
      this.#account.settle(generation);
      if (handlerGeneration !== undefined) handlerAccount?.settle(handlerGeneration);
    };

    let resolve: (value: T) => void;
    let reject: (error: unknown) => void;
    const promise = new SendPromise<T>(send, (onValue, onError) => {
      resolve = onValue;
      reject = onError;
    });
    return {
      promise,
      resolve: (value) => {
        resolve(value);
        settle();
      },
      reject: (error) => {
        reject(error);
        promise.silence();
        send.failure = { error };
        if (!send.isObserved) this.#noteFailure(send, handlerAccount ?? this.#account);
        settle();
      },
    };
  }

  /** Includes a call that sends by itself. */
  track<T>(call: () => Promise<T>): Promise<T> {
    const send = this.add<T>();
    call().then(send.resolve, send.reject);
    return send.promise;
  }

  /** Covers the sends of the running handler, or outside handlers those of the client. */
  async flush(): Promise<void> {
    const owner = Owner.current();
    if (owner === undefined) return this.flushAll();

    const failure = await owner.account?.outcome();
    if (failure !== undefined) throw failure.error;
  }

  async flushAll(): Promise<void> {
    const ownFailure = claimTrail(this);
    const reportedBefore = this.#lastUnclaimed;
    this.#lastUnclaimed = (await this.#account.outcome()) ?? this.#lastUnclaimed;

    // An unclaimed failure can belong to any of the flushes that were waiting when the first of them took it.
    const failure = ownFailure() ?? (this.#lastUnclaimed === reportedBefore ? undefined : this.#lastUnclaimed);
    if (failure !== undefined) throw failure.error;
  }

  #noteFailure(send: Send, account: Account): void {
    const isClaimed = send instanceof TrailSend && send.isClaimed;
    if (!isClaimed) account.addFailure(send);

    setImmediate(() => {
      const failure = send.unobservedFailure;
      // The records of a batch share their error.
      if (failure === undefined || failure.error === this.#lastLogged) return;
      this.#lastLogged = failure.error;
      this.warn(`could not send records: ${failure.error}`);
    });
  }
}
