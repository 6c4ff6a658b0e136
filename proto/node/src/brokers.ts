/** The connections to the brokers, and the choice of a broker and a pause for each attempt of a request. */

import { Client as Channel, Metadata } from "@grpc/grpc-js";
import { asMqError, closedError, MqError, statusError } from "./errors.js";
import type { Settings } from "./options.js";
import { onAbort, pause } from "./signals.js";

export const PAUSE_MIN_MS = 20;
/** A worker's session outlives its stream by 10 s, in which every broker should be tried. */
export const PAUSE_MAX_MS = 500;
/** The longest pause that a broker may ask for. */
const RETRY_AFTER_MAX_MS = 5_000;
/** Finds a broker that hangs. It doubles each time that it passes, for slow networks. */
const FIRST_ATTEMPT_TIMEOUT_MS = 10_000;

const CHANNEL_OPTIONS = {
  "grpc.max_receive_message_length": -1,
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 5_000,
  // By default, gRPC would wait for up to two minutes before it tries a broker again, and 30 s before it resolves its name.
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1_000,
  "grpc.dns_min_time_between_resolutions_ms": 1_000,
  "grpc.service_config_disable_resolution": 1,
  "grpc.enable_http_proxy": 0,
  "grpc.enable_channelz": 0,
  "grpc.use_local_subchannel_pool": 1,
  // HTTP/2's default of 64 KiB would limit a consumer to that much for each round trip.
  "grpc-node.flow_control_window": 4 << 20,
};

/** A method of a generated service definition. */
export interface Method<Request, Response> {
  path: string;
  requestSerialize: (request: Request) => Buffer;
  responseDeserialize: (bytes: Buffer) => Response;
}

export class Brokers {
  /** The index of the broker at which a request begins. */
  preferred = 0;
  isClosed = false;
  readonly channels: Channel[];
  /** Cancels each call in progress. Closing a channel would leave those running. */
  readonly cancellers = new Set<() => void>();

  constructor(readonly settings: Settings) {
    this.channels = settings.addresses.map((address) => new Channel(`dns:${address}`, settings.security, CHANNEL_OPTIONS));
  }

  warn(problem: string): void {
    this.settings.logger.warn(`mq: ${problem}`);
  }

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
      if (!result.transient || performance.now() + retry.pauseMs >= deadline) throw result.withOutcome(isInDoubt);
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
    for (const channel of this.channels) channel.close();
  }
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

  constructor(
    readonly brokers: Brokers,
    timeoutMaxMs = Number.POSITIVE_INFINITY,
  ) {
    this.#timeoutMs = Math.min(FIRST_ATTEMPT_TIMEOUT_MS, brokers.settings.timeoutMs / 2, timeoutMaxMs);
  }

  /** Returns the error instead of throwing it. */
  async attempt<Request, Response>(
    method: Method<Request, Response>,
    request: Request,
    signal?: AbortSignal,
    remainingMs = Number.POSITIVE_INFINITY,
  ): Promise<Response | MqError> {
    let cancel = (): void => {};
    let unregister = (): void => {};
    try {
      // An encoder's failure inside gRPC would look like a broken connection, and be retried.
      const encoded = method.requestSerialize(request);
      const metadata = await this.brokers.metadata();
      const { address, channel } = this.choose();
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
    }
  }

  choose(): { address: string; channel: Channel } {
    if (!this.#hasFailed) this.#index = this.brokers.preferred;
    return { address: this.brokers.settings.addresses[this.#index], channel: this.brokers.channels[this.#index] };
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

    const next = (this.#index + 1) % this.brokers.channels.length;
    if (error.isSilence && this.brokers.preferred === this.#index) this.brokers.preferred = next;
    this.#index = next;
    this.#hasFailed = true;

    this.pauseMs = Math.min(Math.max(2 * this.pauseMs, PAUSE_MIN_MS), PAUSE_MAX_MS);
    // A broker that stops asks for a long pause, which another broker does not need.
    if (error.reason !== "NO_LEADER") this.pauseMs = Math.max(this.pauseMs, Math.min(error.retryAfterMs, RETRY_AFTER_MAX_MS));
    if (error.reason === "DEADLINE_EXCEEDED") this.#timeoutMs = Math.min(2 * this.#timeoutMs, this.brokers.settings.timeoutMs);
    return error;
  }

  /** Pauses before the next attempt. The signal only ends the pause. */
  async wait(signal?: AbortSignal): Promise<void> {
    if (this.pauseMs > 0) await pause(this.pauseMs * (1 + Math.random() / 4), signal);
  }
}
