/** A worker's acknowledgements, until the broker has answered them. */

import { itemError, type MqError } from "./errors.js";
import { type Ack, AckAction, type AckResult, type WorkRequest } from "./generated/mq/v1/queue_service.js";
import { required } from "./records.js";

/** The broker's limit for one request. */
const TOKENS_MAX = 10_000;

/** An acknowledgement without its lock tokens. Those that have the same object share a message. */
export type Decision = Omit<Ack, "lockTokens">;

export const ACCEPT: Decision = { action: AckAction.ACK_ACTION_ACCEPT, reason: "" };
export const RELEASE: Decision = { action: AckAction.ACK_ACTION_RELEASE, reason: "" };
export const RETURN: Decision = { action: AckAction.ACK_ACTION_RETURN, reason: "" };

interface Entry {
  token: Buffer;
  decision: Decision;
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
    this.#unsent.push({ token, decision });
  }

  takeRequests(): WorkRequest[] {
    const requests = [];
    while (this.#unsent.length > 0) {
      const entries = this.#unsent.splice(0, TOKENS_MAX);
      const byDecision = new Map<Decision, Ack>();
      for (const { token, decision } of entries) {
        const ack = byDecision.get(decision) ?? { ...decision, lockTokens: [] };
        ack.lockTokens.push(token);
        byDecision.set(decision, ack);
      }

      this.#sent.push({ id: ++this.#lastId, entries });
      requests.push({ ack: { correlationId: this.#lastId, acks: [...byDecision.values()] } });
    }
    return requests;
  }

  /** Takes the result of all requests up to one. Returns an error if a job's outcome was refused for good. */
  answered({ correlationId, failures }: AckResult): MqError | undefined {
    const errors = new Map<string, MqError>();
    for (const failure of failures) {
      const error = itemError(required(failure.error));
      for (const token of failure.lockTokens) errors.set(token.toString("hex"), error);
    }

    let lost: MqError | undefined;
    while (this.isInFlight && this.#sent[0].id <= correlationId) {
      const { entries } = required(this.#sent.shift());
      for (const entry of errors.size > 0 ? entries : []) {
        const error = errors.get(entry.token.toString("hex"));
        if (error?.transient) this.#refused.push(entry);
        else if (entry.decision !== RETURN) lost ??= error;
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
    return this.#all().flatMap(({ token, decision }) => (decision === RETURN ? [] : [token]));
  }

  #all(): Entry[] {
    return this.#sent.flatMap(({ entries }) => entries).concat(this.#refused, this.#unsent);
  }
}
