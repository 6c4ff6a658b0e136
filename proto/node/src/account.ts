/** The sends for which a handler or a client answers. */

import { type Failure, type Send, Unreported } from "./send.js";

/** Counts the sends between two waits. */
export interface Generation {
  unsettledCount: number;
  /** Set when a wait ends the generation, and resolved when it and all before it are settled. */
  settled?: Promise<void>;
  resolve?: () => void;
}

export class Account {
  /** The unsettled sends, oldest first. Only the last generation takes new ones, and the first is never empty. */
  readonly #generations: Generation[] = [];
  #unreported: Unreported | undefined;

  /** Counts a send until `settle` is called with the result. */
  begin(): Generation {
    let generation = this.#generations.at(-1);
    if (generation === undefined || generation.settled !== undefined) {
      generation = { unsettledCount: 0 };
      this.#generations.push(generation);
    }
    generation.unsettledCount++;
    return generation;
  }

  settle(generation: Generation): void {
    generation.unsettledCount--;
    while (this.#generations[0]?.unsettledCount === 0) this.#generations.shift()?.resolve?.();
  }

  addFailure(send: Send): void {
    this.#unreported ??= new Unreported();
    this.#unreported.add(send);
  }

  /** Waits for the sends so far, and then reports the first failure that the program has not observed. */
  async outcome(): Promise<Failure> {
    const newest = this.#generations.at(-1);
    if (newest !== undefined) {
      newest.settled ??= new Promise((resolve) => {
        newest.resolve = resolve;
      });
    }
    await newest?.settled;

    const failure = this.#unreported?.report();
    this.#unreported = undefined;
    return failure;
  }
}
