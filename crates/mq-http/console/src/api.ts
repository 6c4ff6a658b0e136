// The clients of the broker's services, and the token that they send.

import { type CallOptions, Code, ConnectError, createClient, type Interceptor } from "@connectrpc/connect";
import { createGrpcWebTransport } from "@connectrpc/connect-web";
import { signal } from "@preact/signals";
import { AccessService } from "./gen/mq/v1/access_service_pb";
import { AdminService } from "./gen/mq/v1/admin_service_pb";
import { BackupService } from "./gen/mq/v1/backup_service_pb";
import { ClusterService } from "./gen/mq/v1/cluster_service_pb";
import { ConsumerService } from "./gen/mq/v1/consumer_service_pb";
import type { ItemError } from "./gen/mq/v1/error_pb";
import { ExchangeService } from "./gen/mq/v1/exchange_service_pb";
import { GroupService } from "./gen/mq/v1/group_service_pb";
import { JobService } from "./gen/mq/v1/job_service_pb";
import { ProducerService } from "./gen/mq/v1/producer_service_pb";
import { QueueService } from "./gen/mq/v1/queue_service_pb";
import { ScheduleService } from "./gen/mq/v1/schedule_service_pb";
import { SearchService } from "./gen/mq/v1/search_service_pb";
import { StatsService } from "./gen/mq/v1/stats_service_pb";
import { TransactionService } from "./gen/mq/v1/transaction_service_pb";

const TOKEN_KEY = "mq.token";
const CALL_TIMEOUT_MS = 20_000;

/** In local storage and not in a cookie, which all ports of a host would share. */
export const token = signal(localStorage.getItem(TOKEN_KEY));
addEventListener("storage", () => {
  token.value = localStorage.getItem(TOKEN_KEY);
});

export function setToken(text: string | null): void {
  if (text === null) localStorage.removeItem(TOKEN_KEY);
  else localStorage.setItem(TOKEN_KEY, text);
  token.value = text;
}

function addIdentity(headers: Headers): Headers {
  if (token.peek() && !headers.has("authorization")) headers.set("authorization", `Bearer ${token.peek()}`);
  headers.set("mq-client-id", "mq-console");
  return headers;
}

const identify: Interceptor = (next) => (request) => {
  addIdentity(request.header);
  return next(request);
};

/** The calls that were handed to the network, each by its abort signal. */
const sentCalls = new WeakSet<AbortSignal>();

function send(url: RequestInfo | URL, init?: RequestInit): Promise<Response> {
  if (init?.signal) sentCalls.add(init.signal);
  return fetch(url, init);
}

/** A call that fails before it is sent, such as with a number out of range, would look like a broker that is down. */
const markUnsent: Interceptor = (next) => async (request) => {
  try {
    return await next(request);
  } catch (error) {
    if (sentCalls.has(request.signal) || request.signal.aborted) throw error;
    const message = `The request was not sent: ${ConnectError.from(error).rawMessage}`;
    throw new ConnectError(message, Code.InvalidArgument, { "mq-reason": "INVALID_REQUEST" });
  }
};

const transport = createGrpcWebTransport({
  // Relative, so that a proxy may serve the console below a path.
  baseUrl: ".",
  fetch: send,
  interceptors: [markUnsent, identify],
  defaultTimeoutMs: CALL_TIMEOUT_MS,
});

export const api = {
  access: createClient(AccessService, transport),
  admin: createClient(AdminService, transport),
  backup: createClient(BackupService, transport),
  cluster: createClient(ClusterService, transport),
  consumer: createClient(ConsumerService, transport),
  exchange: createClient(ExchangeService, transport),
  group: createClient(GroupService, transport),
  job: createClient(JobService, transport),
  producer: createClient(ProducerService, transport),
  queue: createClient(QueueService, transport),
  schedule: createClient(ScheduleService, transport),
  search: createClient(SearchService, transport),
  stats: createClient(StatsService, transport),
  transaction: createClient(TransactionService, transport),
};

/** Reads from the RabbitMQ management API. A refusal has the same code as in gRPC, so that polling stops. */
export async function getManagement<Body>(path: string, { signal }: CallOptions): Promise<Body> {
  const timeout = AbortSignal.timeout(CALL_TIMEOUT_MS);
  const response = await fetch(`api/${path}`, {
    headers: addIdentity(new Headers()),
    signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
  });
  if (response.ok) return response.json();

  const isRefused = response.status === 401 || response.status === 403;
  throw new ConnectError(`HTTP status ${response.status}`, isRefused ? Code.PermissionDenied : Code.Unavailable);
}

/** Why something has failed. */
export interface Failure {
  message: string;
  code?: Code;
  /** No broker has answered, so a change may have been made or not. */
  isUnanswered: boolean;
}

export function failureOf(error: unknown): Failure {
  if (!(error instanceof ConnectError))
    return { message: error instanceof Error ? error.message : String(error), isUnanswered: false };
  const isUnanswered = !error.metadata.has("mq-reason") && error.code !== Code.PermissionDenied;
  return { message: isUnanswered ? "The broker is not responding." : error.rawMessage, code: error.code, isUnanswered };
}

/** The items of a response, unless one has failed. */
export function allSucceeded<Item extends { error?: ItemError }>(items: Item[]): Item[] {
  const failed = items.filter((item) => item.error);
  if (failed.length > 0)
    throw new Error(`${failed.length} of ${items.length} partitions failed: ${failed[0]?.error?.message}`);
  return items;
}
