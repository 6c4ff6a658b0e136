/** Hooks that continue OpenTelemetry traces from a sender to the handlers of its records. They need `@opentelemetry/api`. */

import { context, propagation, type Span, SpanKind, SpanStatusCode, type TextMapGetter, trace } from "@opentelemetry/api";
import { errorText } from "./errors.js";
import type { HandlerHook, Hooks, SendHook } from "./hooks.js";
import { type Header, headerList, type OutgoingRecord } from "./records.js";
import { Postpone } from "./work.js";

const TRACER_NAME = "mq-client";

const HEADER_READER: TextMapGetter<OutgoingRecord> = {
  keys: (record) => headerList(record.headers).map(({ key }) => key),
  get: (record, name) => headerText(headerList(record.headers).findLast(({ key }) => key === name)),
};

/** Returns the client's option `hooks`. They use the global tracer provider and propagator, which the SDK registers. */
export function tracing(): Hooks {
  return { send: traceSend, handle: traceHandler };
}

const traceSend: SendHook = ({ topic, record }, setHeader) => {
  // A record that is forwarded outside any span, as by `process`, stays in the trace of its first sender.
  const active = context.active();
  const parent = trace.getSpan(active) === undefined ? propagation.extract(active, record, HEADER_READER) : active;
  const options = { kind: SpanKind.PRODUCER, attributes: attributes("send", topic) };
  const span = trace.getTracer(TRACER_NAME).startSpan(`send ${topic}`, options, parent);
  propagation.inject(trace.setSpan(parent, span), undefined, { set: (_, key, value) => setHeader(key, value) });

  return ({ position, error }) => {
    if (position === undefined) markFailed(span, error);
    span.end();
  };
};

const traceHandler: HandlerHook = async (record, next, group) => {
  const parent = propagation.extract(context.active(), record, HEADER_READER);
  const options = { kind: SpanKind.CONSUMER, attributes: attributes("process", record.topic) };
  const span = trace.getTracer(TRACER_NAME).startSpan(`process ${record.topic}`, options, parent);
  span.setAttribute("messaging.consumer.group.name", group);
  span.setAttribute("messaging.destination.partition.id", String(record.partition));
  span.setAttribute("messaging.message.id", String(record.offset));

  try {
    await context.with(trace.setSpan(parent, span), next);
  } catch (error) {
    if (!(error instanceof Postpone)) markFailed(span, error);
    throw error;
  } finally {
    span.end();
  }
};

function attributes(operation: string, topic: string): Record<string, string> {
  return { "messaging.system": "mq", "messaging.operation.type": operation, "messaging.destination.name": topic };
}

function markFailed(span: Span, error: unknown): void {
  span.setStatus({ code: SpanStatusCode.ERROR, message: errorText(error) });
}

function headerText(header: Header<unknown> | undefined): string | undefined {
  const value = header?.value;
  return typeof value === "string" || Buffer.isBuffer(value) ? value.toString() : undefined;
}
