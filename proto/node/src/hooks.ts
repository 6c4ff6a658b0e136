/** The hooks around sends and handlers, for tracing, metrics and logging. */

import { AsyncResource } from "node:async_hooks";
import { type Data, type Outgoing, type Position, type ReceivedRecord, setHeader, type Write } from "./records.js";
import type { Settler } from "./send.js";

export interface Hooks {
  send?: SendHook;
  handle?: HandlerHook;
}

/**
 * Is called in the sender's context for each record of `send`, `sendOnce`, `sendAtomic`, `enqueue`, `call` and `process`. It
 * must not be asynchronous, because records would lose their order. If it throws, the send fails.
 *
 * `setHeader` changes the record that is stored, and not the caller's. The hook may return a function that gets the outcome.
 */
export type SendHook = (
  write: Readonly<Write>,
  setHeader: (key: string, value: Data) => void,
  // biome-ignore lint/suspicious/noConfusingVoidType: a hook without a return statement must be accepted
) => ((outcome: SendOutcome) => void) | void;

/** Has one of its fields. */
export interface SendOutcome {
  position?: Position;
  error?: unknown;
}

/**
 * Is called instead of the handler of `work` or `Consumer.run`, and calls that with `next`. The handler counts as having failed
 * only if the hook throws, so the hook must await `next` and rethrow its error. A job's result is what its handler has returned.
 */
export type HandlerHook = (record: ReceivedRecord, next: () => Promise<void>, group: string) => Promise<unknown>;

/** Calls the send hook for a record. Returns what reports the outcome to the hook, in the sender's context. */
export function callSendHook(
  hook: SendHook | undefined,
  write: Write,
  { message }: Outgoing,
  warn: (problem: string) => void,
): Settler<Position> | undefined {
  const onOutcome = hook?.(write, (key, value) => setHeader(message, key, value)) as unknown;
  if (onOutcome instanceof Promise) throw new TypeError("the send hook is asynchronous; return nothing, or a function");
  if (typeof onOutcome !== "function") return undefined;

  const context = new AsyncResource("MqSendHook");
  const report = (outcome: SendOutcome): void => {
    try {
      context.runInAsyncScope(() => onOutcome(outcome));
    } catch (error) {
      warn(`the send hook has failed: ${error}`);
    }
  };
  return { resolve: (position) => report({ position }), reject: (error) => report({ error }) };
}

export function withHandlerHook<Input extends ReceivedRecord>(
  hook: HandlerHook | undefined,
  group: string,
  handler: (input: Input) => unknown,
): (input: Input) => unknown {
  if (typeof handler !== "function") throw new TypeError("the handler is not a function");
  if (hook === undefined) return handler;

  return async (input) => {
    let result: unknown;
    const next = async (): Promise<void> => {
      result = await handler(input);
    };
    await hook(input, next, group);
    return result;
  };
}
