// Keeps one connection to a cluster, retries calls that are safe to repeat, and listens for the signals to shut down.
import { setTimeout } from "node:timers/promises";
import { Channel, credentials, loadPackageDefinition, status } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";

const PAUSE_MIN_MS = 250;
// The codes with which gRPC itself reports a broken or silent connection.
const CONNECTION_CODES = [status.UNAVAILABLE, status.DEADLINE_EXCEEDED, status.CANCELLED, status.INTERNAL];
const SETTINGS = {
  "grpc.max_receive_message_length": -1,
  // Pings detect a broker that hangs. Their timeout must outlast a handler that blocks the event loop.
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 100_000,
};

const files = ["consumer", "group", "producer", "queue"].map((name) => `mq/v1/${name}_service.proto`);
const options = { includeDirs: ["../.."], longs: Number, enums: String, defaults: true };
const { mq } = /** @type {any} */ (loadPackageDefinition(loadSync(files, options)));

export class Brokers {
  #addresses;
  #current = 0;
  /** @type {Channel | undefined} */
  #channel;

  /** @param {string} addresses separated by commas */
  constructor(addresses) {
    this.#addresses = addresses.split(",");
  }

  /** @param {string} name such as "ProducerService" */
  service(name) {
    const address = this.#addresses[this.#current];
    const security = credentials.createInsecure();
    this.#channel ??= new Channel(address, security, SETTINGS);
    return new mq.v1[name](address, security, { channelOverride: this.#channel });
  }

  /**
   * Repeats a call until it succeeds, its error is permanent, or `giveUp` is aborted.
   * @template T
   * @param {() => Promise<T>} call
   * @param {AbortSignal} [giveUp]
   */
  async retry(call, giveUp) {
    for (;;) {
      try {
        return await call();
      } catch (/** @type {any} */ error) {
        if (!mayRetry(error) || giveUp?.aborted) throw error;
        console.error(error.message);

        if (CONNECTION_CODES.includes(error.code)) {
          // This includes a broker that answers, but is shutting down or cannot reach the others.
          this.close();
          this.#current = (this.#current + 1) % this.#addresses.length;
          await setTimeout(PAUSE_MIN_MS);
        } else {
          await setTimeout(Math.max(PAUSE_MIN_MS, Number(trailer(error, "mq-retry-after-ms") ?? 0)));
        }
      }
    }
  }

  close() {
    this.#channel?.close();
    this.#channel = undefined;
  }
}

/**
 * @param {import("@grpc/grpc-js").ServiceError} error
 * @param {string} name
 */
export function trailer(error, name) {
  return error.metadata?.get(name)[0];
}

/** @param {import("@grpc/grpc-js").ServiceError} error */
function mayRetry(error) {
  const retriable = trailer(error, "mq-retriable");
  if (retriable === undefined) return CONNECTION_CODES.includes(error.code);
  return retriable === "true" || trailer(error, "mq-reason") === "OUTCOME_UNKNOWN";
}

/** Returns a signal that SIGTERM or SIGINT aborts. Repeating either ends the program at once. */
export function shutdownSignal() {
  const controller = new AbortController();
  for (const name of ["SIGTERM", "SIGINT"]) process.once(name, () => controller.abort());
  return controller.signal;
}
