"""Hooks that carry OpenTelemetry traces from a producer to its workers and consumers. They need `opentelemetry-api`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from opentelemetry import context, propagate, trace

from ._hooks import OutcomeCallback
from ._job import Job
from ._messages import Batch, Record, replace_headers

__all__ = ["trace_handler", "trace_send"]

#: The SDK's default limit of links in a span.
_LINK_COUNT_MAX = 128

_tracer = trace.get_tracer("mq_client")


def trace_send(topic: str, record: Record) -> OutcomeCallback:
    """A `send_hook`. The span lasts until the record is stored.

    Outside any span, a record that is sent on continues its own trace.
    """
    is_in_span = trace.get_current_span().get_span_context().is_valid
    parent = context.get_current() if is_in_span else _context_of(record, context.get_current())
    span = _tracer.start_span(f"send {topic}", parent, trace.SpanKind.PRODUCER, _attributes("send", topic))

    carrier: dict[str, str] = {}
    propagate.inject(carrier, trace.set_span_in_context(span, parent))
    if carrier:
        replace_headers(record, dict.fromkeys(propagate.get_global_textmap().fields) | carrier)
    return lambda error: _end(span, error)


@contextmanager
def trace_handler(item: Job | Record | Batch) -> Iterator[None]:
    """A `handler_hook`. The span of a batch with several records has links to their traces instead of a parent."""
    records = item.records if isinstance(item, Batch) else [item.record if isinstance(item, Job) else item]
    origins = [_context_of(record, context.Context()) for record in records[:_LINK_COUNT_MAX]]
    parent = origins.pop() if len(origins) == 1 else context.Context()
    linked = [trace.get_current_span(origin).get_span_context() for origin in origins]
    links = [trace.Link(it) for it in linked if it.is_valid]
    span = _tracer.start_span(f"process {item.topic}", parent, trace.SpanKind.CONSUMER, _attributes("process", item.topic), links)

    # A loop may leave the hook in another task than it has entered it, where `detach` would fail.
    outer = context.get_current()
    inner = trace.set_span_in_context(span, parent)
    context.attach(inner)
    error = None
    try:
        yield
    except BaseException as raised:
        error = None if isinstance(raised, GeneratorExit) else raised
        raise
    finally:
        if context.get_current() is inner:
            context.attach(outer)
        _end(span, error)


def _context_of(record: Record, base: Any) -> Any:
    return propagate.extract({header.key: header.value.decode(errors="replace") for header in record.headers}, base)


def _attributes(operation: str, topic: str) -> dict[str, str]:
    return {"messaging.system": "mq", "messaging.operation.type": operation, "messaging.destination.name": topic}


def _end(span: Any, error: BaseException | None) -> None:
    if error is not None:
        span.record_exception(error)
        span.set_status(trace.StatusCode.ERROR, str(error))
    span.end()
