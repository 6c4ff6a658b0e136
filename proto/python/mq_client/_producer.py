"""The background producers that programs get from `producer`."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Coroutine, Iterable, Mapping
from concurrent.futures import Future
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Self

from ._background import Steps
from ._deliveries import AsyncDelivery, Delivery, Sender, Sent
from ._hooks import HookedSend
from ._messages import Record, Sendable, as_bytes, as_records, message, queue_headers, replace_headers
from ._outbox import Outbox
from ._senders import Caller, Owner, binds_caller, current_owners, current_sender, flushing_caller

if TYPE_CHECKING:
    from ._messages import Header

_HeaderValue = bytes | str | None
Headers = Mapping[str, _HeaderValue] | Iterable[tuple[str, _HeaderValue]] | Iterable["Header"]

#: A task that only sends must let the event loop run now and then, or results would pile up there without a limit.
_SENDS_PER_TURN = 5_000
_PREFIX_COUNT_MAX = 4_096


class Producer:
    """Sends records in batches, each once, and in order within its partition. Threads may share a producer."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox

    def send(
        self,
        topic: str,
        value: Sendable | None,
        *,
        key: bytes | str | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
        delay: float | None = None,
        ttl: float | None = None,
        priority: int | None = None,
    ) -> Future[Sent]:
        """Buffers one record, and blocks only while the buffer is full. The future is resolved when the record is durable.

        `value` may be a record that was received. `delay`, `ttl` and `priority` take effect only in queues.
        """
        record, key = encode_record(value, key, headers, partition)
        if delay is not None or ttl is not None or priority is not None:
            record = _with_headers(record, queue_headers(delay, ttl, priority))
        outbox = self._outbox
        future = Delivery(outbox.lock, current_sender())
        if outbox.owner.send_hook is not None:
            record, key = _apply_hook(outbox, topic, record, future)

        try:
            if not outbox.try_add(topic, record, key, partition, future):
                outbox.run(outbox.add(topic, record, key, partition, future))
        except BaseException as error:
            _end_hook(outbox, future, error)
            raise
        return future

    def flush(self, timeout: float | None = None) -> None:
        """Waits for the records that were sent before, or in a handler for its own.

        Raises the first unhandled failure among the records of this thread or handler. If the thread has sent none since
        its last flush, the records of all threads count.
        """
        owners = current_owners()
        caller = flushing_caller()
        self._outbox.run(self._outbox.flush(timeout, owners, caller))
        self._outbox.raise_failure(owners, caller)

    def close(self) -> None:
        """Flushes, for up to the delivery timeout, and closes the producer. Raises any failure of which nobody was told."""
        self._outbox.close()
        self._outbox.run(self._outbox.flush(0, (), None))
        self._outbox.raise_at_close(current_owners(), flushing_caller())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None:
            self.close()
        else:  # failures are logged, and must not replace the program's own exception
            self._outbox.close()

    def __del__(self) -> None:
        self._outbox.begin_close()


class AsyncProducer:
    """The same as `Producer`, for the tasks of one event loop. Cancelling a future does not take its record back."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._send_count = 0
        self._waiting_count = 0
        #: Keeps the sends that wait in their order.
        self._line = asyncio.Lock()

    @binds_caller
    def send(
        self,
        topic: str,
        value: Sendable | None,
        *,
        key: bytes | str | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
        delay: float | None = None,
        ttl: float | None = None,
        priority: int | None = None,
    ) -> Coroutine[Any, Any, asyncio.Future[Sent]]:
        record, key = encode_record(value, key, headers, partition)
        if delay is not None or ttl is not None or priority is not None:
            record = _with_headers(record, queue_headers(delay, ttl, priority))
        return self._send(topic, record, key, partition, current_sender())

    async def _send(self, topic: str, record: bytes, key: bytes | None, partition: int | None, sender: Sender) -> AsyncDelivery:
        outbox = self._outbox
        future = AsyncDelivery()
        future._sender = sender
        if outbox.owner.send_hook is not None:
            record, key = _apply_hook(outbox, topic, record, future)

        self._send_count += 1
        is_turn_over = self._send_count % _SENDS_PER_TURN == 0
        try:
            if is_turn_over or self._waiting_count or not outbox.try_add(topic, record, key, partition, future):
                await self._add_in_line(outbox.add(topic, record, key, partition, future), is_turn_over)
        except BaseException as error:
            _end_hook(outbox, future, error)
            raise
        return future

    async def _add_in_line(self, adding: Steps[None], is_turn_over: bool) -> None:
        self._waiting_count += 1
        try:
            async with self._line:
                if is_turn_over:
                    await asyncio.sleep(0)
                await self._outbox.run_async(adding)
        finally:
            self._waiting_count -= 1

    @binds_caller
    def flush(self, timeout: float | None = None) -> Coroutine[Any, Any, None]:
        return self._flush(timeout, current_owners(), flushing_caller())

    async def _flush(self, timeout: float | None, owners: tuple[Owner, ...], caller: Caller | None) -> None:
        await self._wait(timeout, owners, caller)
        self._outbox.raise_failure(owners, caller)

    async def _wait(self, timeout: float | None, owners: tuple[Owner, ...], caller: Caller | None) -> None:
        await self._outbox.run_async(self._outbox.flush(timeout, owners, caller))
        await asyncio.sleep(0)  # the last futures may still wait for the loop to resolve them
        await asyncio.sleep(0)  # their callbacks run a turn later, and may handle a failure

    async def close(self) -> None:
        await self._outbox.close_async()
        await self._wait(0, (), None)
        self._outbox.raise_at_close(current_owners(), flushing_caller())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None:
            await self.close()
        else:
            await self._outbox.close_async()

    def __del__(self) -> None:
        self._outbox.begin_close()


@lru_cache(_PREFIX_COUNT_MAX)
def _key_prefix(length: int) -> bytes:
    """The bytes that precede a key of this length in an encoded record."""
    return Record(key=bytes(length)).SerializeToString().removesuffix(bytes(length))


@lru_cache(_PREFIX_COUNT_MAX)
def _value_prefix(length: int) -> bytes:
    return Record(value=bytes(length)).SerializeToString().removesuffix(bytes(length))


def _with_headers(encoded: bytes, numbers: Mapping[str, int]) -> bytes:
    record = Record()
    record.MergeFromString(encoded)
    replace_headers(record, numbers)
    return record.SerializeToString()


def _apply_hook(outbox: Outbox, topic: str, encoded: bytes, future: object) -> tuple[bytes, bytes | None]:
    """The encoded record and its key, as the send hook has left them."""
    record = Record()
    record.MergeFromString(encoded)
    hooked = HookedSend(outbox.owner.send_hook)
    hooked.add(topic, [record])

    outbox.hooked[future] = hooked
    return record.SerializeToString(), record.key if record.HasField("key") else None


def _end_hook(outbox: Outbox, future: object, error: BaseException) -> None:
    """Tells the send hook of a record that was not buffered."""
    if (hooked := outbox.hooked.pop(future, None)) is not None:
        hooked.end(error)


def encode_record(
    value: Sendable | None, key: bytes | str | None, headers: Headers | None, partition: int | None
) -> tuple[bytes, bytes | None]:
    """The encoded mq.v1.Record, which takes far less memory than the message, and its key."""
    if partition is not None and not (isinstance(partition, int) and 0 <= partition < 2**31):
        raise ValueError(f"partition is {partition!r}; expected 0 or more, or None to let the key choose")

    if type(value) is str:
        value = value.encode()
    if type(key) is str:
        key = key.encode()
    if headers is None and type(value) is bytes:
        # The common case needs no message, which would cost twice as much.
        if key is None:
            return _value_prefix(len(value)) + value, None
        if type(key) is bytes:
            return b"".join((_key_prefix(len(key)), key, _value_prefix(len(value)), value)), key

    record: Any
    if isinstance(value, Record):
        record = copy.deepcopy(as_records(value, key)[0])
        key = record.key if record.HasField("key") else None
    else:
        key = as_bytes("key", key)
        record = Record(key=key, value=as_bytes("value", value))

    if headers is not None:
        for header in headers.items() if isinstance(headers, Mapping) else headers:
            if isinstance(header, message("Header")):
                record.headers.append(header)
                continue
            if not isinstance(header, (tuple, list)):
                raise TypeError(f"a header is {header!r}; expected a dict of headers, or pairs of name and value")
            name, content = header
            record.headers.add(key=name, value=as_bytes("a header's value", content))
    return record.SerializeToString(), key
