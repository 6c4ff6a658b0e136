/**
 * Gathers the batches of all lanes and the waiting keyed calls of a client into few requests.
 *
 * Everything goes to the preferred broker, except retries, which try the next one. Each broker has a window of its own, or a
 * retry at a broker that hangs would hold up the records of healthy partitions.
 */

import { type Brokers, PAUSE_MIN_MS, type Retry } from "./brokers.js";
import { detached } from "./context.js";
import type { MqError } from "./errors.js";
import { SharedRequest } from "./request.js";
import { Window } from "./window.js";

/** The requests to one broker. A connection has 256 streams in a broker and 128 in nginx, and other calls need some too. */
const OPEN_REQUESTS_MAX = 100;

/** A lane or a queue of keyed calls. */
export interface Source {
  /** Chooses the broker and the timeout. */
  readonly retry: Retry;
  /** Adds what fits. Returns true if more is ready. */
  fill(request: SharedRequest): boolean;
  /** Reports the failure of a broker for whose window the source is waiting. */
  noteSilence(error: MqError): void;
}

interface Link {
  window: Window;
  /** The requests that have not ended, oldest first. */
  open: Set<SharedRequest>;
}

export class Sender {
  /** In the order of their turns. */
  readonly #ready = new Set<Source>();
  readonly #links: Link[];
  #isScheduled = false;

  constructor(readonly brokers: Brokers) {
    this.#links = brokers.connections.map(() => ({ window: new Window(), open: new Set() }));
  }

  /** Has the source fill a request when its turn comes. */
  offer(source: Source): void {
    this.#ready.add(source);
    this.#schedule();
  }

  /** The sends of one turn of the event loop count as concurrent, among them those that the last response has resumed. */
  #schedule(): void {
    if (this.#isScheduled || this.#ready.size === 0) return;
    this.#isScheduled = true;
    detached(() => setImmediate(() => this.#sendReady()));
  }

  #sendReady(): void {
    const requests = this.#gather();
    this.#isScheduled = false;

    for (const request of requests.values()) {
      if (request.itemCount === 0) continue;
      const { open } = this.#links[request.brokerIndex];
      if (open.size >= OPEN_REQUESTS_MAX) abandonOldest(open);
      open.add(request);
      void request.send();
      // The window can have room for a second request.
      this.#schedule();
    }
  }

  /** Forms at most one request for each broker. */
  #gather(): Map<number, SharedRequest> {
    const requests = new Map<number, SharedRequest>();
    for (const source of this.#ready) {
      const { retry } = source;
      const brokerIndex = retry.chooseIndex();
      const request = requests.get(brokerIndex) ?? this.#newRequest(brokerIndex);
      requests.set(brokerIndex, request);
      if (request.isFull) continue;

      const countBefore = request.itemCount;
      const hasMore = source.fill(request);
      const hasAdded = request.itemCount > countBefore;
      if (hasAdded) request.timeoutMs = Math.min(request.timeoutMs, Math.max(retry.timeoutMs, PAUSE_MIN_MS));

      // A source for which there was no room keeps its turn.
      if (hasAdded || !hasMore) this.#ready.delete(source);
      if (hasMore) this.#ready.add(source);
    }
    return requests;
  }

  #newRequest(brokerIndex: number): SharedRequest {
    const { window, open } = this.#links[brokerIndex];
    const request: SharedRequest = new SharedRequest(this.brokers, brokerIndex, window, {
      released: () => this.#schedule(),
      ended: (silence) => {
        open.delete(request);
        if (silence !== undefined) this.#noteSilence(brokerIndex, silence);
      },
    });
    return request;
  }

  /** Without this, each source would have to wait for a timeout of its own, one window after the other. */
  #noteSilence(brokerIndex: number, error: MqError): void {
    const unsent = error.withOutcome(false);
    for (const source of this.#ready) {
      if (source.retry.leave(brokerIndex)) source.noteSilence(unsent);
    }
  }
}

/**
 * Makes room for a request, because keyed calls to an unavailable partition could otherwise occupy every stream. The abandoned
 * items share later requests. Batches are spared if possible, because one that is in doubt cannot move to another partition.
 */
function abandonOldest(open: Set<SharedRequest>): void {
  const received = [...open].filter((request) => request.isReceived);
  const oldest = received.find((request) => !request.awaitsBatch) ?? received[0];
  open.delete(oldest);
  oldest.abandon();
}
