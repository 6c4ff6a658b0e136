/** Errors, and whether a request is worth another attempt. */

import { inspect } from "node:util";
import { type ServiceError, status } from "@grpc/grpc-js";
import { ErrorReason, type ItemError } from "./generated/mq/v1/error.js";

/** The codes with which gRPC or a proxy says that a broker was not reached, or has gone. */
const TRANSPORT_CODES = new Set(["UNAVAILABLE", "DEADLINE_EXCEEDED", "UNKNOWN", "INTERNAL", "CANCELLED"]);
/** Every request but `runSchedule` is safe to repeat, so these reasons are transient although the broker does not say so. */
const REPEATABLE_REASONS = new Set(["OUTCOME_UNKNOWN", "SESSION_EXPIRED", "RESPONSES_NOT_READ"]);
/** How grpc-js reports a call that never had a connection. */
const NOT_SENT = /^(No connection established|Name resolution failed)/;
/** The number of characters that a dead letter keeps of its reason. */
const REASON_LENGTH_MAX = 200;

interface Details {
  transient?: boolean;
  outcomeUnknown?: boolean;
  retryAfterMs?: number;
  isSilence?: boolean;
  cause?: unknown;
}

/** A failed call. */
export class MqError extends Error {
  override readonly name = "MqError";
  /** A name from mq's error reference, such as `UNKNOWN_TOPIC`, or a gRPC code if no broker has responded. */
  readonly reason: string;
  /** Whether the error may go away by itself. The client has already retried until its timeout. */
  readonly transient: boolean;
  /** Whether an attempt may have been carried out. */
  readonly outcomeUnknown: boolean;
  readonly #problem: string;
  readonly #details: Details;

  /** @internal */
  constructor(reason: string, problem: string, details: Details = {}) {
    const doubt = details.outcomeUnknown ? "; an attempt may have been carried out" : "";
    super(`${problem} (${reason})${doubt}`, details.cause === undefined ? undefined : { cause: details.cause });
    this.reason = reason;
    this.transient = details.transient ?? false;
    this.outcomeUnknown = details.outcomeUnknown ?? false;
    this.#problem = problem;
    this.#details = details;
  }

  /** @internal */
  get retryAfterMs(): number {
    return this.#details.retryAfterMs ?? 0;
  }

  /** @internal Whether no broker has responded. */
  get isSilence(): boolean {
    return this.#details.isSilence ?? false;
  }

  /** @internal */
  get isLostMembership(): boolean {
    return this.reason === "UNKNOWN_MEMBER" || this.reason === "FENCED_EPOCH";
  }

  /** @internal */
  get isStaleProducer(): boolean {
    return this.reason === "UNKNOWN_PRODUCER" || this.reason === "OUT_OF_ORDER_SEQUENCE" || this.reason === "FENCED_EPOCH";
  }

  /** @internal Whether a request with fewer records could succeed. */
  get mayBeTooLarge(): boolean {
    return this.reason === "BATCH_TOO_LARGE" || this.reason === "INVALID_REQUEST";
  }

  /** @internal A copy that speaks for all attempts. A refusal says nothing about the attempts before it. */
  withOutcome(outcomeUnknown: boolean): MqError {
    return new MqError(this.reason, this.#problem, { ...this.#details, outcomeUnknown });
  }

  /** @internal A copy for the items that are left when a request fails after its first response. */
  afterResponse(): MqError {
    return new MqError(this.reason, this.#problem, { ...this.#details, outcomeUnknown: true, isSilence: false });
  }
}

export function closedError(): MqError {
  return new MqError("CLOSED", "the client is closed");
}

export function unconfirmedError(problem: string): MqError {
  return new MqError("UNAVAILABLE", problem, { transient: true, outcomeUnknown: true });
}

export function asMqError(thrown: unknown): MqError {
  return thrown instanceof MqError ? thrown : new MqError("INTERNAL", String(thrown), { cause: thrown });
}

/** The message of whatever a program has thrown. */
export function errorText(thrown: unknown): string {
  if (thrown instanceof Error) return String(thrown.message || thrown.name);
  return typeof thrown === "string" ? thrown : inspect(thrown);
}

/** The reason for a dead letter. A broker refuses a whole request for half of a surrogate pair. */
export function reasonText(thrown: unknown): string {
  const characters = [...errorText(thrown).slice(0, 2 * REASON_LENGTH_MAX)];
  return Buffer.from(characters.slice(0, REASON_LENGTH_MAX).join("")).toString();
}

function refusal(reason: string, problem: string, isRetriable: boolean, retryAfterMs: number): MqError {
  const transient = isRetriable || REPEATABLE_REASONS.has(reason);
  return new MqError(reason, problem, { transient, outcomeUnknown: reason === "OUTCOME_UNKNOWN", retryAfterMs });
}

export function itemError(item: ItemError): MqError {
  const reason = ErrorReason[item.reason]?.replace("ERROR_REASON_", "") ?? String(item.reason);
  return refusal(reason, item.message, item.retriable, item.retryAfterMs);
}

/** Without mq's trailers, the error comes from the transport or from a proxy. */
export function statusError(address: string, failed: ServiceError): MqError {
  const trailer = (name: string): string => failed.metadata.get(name).join("");
  if (trailer("mq-reason")) {
    return refusal(trailer("mq-reason"), failed.details, trailer("mq-retriable") === "true", Number(trailer("mq-retry-after-ms")));
  }

  const code = status[failed.code];
  const transient = TRANSPORT_CODES.has(code);
  const outcomeUnknown = transient && !NOT_SENT.test(failed.details);
  return new MqError(code, `${address}: ${failed.details}`, { transient, outcomeUnknown, isSilence: transient });
}
