/** The options of a client, and their defaults from the environment. */

import { isIPv6 } from "node:net";
import type { ChannelCredentials } from "@grpc/grpc-js";
import type { Hooks } from "./hooks.js";
import { security, type TlsOptions } from "./tls.js";

const DEFAULT_PORT = "9650";
const INT32_MAX = 2 ** 31 - 1;
/** Brokers remember an idempotency key for at least twice as long. */
const TIMEOUT_MAX_MS = 60_000;
/** After 15 minutes a partition may have forgotten a producer, and would store its retry a second time. */
const DELIVERY_TIMEOUT_MAX_MS = 600_000;

/** Without options, a client connects as mqctl does, by MQ_BROKERS, MQ_CA, MQ_TOKEN, MQ_USER and MQ_PASSWORD. */
export interface ClientOptions {
  /** Addresses of the form `host`, `host:port` or `[::1]:port`. The default is MQ_BROKERS, or else 127.0.0.1:9650. */
  brokers?: string | readonly string[];
  /** Enables TLS. The default is to use it only if MQ_CA names a certificate authority. */
  tls?: TlsOptions;
  /** Without a user, a token or a client certificate, the client uses MQ_TOKEN, or else MQ_USER. */
  user?: string;
  /** The default is MQ_PASSWORD. */
  password?: string;
  /** A function is called before each request, so it should cache its result. If it fails, the request is retried. */
  token?: string | (() => string | Promise<string>);
  /** How long a call other than `send` is retried. The default is 30 seconds, and the maximum a minute. */
  timeoutMs?: number;
  /** How long each record of `send` is retried. The default is 2 minutes, and the maximum 10. */
  deliveryTimeoutMs?: number;
  /** Limits the memory of unconfirmed records. `send` and `sendOnce` reject while it is full. The default is 32 MiB. */
  bufferBytes?: number;
  /** Reports reconnections and failed jobs. The default is `console`. */
  logger?: Logger;
  /** Called around each send and handler. `mq-client/opentelemetry` has hooks for tracing. */
  hooks?: Hooks;
}

export interface Logger {
  warn(message: string): void;
}

export interface Settings {
  endpoints: { address: string; security: ChannelCredentials }[];
  /** Returns the header `authorization`. */
  authorization: (() => Promise<string>) | undefined;
  timeoutMs: number;
  deliveryTimeoutMs: number;
  bufferBytes: number;
  logger: Logger;
  hooks: Hooks;
}

export function complete(options: ClientOptions): Settings {
  const brokers = addresses(options.brokers ?? variable("MQ_BROKERS") ?? "127.0.0.1");
  return {
    endpoints: brokers.map((address) => ({ address, security: security(address, options.tls, variable("MQ_CA")) })),
    authorization: authorization(options),
    timeoutMs: wholeNumber("timeoutMs", options.timeoutMs ?? 30_000, 1, TIMEOUT_MAX_MS),
    deliveryTimeoutMs: wholeNumber("deliveryTimeoutMs", options.deliveryTimeoutMs ?? 120_000, 1, DELIVERY_TIMEOUT_MAX_MS),
    bufferBytes: wholeNumber("bufferBytes", options.bufferBytes ?? 32 << 20, 1),
    logger: options.logger ?? console,
    hooks: options.hooks ?? {},
  };
}

/** Checks a number where it is passed. An encoder would fail later, or take it for another number. */
export function wholeNumber(name: string, value: number, least = 0, most = INT32_MAX): number {
  if (!Number.isInteger(value) || value < least || value > most) {
    throw new RangeError(`${name} is ${value}; expected a whole number from ${least} to ${most}`);
  }
  return value;
}

export function text(name: string, value: string): string {
  if (typeof value !== "string") throw new TypeError(`${name} is ${value}; expected a string`);
  return value;
}

export function topicNames(topics: string | readonly string[]): string[] {
  return [topics].flat().map((topic) => text("a topic", topic));
}

/** A blank environment variable counts as unset. */
function variable(name: string): string | undefined {
  return process.env[name]?.trim() ? process.env[name] : undefined;
}

function addresses(brokers: string | readonly string[]): string[] {
  const given = [brokers].flat().flatMap((list) => list.split(",").map((address) => address.trim()));
  const parsed = given.filter((address) => address !== "").map(parseAddress);
  // An empty variable of the program must not lead to the default cluster.
  if (parsed.length === 0) throw new TypeError("no broker is named; expected host:port");
  return parsed;
}

function parseAddress(given: string): string {
  const address = given.replace(/^http:\/\//, "").replace(/\/$/, "");
  if (isIPv6(address)) return `[${address}]:${DEFAULT_PORT}`;

  const [, host, port = DEFAULT_PORT] = /^([\w.-]+|\[[\da-f:.]+\])(?::(\d+))?$/i.exec(address) ?? [];
  if (host === undefined || Number(port) < 1 || Number(port) > 65_535) {
    throw new TypeError(`"${given}" is not a broker's address; write host, host:port or [::1]:port, and configure TLS separately`);
  }
  return `${host}:${port}`;
}

function authorization(options: ClientOptions): Settings["authorization"] {
  const namesLogin = (options.user ?? options.token ?? options.tls?.cert) !== undefined;
  const token = namesLogin ? options.token : variable("MQ_TOKEN");
  const user = namesLogin || token !== undefined ? options.user : variable("MQ_USER");
  const password = user === undefined ? options.password : (options.password ?? variable("MQ_PASSWORD"));
  if ((user === undefined) !== (password === undefined) || (user !== undefined && token !== undefined)) {
    throw new TypeError("expected a user with a password (MQ_USER and MQ_PASSWORD), or a token");
  }

  if (user !== undefined) return async () => `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}`;
  if (token === undefined) return undefined;
  return async () => `Bearer ${(typeof token === "string" ? token : await token()).trim()}`;
}
