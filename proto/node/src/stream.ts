/** One attempt of a bidirectional call. Consumers and workers open another when it ends. */

import { type ClientDuplexStream, connectivityState, type ServiceError } from "@grpc/grpc-js";
import { type Method, PAUSE_MIN_MS, type Retry } from "./brokers.js";
import type { Lease } from "./connections.js";
import { detached } from "./context.js";
import { asMqError, MqError, statusError } from "./errors.js";

/** How often consumers and workers repeat failed requests and check their deadlines. */
export const TICK_MS = 100;
/** Limits the wait for the last commits and acknowledgements. Without a stream, a session ends after as long. */
export const CLOSE_TIMEOUT_MS = 10_000;
const CONNECT_TIMEOUT_MS = 5_000;

export interface Listener<Response> {
  /** `send` may be used from now on. */
  began?(): void;
  received(response: Response): void;
  /** A regular end is a transient error too. */
  disconnected(error: MqError): void;
}

export class Stream<Request, Response> {
  readonly #retry: Retry;
  readonly #listener: Listener<Response>;
  readonly #cancel = (): void => this.#call?.cancel();
  #call: ClientDuplexStream<Request, Response> | undefined;
  #lease: Lease | undefined;
  #connectTimer: NodeJS.Timeout | undefined;
  #hasEnded = false;

  /** The listener is never called before the constructor has returned. */
  constructor(
    retry: Retry,
    method: Method<Request, Response>,
    first: NoInfer<Request>,
    listener: Listener<Response>,
    header?: string,
  ) {
    this.#retry = retry;
    this.#listener = listener;
    detached(() => this.#open(method, first, header).catch((thrown) => this.#end(asMqError(thrown))));
  }

  async #open(method: Method<Request, Response>, first: Request, header: string | undefined): Promise<void> {
    const retry = this.#retry;
    await retry.wait();
    method.requestSerialize(first); // an encoder's failure inside gRPC would be retried for ever
    const metadata = await retry.brokers.metadata();
    if (this.#hasEnded) return;
    if (header !== undefined) metadata.set(header, "true");

    this.#lease = retry.choose();
    const { address, channel } = this.#lease;
    const call = channel.makeBidiStreamRequest(method.path, method.requestSerialize, method.responseDeserialize, metadata);
    this.#call = call;
    retry.brokers.cancellers.add(this.#cancel);
    call.on("data", (response: Response) => {
      if (this.#hasEnded) return;
      retry.succeeded();
      this.#listener.received(response);
    });
    call.on("error", (failed: ServiceError) => {
      this.#end(failed.metadata ? statusError(address, failed).withOutcome(false) : asMqError(failed));
    });
    // A call that fails emits "error" before "status".
    call.on("status", () => this.#end(new MqError("UNAVAILABLE", `${address}: the stream has ended`, { transient: true })));
    call.write(first);
    this.#listener.began?.();

    // The kernel accepts connections for a broker that hangs, and pings begin only after the handshake.
    const connection = channel.getChannel();
    this.#connectTimer = setTimeout(() => {
      if (!retry.brokers.isClosed && connection.getConnectivityState(false) === connectivityState.CONNECTING) this.dropAsSilent();
    }, CONNECT_TIMEOUT_MS);
  }

  /** False during the pause before the attempt, and while the token function runs. */
  get hasBegun(): boolean {
    return this.#call !== undefined;
  }

  /** May be used once the stream has begun. A failure also ends the stream. */
  send(request: Request): void {
    this.#call?.write(request);
  }

  /** Makes the broker end the stream after it has carried out all requests. Cancelling could discard the last ones. */
  halfClose(): void {
    this.#call?.end();
  }

  /** Ends the stream, so that the next one goes to another broker, or at least over a new connection. */
  dropAsSilent(): void {
    const problem = `${this.#lease?.address}: the broker does not answer`;
    this.#release(true);
    this.#end(new MqError("UNAVAILABLE", problem, { transient: true, isSilence: true }));
  }

  /** Cancels the call without telling the listener. */
  abandon(): void {
    this.#hasEnded = true;
    clearTimeout(this.#connectTimer);
    this.#retry.brokers.cancellers.delete(this.#cancel);
    this.#retry.pauseMs = Math.max(this.#retry.pauseMs, PAUSE_MIN_MS);
    this.#release(false);
  }

  #release(hasBecomeSilent: boolean): void {
    this.#cancel();
    this.#lease?.release(hasBecomeSilent);
    this.#lease = undefined;
  }

  #end(error: MqError): void {
    if (this.#hasEnded) return;
    const failure = this.#retry.failed(error);
    this.abandon();
    this.#listener.disconnected(failure);
  }
}

/** Lets tasks wait until the state of a stream's owner changes. */
export class Changes {
  #waiters: (() => void)[] = [];

  notify(): void {
    for (const resume of this.#waiters.splice(0)) resume();
  }

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resume) => this.#waiters.push(resume));
  }
}
