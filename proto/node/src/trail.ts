/**
 * Tells apart the callers that share a client outside handlers, so that one's flush does not take another's failure.
 *
 * Each send becomes the value of its asynchronous context, and links to the value before it. A flush finds its caller's sends
 * on that trail. A function that the caller has awaited has a context of its own, so a trail can lack some of them.
 */

import { senders } from "./context.js";
import { type Failure, Send } from "./send.js";

export class TrailSend extends Send {
  /** True once a flush has found the send on its trail. Flushes on other trails then ignore it. */
  isClaimed = false;
  /** True once a flush has reported the trail up to this send. */
  isFlushed = false;
  previous: TrailSend | undefined;

  /** Extends the trail of the present context. A trail has the sends of all clients, which `ledger` tells apart. */
  constructor(readonly ledger: object) {
    super();
    let previous = latestSend();
    while (previous !== undefined && (previous.isClaimed || previous.#isHarmless)) previous = previous.previous;
    this.previous = previous;
    senders.enterWith(this);
  }

  /** Bounds the trail by the sends in progress. Of consecutive failures, the last stands for all. */
  shortenTrail(): void {
    const hasFailed = this.unobservedFailure !== undefined;
    let { previous } = this;
    while (previous !== undefined && (previous.#isHarmless || (hasFailed && previous.isSettled))) previous = previous.previous;
    this.previous = previous;
  }

  get #isHarmless(): boolean {
    return this.isObserved || (this.isSettled && this.failure === undefined);
  }
}

function latestSend(): TrailSend | undefined {
  const sender = senders.getStore();
  return sender instanceof TrailSend ? sender : undefined;
}

/** Takes responsibility for a client's sends on the present trail. Call the result when they are settled. */
export function claimTrail(ledger: object): () => Failure {
  const claimed: TrailSend[] = [];
  for (let send = latestSend(); send !== undefined; send = send.previous) {
    if (send.ledger !== ledger) continue;
    if (send.isFlushed) break;
    send.isClaimed = true;
    send.unreported?.remove(send);
    claimed.push(send);
  }

  return () => {
    // Tasks that were started in one turn share the older sends of their trails, so each of them must still find those.
    if (claimed.length > 0) claimed[0].isFlushed = true;
    return claimed.findLast((send) => send.unobservedFailure !== undefined)?.failure;
  };
}
