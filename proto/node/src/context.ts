/**
 * The asynchronous contexts in which handlers and the client's own tasks run.
 *
 * A callback inherits the AsyncLocalStorage values of whoever has scheduled it. Without care, a connection would keep those of
 * the web request that has opened it, and pass them on to every job that arrives on it.
 */

import { AsyncLocalStorage, AsyncResource } from "node:async_hooks";

/** Holds a handler's `Owner`, or outside handlers the context's latest `Send`. All clients share it. */
export const senders = new AsyncLocalStorage<object | undefined>();

const moduleContext = new AsyncResource("MqClient");

/** Runs a task of the client without the caller's context. */
export function detached<T>(task: () => T): T {
  return moduleContext.runInAsyncScope(task);
}

/**
 * Calls a handler in a copy of the present context, so that its changes do not reach the next handler. Returns the handler's
 * value, and a promise only if the handler does, because promises are expensive while an AsyncLocalStorage is in use.
 */
export function callHandler<Input>(owner: object, handler: (input: Input) => unknown, input: Input): unknown {
  return new AsyncResource("MqHandler").runInAsyncScope(() => {
    senders.enterWith(owner);
    const result = handler(input);
    return isThenable(result) ? Promise.resolve(result) : result;
  });
}

function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as PromiseLike<unknown> | undefined)?.then === "function";
}
