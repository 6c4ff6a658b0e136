"""The client for asyncio. It mirrors `_client`, which describes the calls."""

from __future__ import annotations

import asyncio
import os
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Iterable,
    Mapping,
)
from contextlib import asynccontextmanager, suppress
from typing import Any, TypeVar

import grpc  # type: ignore[import-untyped,unused-ignore]

from . import _calls, _groups, _jobs
from ._brokers import Attempts, Brokers, reconnect_pause
from ._client import CLOSE_WAIT
from ._errors import Error, of_status
from ._messages import Batch, Record, Records, Stored

T = TypeVar("T")


class AsyncClient:
    """The same as `Client`, for the tasks of one event loop."""

    def __init__(
        self,
        brokers: str | Iterable[str] | None = None,
        *,
        user: str | None = None,
        password: str | None = None,
        token: str | Callable[[], str] | None = None,
        tls: bool = False,
        ca_file: str | os.PathLike[str] | None = None,
        timeout: float = 30.0,
    ) -> None:
        self._brokers = Brokers(grpc.aio, brokers, user, password, token, tls, ca_file, timeout)

    async def create_topic(self, topic: str, partitions: int = 0, configs: Mapping[str, str] | None = None) -> None:
        try:
            await self._call(_calls.create_topic(topic, partitions, configs))
        except Error as error:
            if error.reason != "TOPIC_EXISTS":
                raise

    async def produce(
        self,
        topic: str,
        records: Records,
        *,
        key: bytes | str | None = None,
        partition: int | None = None,
        idempotency_key: str | None = None,
    ) -> Stored:
        return await self._call(_calls.produce(topic, records, key, partition, idempotency_key))

    async def produce_atomic(
        self,
        writes: Mapping[str, Records],
        *,
        group: str | None = None,
        offsets: Mapping[tuple[str, int], int] | None = None,
        idempotency_key: str | None = None,
    ) -> Stored:
        commit = None if offsets is None else _calls.offsets(group or "", offsets)
        return await self._call(_calls.atomic(writes, commit, idempotency_key))

    async def fetch(self, topic: str, offset: int = 0, *, partition: int = 0, wait: float = 0.5) -> Batch:
        return await self._call(_calls.fetch(topic, partition, offset, wait))

    async def consume(
        self, group: str, topics: str | Iterable[str], *, from_end: bool = False
    ) -> AsyncGenerator[Record, None]:
        batches = self.consume_batches(group, topics, from_end=from_end)
        try:
            async for batch in batches:
                for record in batch.records:
                    yield record
        finally:
            await batches.aclose()

    async def consume_batches(
        self, group: str, topics: str | Iterable[str], *, from_end: bool = False
    ) -> AsyncGenerator[Batch, None]:
        start = _groups.start(group, topics, from_end, is_atomic=False)
        while not self._brokers.is_closed:
            async with self._stream(_groups.METHOD) as stream:
                stream.send(start)
                while (response := await stream.receive()) is not None:
                    yield _groups.batch(response, is_atomic=False)
                    stream.send(_groups.PROCESSED)

    async def process(
        self,
        group: str,
        topics: str | Iterable[str],
        handler: Callable[[Batch], Awaitable[Mapping[str, Records]]],
        *,
        from_end: bool = False,
    ) -> None:
        start = _groups.start(group, topics, from_end, is_atomic=True)
        while not self._brokers.is_closed:
            async with self._stream(_groups.METHOD) as stream:
                stream.send(start)
                stored = asyncio.ensure_future(asyncio.sleep(0, result=True))
                try:
                    while (response := await stream.receive()) is not None:
                        batch = _groups.batch(response, is_atomic=True)
                        call = _calls.atomic(await handler(batch) if batch.records else {}, batch.commit, None)
                        if not await stored:
                            break
                        stored = asyncio.ensure_future(self._store(call, stream))
                    await stored
                finally:
                    stored.cancel()

    async def _store(self, call: _calls.Call[Stored], stream: _Stream) -> bool:
        is_stored = False
        try:
            await self._call(call)
            is_stored = True
        except Error as error:
            _groups.check_failed_call(error)
        finally:
            stream.send(_groups.PROCESSED if is_stored else None)
        return is_stored

    async def work(
        self, group: str, topics: str | Iterable[str], *, prefetch: int = 1, lock: float = 1800.0
    ) -> AsyncGenerator[_jobs.Job, None]:
        worker = _jobs.Worker(group, topics, prefetch, lock)
        while not self._brokers.is_closed:
            try:
                async with self._stream(_jobs.METHOD) as stream:
                    worker.begin(stream.send)
                    while (response := await stream.receive()) is not None:
                        worker.handle(response)
                        while worker.waiting:
                            job = worker.waiting.popleft()
                            try:
                                yield job
                            except GeneratorExit:
                                await _stop(worker, stream)
                                raise
                            job.accept()
            finally:
                await self._acknowledge(group, worker.take_unconfirmed())

    async def _acknowledge(self, group: str, acks: list[Any]) -> None:
        if not acks or self._brokers.is_closed:
            return
        try:
            _jobs.warn_of_failed_acks(await self._call(_calls.acknowledge(group, acks)))
        except Error as error:
            _jobs.warn_of_failed_acks([str(error)])

    async def close(self) -> None:
        for channel in self._brokers.close():
            await channel.close()

    async def __aenter__(self) -> AsyncClient:  # noqa: PYI034 - Python 3.9 has no Self
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _call(self, call: _calls.Call[T]) -> T:
        attempts = Attempts(self._brokers, call.wait)
        while True:
            broker = self._brokers.current
            method = self._brokers.method(broker, call.method)
            try:
                response = await method(call.request, timeout=attempts.timeout(), metadata=self._brokers.metadata())
                return call.result(response)
            except grpc.RpcError as status:
                pause = attempts.pause_after(broker, of_status(broker, status))
            except Error as error:
                pause = attempts.pause_after(broker, error)
            await asyncio.sleep(pause)

    @asynccontextmanager
    async def _stream(self, name: str) -> AsyncIterator[_Stream]:
        stream = _Stream(self._brokers, name)
        try:
            yield stream
        finally:
            await stream.end()


async def _stop(worker: _jobs.Worker, stream: _Stream) -> None:
    worker.stop()
    with suppress(Error):
        while (response := await stream.receive()) is not None and not worker.has_stopped(response):
            pass


class _Stream:
    def __init__(self, brokers: Brokers, name: str) -> None:
        self._brokers = brokers
        self._broker = brokers.current
        self._requests: asyncio.Queue[Any] = asyncio.Queue()
        self._call = brokers.method(self._broker, name, is_stream=True)(metadata=brokers.metadata())
        self._writer = asyncio.ensure_future(self._write_all())

    def send(self, request: Any) -> None:
        self._requests.put_nowait(request)

    async def _write_all(self) -> None:
        with suppress(grpc.RpcError, asyncio.InvalidStateError):  # `receive` says why
            while (request := await self._requests.get()) is not None:
                await self._call.write(request)
            await self._call.done_writing()

    async def receive(self) -> Any:
        """None: the caller should open another stream."""
        try:
            await asyncio.sleep(0)  # lets the last request go out, also if responses are waiting
            response = await self._call.read()
        except grpc.RpcError as status:
            await asyncio.sleep(reconnect_pause(self._brokers, self._broker, of_status(self._broker, status)))
            return None
        except asyncio.CancelledError:
            if self._brokers.is_closed:
                return None
            raise
        return None if response is grpc.aio.EOF else response

    async def end(self) -> None:
        """Half-closes the stream. The broker ends it when it has stored all that came before."""
        try:
            if not self._call.done():
                self.send(None)
                with suppress(grpc.RpcError, asyncio.TimeoutError):
                    await asyncio.wait_for(self._read_to_end(), CLOSE_WAIT)
        finally:
            self._writer.cancel()
            self._call.cancel()

    async def _read_to_end(self) -> None:
        while await self._call.read() is not grpc.aio.EOF:
            pass
