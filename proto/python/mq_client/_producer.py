"""The background producers that programs get from `producer`."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Iterable, Mapping
from concurrent.futures import Future
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING, Any, Union

from ._deliveries import AsyncDelivery, Delivery, Sent
from ._messages import Record, Sendable, as_bytes, as_records, message, queue_headers, replace_headers
from ._outbox import Outbox

if TYPE_CHECKING:
    from ._messages import Header

_HeaderValue = Union[bytes, str, None]
Headers = Union[Mapping[str, _HeaderValue], Iterable[tuple[str, _HeaderValue]], Iterable["Header"]]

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
        record, key = _encode(value, key, headers, partition)
        if delay is not None or ttl is not None or priority is not None:
            record = _with_headers(record, queue_headers(delay, ttl, priority))
        future = Delivery(self._outbox.lock)
        if not self._outbox.try_add(topic, record, key, partition, future):
            self._outbox.run(self._outbox.add(topic, record, key, partition, future))
        return future

    def flush(self, timeout: float | None = None) -> None:
        """Waits for the records that were sent before. Raises the first failure since the last flush."""
        self._outbox.run(self._outbox.flush(timeout))

    def close(self) -> None:
        """Flushes, for up to the delivery timeout, and closes the producer."""
        self._outbox.close()
        self.flush(0)

    def __enter__(self) -> Producer:  # noqa: PYI034 - Python 3.9 has no Self
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self._outbox.close()
        if kind is None:  # failures are logged, and must not replace the program's own exception
            self.flush(0)

    def __del__(self) -> None:
        self._outbox.begin_close()


class AsyncProducer:
    """The same as `Producer`, for the tasks of one event loop. Cancelling a future does not take its record back."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._send_count = 0
        self._waiting_count = 0

    @cached_property
    def _line(self) -> asyncio.Lock:
        """Keeps the sends that wait in their order. Python 3.9 needs the running loop to create a lock."""
        return asyncio.Lock()

    async def send(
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
    ) -> asyncio.Future[Sent]:
        record, key = _encode(value, key, headers, partition)
        if delay is not None or ttl is not None or priority is not None:
            record = _with_headers(record, queue_headers(delay, ttl, priority))
        self._send_count += 1
        is_turn_over = self._send_count % _SENDS_PER_TURN == 0
        future: asyncio.Future[Sent] = AsyncDelivery()
        if not is_turn_over and not self._waiting_count and self._outbox.try_add(topic, record, key, partition, future):
            return future

        self._waiting_count += 1
        try:
            async with self._line:
                if is_turn_over:
                    await asyncio.sleep(0)
                await self._outbox.run_async(self._outbox.add(topic, record, key, partition, future))
        finally:
            self._waiting_count -= 1
        return future

    async def flush(self, timeout: float | None = None) -> None:
        try:
            await self._outbox.run_async(self._outbox.flush(timeout))
        finally:
            await asyncio.sleep(0)  # the last futures may still wait for the loop to resolve them

    async def close(self) -> None:
        await self._outbox.close_async()
        await self.flush(0)

    async def __aenter__(self) -> AsyncProducer:  # noqa: PYI034 - Python 3.9 has no Self
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await self._outbox.close_async()
        if kind is None:
            await self.flush(0)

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


def _encode(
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
