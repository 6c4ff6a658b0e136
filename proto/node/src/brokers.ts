/** The connections to the brokers, and the choice of a broker and a pause for each attempt of a request. */

import { Metadata } from "@grpc/grpc-js";
import { Connections, type Lease } from "./connections.js";
import { detached } from "./context.js";
import { asMqError, closedError, MqError, statusError } from "./errors.js";
import type { Settings } from "./options.js";
import { onAbort, pause } from "./signals.js";

export const PAUSE_MIN_MS = 20;
/** A worker's session outlives its stream by 10 s, in which every broker should be tried. */
export const PAUSE_MAX_MS = 500;
/** The share by which a pause is lengthened at random, at most. */
const JITTER_MAX = 0.25;
/** The longest pause that a broker may ask for. */
const RETRY_AFTER_MAX_MS = 5_000;
/** Finds a broker that hangs. It doubles each time that it passes, for slow networks. */
const FIRST_ATTEMPT_TIMEOUT_MS = 10_000;

/** A method of a generated service definition. */
export interface Method<Request, Response> {
  path: string;
  requestSerialize: (request: Request) => Buffer;
  responseDeserialize: (bytes: Buffer) => Response;
  /** @internal Ends the attempts as soon as one may have been carried out. */
  isAtMostOnce?: boolean;
}

export class Brokers {
  /** The index of the broker at which a request begins. */
  preferred = 0;
  isClosed = false;
  readonly connections: Connections[];
  /** Cancels each call in progress. Closing a channel would leave those running. */
  readonly cancellers = new Set<() => void>();

  constructor(readonly settings: Settings) {
    this.connections = settings.endpoints.map(({ address, security }) => new Connections(address, security));
  }

  readonly warn = (problem: string): void => {
    detached(() => this.settings.logger.warn(`mq: ${problem}`));
  };

  /** Repeats a request until it succeeds, fails for good, or the client's timeout has passed. */
  async call<Request, Response>(method: Method<Request, Response>, request: Request, signal?: AbortSignal): Promise<Response> {
    const deadline = performance.now() + this.settings.timeoutMs;
    const retry = new Retry(this);
    let isInDoubt = false;
    while (true) {
      signal?.throwIfAborted();
      const result = await retry.attempt(method, request, signal, deadline - performance.now());
      if (!(result instanceof MqError)) return result;

      signal?.throwIfAborted();
      isInDoubt ||= result.outcomeUnknown;
      const mayRepeat = result.transient && !(isInDoubt && method.isAtMostOnce);
      if (!mayRepeat || performance.now() + retry.pauseMs >= deadline) throw result.withOutcome(isInDoubt);
      await retry.wait(signal);
    }
  }

  async metadata(): Promise<Metadata> {
    if (this.isClosed) throw closedError();
    const metadata = new Metadata();
    if (this.settings.authorization === undefined) return metadata;

    let timer: NodeJS.Timeout | undefined;
    const timeout = new Promise<never>((_, reject) => {
      timer = setTimeout(() => reject(new Error("it has not returned")), this.settings.timeoutMs);
    });
    try {
      metadata.set("authorization", await Promise.race([this.settings.authorization(), timeout]));
      return metadata;
    } catch (cause) {
      throw new MqError("TOKEN_FAILED", `the token function failed: ${cause}`, { transient: true, cause });
    } finally {
      clearTimeout(timer);
    }
  }

  close(): void {
    this.isClosed = true;
    for (const cancel of this.cancellers) cancel();
    for (const connections of this.connections) connections.close();
  }
}

interface RetryOptions {
  /** Limits the timeout of the first attempt. */
  timeoutMaxMs?: number;
  /** True for streams and long polls, which must not use up the connection of other calls. */
  isLongCall?: boolean;
}

/**
 * The attempts of one request or stream.
 *
 * It moves on after every transient error, since the broker may be cut off from its peers. The client's other requests follow
 * only if the broker was silent or another one has succeeded. One unavailable partition therefore does not keep sending them
 * to a dead broker.
 */
export class Retry {
  pauseMs = 0;
  #index = 0;
  #hasFailed = false;
  #timeoutMs: number;
  readonly #isLongCall: boolean;

  constructor(
    readonly brokers: Brokers,
    { timeoutMaxMs = Number.POSITIVE_INFINITY, isLongCall = false }: RetryOptions = {},
  ) {
    this.#isLongCall = isLongCall;
    this.#timeoutMs = Math.min(FIRST_ATTEMPT_TIMEOUT_MS, brokers.settings.timeoutMs / 2, timeoutMaxMs);
  }

  /** The timeout of the next attempt. */
  get timeoutMs(): number {
    return this.#timeoutMs;
  }

  get longestPauseMs(): number {
    return this.pauseMs * (1 + JITTER_MAX);
  }

  /** Continues from the same state, for items that have shared their attempts so far. */
  copy(): Retry {
    const copy = new Retry(this.brokers, { isLongCall: this.#isLongCall });
    copy.pauseMs = this.pauseMs;
    copy.#index = this.#index;
    copy.#hasFailed = this.#hasFailed;
    copy.#timeoutMs = this.#timeoutMs;
    return copy;
  }

  /** Returns the error instead of throwing it. */
  attempt<Request, Response>(
    method: Method<Request, Response>,
    request: Request,
    signal?: AbortSignal,
    remainingMs = Number.POSITIVE_INFINITY,
  ): Promise<Response | MqError> {
    return detached(() => this.#attempt(method, request, signal, remainingMs));
  }

  async #attempt<Request, Response>(
    method: Method<Request, Response>,
    request: Request,
    signal: AbortSignal | undefined,
    remainingMs: number,
  ): Promise<Response | MqError> {
    let lease: Lease | undefined;
    let cancel = (): void => {};
    let unregister = (): void => {};
    try {
      // An encoder's failure inside gRPC would look like a broken connection, and be retried.
      const encoded = method.requestSerialize(request);
      const metadata = await this.brokers.metadata();
      lease = this.choose();
      const { address, channel } = lease;
      const deadline = Date.now() + Math.max(Math.min(this.#timeoutMs, remainingMs), PAUSE_MIN_MS);

      const response = await new Promise<Response>((resolve, reject) => {
        const unchanged = (bytes: Buffer): Buffer => bytes;
        const call = channel.makeUnaryRequest(
          method.path,
          unchanged,
          method.responseDeserialize,
          encoded,
          metadata,
          { deadline },
          (failed, value) => (failed ? reject(statusError(address, failed)) : resolve(value as Response)),
        );
        cancel = () => call.cancel();
        this.brokers.cancellers.add(cancel);
        unregister = onAbort(signal, cancel);
      });
      this.succeeded();
      return response;
    } catch (thrown) {
      return this.failed(asMqError(thrown));
    } finally {
      this.brokers.cancellers.delete(cancel);
      unregister();
      lease?.release(false);
    }
  }

  choose(): Lease {
    // A connection that is opened after the client's end would never be closed.
    if (this.brokers.isClosed) throw closedError();
    const connections = this.brokers.connections[this.chooseIndex()];
    return this.#isLongCall ? connections.leaseForLongCall() : connections.leaseForShortCall();
  }

  /** The index of the broker for the next attempt. */
  chooseIndex(): number {
    if (!this.#hasFailed) this.#index = this.brokers.preferred;
    return this.#index;
  }

  /** Moves on if the next attempt was meant for this broker, which is silent. Returns true in that case. */
  leave(brokerIndex: number): boolean {
    if (this.#index !== brokerIndex) return false;
    this.#advance(true);
    return true;
  }

  succeeded(): void {
    if (this.#hasFailed) this.brokers.preferred = this.#index;
    this.#hasFailed = false;
    this.pauseMs = 0;
  }

  /** Prepares the next attempt, and returns the error to act on. */
  failed(error: MqError): MqError {
    if (this.brokers.isClosed) return closedError().withOutcome(error.outcomeUnknown);
    if (!error.transient) return error;

    this.#advance(error.isSilence);
    this.#hasFailed = true;

    this.pauseMs = Math.min(Math.max(2 * this.pauseMs, PAUSE_MIN_MS), PAUSE_MAX_MS);
    // A broker that stops asks for a long pause, which another broker does not need.
    if (error.reason !== "NO_LEADER") this.pauseMs = Math.max(this.pauseMs, Math.min(error.retryAfterMs, RETRY_AFTER_MAX_MS));
    if (error.reason === "DEADLINE_EXCEEDED") this.#timeoutMs = Math.min(2 * this.#timeoutMs, this.brokers.settings.timeoutMs);
    return error;
  }

  /** Pauses before the next attempt. The signal only ends the pause. */
  async wait(signal?: AbortSignal): Promise<void> {
    if (this.pauseMs > 0) await pause(this.pauseMs * (1 + Math.random() * JITTER_MAX), signal);
  }

  #advance(wasSilent: boolean): void {
    const next = (this.#index + 1) % this.brokers.connections.length;
    if (wasSilent && this.brokers.preferred === this.#index) this.brokers.preferred = next;
    this.#index = next;
  }
}
