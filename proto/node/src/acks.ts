/** A worker's acknowledgements, until the broker has answered them. */

import { itemError, type MqError } from "./errors.js";
import { type Ack, AckAction, type AckResult, type WorkRequest } from "./generated/mq/v1/queue_service.js";
import type { Renewal } from "./lock.js";
import { required } from "./records.js";

/** The broker's limit for one request. */
const TOKENS_MAX = 10_000;
/** One byte more than a broker keeps, which is enough for it to report that a result is too large. */
const RESULT_BYTES_MAX = 65_537;
/** The results in one request. */
const RESULTS_BYTES_MAX = 1 << 20;

/** An acknowledgement without its lock tokens. Those that have the same object share a message. */
export type Decision = Omit<Ack, "lockTokens">;

export const ACCEPT = decisionFor(AckAction.ACK_ACTION_ACCEPT);
export const RELEASE = decisionFor(AckAction.ACK_ACTION_RELEASE);
export const RETURN = decisionFor(AckAction.ACK_ACTION_RETURN);

export function successWith(result: Buffer): Decision {
  const decision = decisionFor(AckAction.ACK_ACTION_ACCEPT);
  decision.result = result.length > RESULT_BYTES_MAX ? Buffer.from(result.subarray(0, RESULT_BYTES_MAX)) : result;
  return decision;
}

export function postponement(delayMs: number): Decision {
  return { ...decisionFor(AckAction.ACK_ACTION_POSTPONE), postponeMs: BigInt(delayMs) };
}

export function rejection(reason: string): Decision {
  return { ...decisionFor(AckAction.ACK_ACTION_REJECT), reason };
}

function decisionFor(action: AckAction): Decision {
  return { action, reason: "", postponeMs: 0n };
}

interface Entry {
  token: Buffer;
  decision: Decision;
  /** Set if the entry only extends the lock of a running job. */
  renewal: Renewal | undefined;
}

export class Acks {
  #unsent: Entry[] = [];
  /** The requests in flight, oldest first. */
  #sent: { id: bigint; entries: Entry[] }[] = [];
  /** Those that failed with a transient error. */
  #refused: Entry[] = [];
  #lastId = 0n;

  get isInFlight(): boolean {
    return this.#sent.length > 0;
  }

  get isEmpty(): boolean {
    return this.#unsent.length + this.#sent.length + this.#refused.length === 0;
  }

  add(token: Buffer, decision: Decision): void {
    this.#unsent.push({ token, decision, renewal: undefined });
  }

  renew(renewal: Renewal): void {
    const decision = { ...decisionFor(AckAction.ACK_ACTION_RENEW), delayMs: renewal.holdMs };
    this.#unsent.push({ token: renewal.token, decision, renewal });
  }

  takeRequests(): WorkRequest[] {
    // The renewal of a job that has ended would fail, and make the job's own acknowledgement look refused.
    this.#unsent = this.#unsent.filter(({ renewal }) => renewal?.isPending() ?? true);

    const requests = [];
    while (this.#unsent.length > 0) {
      const entries = this.#unsent.splice(0, countForRequest(this.#unsent));
      this.#sent.push({ id: ++this.#lastId, entries });
      requests.push({ ack: { correlationId: this.#lastId, acks: acksOf(entries) } });
    }
    return requests;
  }

  /**
   * Takes the result of all requests up to one. Returns an error if a job's outcome was refused for good, except for the lost
   * lock of a job that has not succeeded.
   */
  answered({ correlationId, failures }: AckResult): MqError | undefined {
    const errors = new Map<string, MqError>();
    for (const failure of failures) {
      const error = itemError(required(failure.error));
      for (const token of failure.lockTokens) errors.set(token.toString("hex"), error);
    }

    let lost: MqError | undefined;
    while (this.isInFlight && this.#sent[0].id <= correlationId) {
      const { entries } = required(this.#sent.shift());
      for (const entry of entries) {
        const error = errors.size > 0 ? errors.get(entry.token.toString("hex")) : undefined;
        if (error?.transient) this.#refused.push(entry);
        else if (entry.renewal !== undefined) entry.renewal.answered(error);
        else if (entry.decision.action === ACCEPT.action || (entry.decision !== RETURN && error?.reason !== "LOCK_LOST"))
          lost ??= error;
      }
    }
    return lost;
  }

  retryRefused(): void {
    this.#unsent = this.#unsent.concat(this.#refused.splice(0));
  }

  /** Keeps everything for the next stream. Lock tokens are valid on every broker. */
  retryAll(): void {
    this.#unsent = this.#all();
    this.#sent = [];
    this.#refused = [];
  }

  /** The jobs that must stay locked until their acknowledgements arrive. */
  heldTokens(): Buffer[] {
    return this.#all().flatMap(({ token, decision, renewal }) => (decision === RETURN || renewal !== undefined ? [] : [token]));
  }

  #all(): Entry[] {
    return this.#sent.flatMap(({ entries }) => entries).concat(this.#refused, this.#unsent);
  }
}

/** How many of the first entries fit into a request. */
function countForRequest(entries: Entry[]): number {
  let count = 0;
  let resultsBytes = 0;
  while (count < Math.min(entries.length, TOKENS_MAX) && resultsBytes < RESULTS_BYTES_MAX) {
    resultsBytes += entries[count++].decision.result?.length ?? 0;
  }
  return count;
}

function acksOf(entries: Entry[]): Ack[] {
  const acks: Ack[] = [];
  const byDecision = new Map<Decision, Ack>();
  for (const { token, decision } of entries) {
    const { action, delayMs, reason, postponeMs, result } = decision;
    const shared = result === undefined ? byDecision.get(decision) : undefined;
    if (shared !== undefined) {
      shared.lockTokens.push(token);
      continue;
    }

    // Spreading the decision takes several times as long, and each result needs an ack of its own.
    const ack = { lockTokens: [token], action, delayMs, reason, postponeMs, result };
    acks.push(ack);
    if (result === undefined) byDecision.set(decision, ack);
  }
  return acks;
}
