"""The client for asyncio. It mirrors `_client`, which describes the calls."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import Self

import grpc  # type: ignore[import-untyped,unused-ignore]

from . import _calls, _job_calls, _schedules
from ._arguments import deadline_after, topic_names
from ._background import begin_closing_all
from ._batches import BatchMember
from ._brokers import Attempts, Brokers
from ._consumer import AsyncConsumer
from ._deliveries import Sent, resolve_in_loop
from ._errors import Error, of_status
from ._hooks import HandlerHook, SendHook
from ._job_handles import AsyncJobHandle, unconfirmed
from ._jobs import Jobs
from ._member import RecordMember
from ._messages import Batch, Record, Records, Sendable, Stored, queue_headers
from ._outbox import Outbox
from ._position import fix_at_end
from ._processor import Processor
from ._producer import AsyncProducer, Headers
from ._schedules import ScheduleChange, ScheduleInfo
from ._settings import FilePath, Settings
from ._worker import AsyncWorker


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
        ca_file: FilePath | None = None,
        cert_file: FilePath | None = None,
        key_file: FilePath | None = None,
        timeout: float = 30.0,
        send_hook: SendHook | None = None,
        handler_hook: HandlerHook | None = None,
    ) -> None:
        settings = Settings(brokers, user, password, token, tls, ca_file, cert_file, key_file)
        self._brokers = Brokers(grpc.aio, settings, timeout, send_hook, handler_hook)
        self._job_calls = _job_calls.JobCalls(self._brokers)

    async def create_topic(
        self, topic: str, partitions: int = 0, configs: Mapping[str, str] | None = None, *, replicas: int = 0
    ) -> None:
        try:
            await self._call(_calls.create_topic(topic, partitions, configs, replicas))
        except Error as error:
            if error.reason != "TOPIC_EXISTS":
                raise

    async def create_queue(self, group: str, topic: str, configs: Mapping[str, str] | None = None) -> None:
        await self._call(_calls.create_queue(group, topic, configs))

    async def produce(
        self,
        topic: str,
        records: Records,
        *,
        key: bytes | str | None = None,
        partition: int | None = None,
        idempotency_key: str | None = None,
        delay: float | None = None,
        ttl: float | None = None,
        priority: int | None = None,
    ) -> Stored:
        headers = queue_headers(delay, ttl, priority)
        return await self._write(_calls.produce(topic, records, key, partition, idempotency_key, headers, self._brokers.send_hook))

    async def produce_atomic(
        self,
        writes: Mapping[str, Records],
        *,
        group: str | None = None,
        offsets: Mapping[tuple[str, int], int] | None = None,
        idempotency_key: str | None = None,
    ) -> Stored:
        return await self._write(_calls.atomic(writes, _calls.offsets(group, offsets), idempotency_key, self._brokers.send_hook))

    async def fetch(self, topic: str, offset: int = 0, *, partition: int = 0, wait: float = 0.5) -> Batch:
        return await self._call(_calls.fetch(topic, partition, offset, wait))

    async def offset_at(self, topic: str, when: datetime | None = None, *, partition: int = 0) -> int:
        return await self._call(_calls.offset_at(topic, partition, when))

    def producer(
        self, *, linger: float = 0.005, buffer_bytes: int = 32 << 20, delivery_timeout: float | None = None
    ) -> AsyncProducer:
        return AsyncProducer(Outbox(self._brokers, linger, buffer_bytes, delivery_timeout, resolve_in_loop))

    def consume(
        self,
        group: str,
        topics: str | Iterable[str],
        *,
        from_end: bool = False,
        auto_commit: bool = True,
        rebalance_timeout: float | None = None,
    ) -> AsyncConsumer[Record]:
        topics = topic_names(topics)
        member = RecordMember(self._brokers, group, topics, from_end, auto_commit, rebalance_timeout)
        return AsyncConsumer(member, self.produce, partial(fix_at_end, member, group, topics) if from_end else None)

    def consume_batches(
        self,
        group: str,
        topics: str | Iterable[str],
        *,
        from_end: bool = False,
        auto_commit: bool = True,
        rebalance_timeout: float | None = None,
        max_records: int | None = None,
    ) -> AsyncConsumer[Batch]:
        topics = topic_names(topics)
        member = BatchMember(self._brokers, group, topics, from_end, auto_commit, rebalance_timeout, max_records)
        return AsyncConsumer(member, self.produce, partial(fix_at_end, member, group, topics) if from_end else None)

    async def process(
        self,
        group: str,
        topics: str | Iterable[str],
        handler: Callable[[Batch], Awaitable[Mapping[str, Records]]],
        *,
        from_end: bool = False,
        rebalance_timeout: float | None = None,
        max_records: int | None = None,
    ) -> None:
        processor = Processor(self._brokers, group, topics, from_end, rebalance_timeout, max_records)
        try:
            while (batch := await processor.run_async(processor.read(processor.take_one, pauses=True))) is not None:
                with processor.handling(batch):
                    call = processor.encode(batch, await handler(batch) if batch.records else {})
                await processor.run_async(processor.store(batch, call))
        finally:
            await processor.close_async()

    def work(
        self,
        group: str,
        topics: str | Iterable[str],
        *,
        prefetch: int | None = None,
        lock: float | None = None,
        hold_max: float | None = None,
        auto_accept: bool | None = None,
    ) -> AsyncWorker:
        return AsyncWorker(Jobs(self._brokers, group, topics, prefetch, lock, hold_max, auto_accept))

    async def enqueue(
        self,
        topic: str,
        value: Sendable | None,
        *,
        id: str | None = None,
        replace: bool = False,
        group: str | None = None,
        key: bytes | str | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
        idempotency_key: str | None = None,
        delay: float | None = None,
        ttl: float | None = None,
        priority: int | None = None,
    ) -> AsyncJobHandle:
        _job_calls.check_naming(id, replace, partition)
        record = _job_calls.job_record(value, key, headers, delay, ttl, priority)
        if id is not None:
            return await self._enqueue_named(topic, record, id, replace, group, idempotency_key, math.inf)

        stored = await self.produce(topic, record, partition=partition, idempotency_key=idempotency_key)
        return AsyncJobHandle(self, topic, None, group, stored.partitions[0], stored.offsets[0], existed=False)

    def job(
        self,
        topic: str,
        id: str | None = None,
        *,
        group: str | None = None,
        partition: int | None = None,
        offset: int | None = None,
    ) -> AsyncJobHandle:
        return AsyncJobHandle(self, topic, id, group, partition, offset, existed=False)

    async def call(
        self,
        topic: str,
        value: Sendable | None,
        *,
        timeout: float | None = None,
        id: str | None = None,
        group: str | None = None,
        key: bytes | str | None = None,
        headers: Headers | None = None,
        delay: float | None = None,
        ttl: float | None = None,
        priority: int | None = None,
    ) -> bytes | None:
        deadline = deadline_after(timeout)
        _job_calls.check_id(id)
        record = _job_calls.job_record(value, key, headers, delay, ttl, priority)
        job = await self._enqueue_named(topic, record, id or _job_calls.random_name(), False, group, None, deadline)
        return job._result(await job._wait_until(deadline))

    async def schedule(
        self,
        name: str,
        cron: str | None = None,
        *,
        every: float | None = None,
        zone: str | None = None,
        topic: str,
        value: Sendable | None = None,
        key: bytes | str | None = None,
        headers: Headers | None = None,
        skip_missed: bool = False,
        skip_if_unfinished: bool = False,
    ) -> ScheduleChange:
        call = _schedules.define(name, cron, every, zone, topic, value, key, headers, skip_missed, skip_if_unfinished)
        return await self._call(call)

    async def list_schedules(self, topic: str | None = None) -> list[ScheduleInfo]:
        return [info for page in _schedules.pages(topic) for info in await self._call(page)]

    async def pause_schedule(self, name: str) -> None:
        await self._call(_schedules.pause(name, paused=True))

    async def resume_schedule(self, name: str) -> None:
        await self._call(_schedules.pause(name, paused=False))

    async def run_schedule(self, name: str) -> Sent:
        return await self._call(_schedules.run(name))

    async def delete_schedule(self, name: str) -> bool:
        return await self._call(_schedules.delete(name))

    async def close(self) -> None:
        channels = self._brokers.close()
        for background in begin_closing_all(self._brokers):
            await background.close_async()
        self._job_calls.disconnect()
        for channel in channels:
            await channel.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _enqueue_named(
        self, topic: str, record: Record, id: str, replace: bool, group: str | None, idempotency_key: str | None, deadline: float
    ) -> AsyncJobHandle:
        with self._job_calls.enqueue(topic, record, id, replace, idempotency_key) as future:
            if (stored := await _job_calls.outcome_async(future, deadline)) is None:
                raise unconfirmed(topic, id)
        return AsyncJobHandle(self, topic, id, group, stored.partition, stored.offset, stored.existed)

    async def _write(self, call: _calls.Write) -> Stored:
        with call.hooked.until_outcome():
            return await self._call(call)

    async def _call[T](self, call: _calls.Call[T]) -> T:
        attempts = Attempts(self._brokers, call)
        while True:
            broker = self._brokers.current
            if (lookup := attempts.lookup()) is not None:
                with suppress(Error):
                    await self._attempt(lookup, broker, attempts.lookup_timeout())
            try:
                return await self._attempt(call, broker, attempts.begin())
            except asyncio.CancelledError:
                attempts.note_cancellation()
                raise
            except Error as error:
                pause = attempts.pause_after(broker, error)
            await asyncio.sleep(pause)

    async def _attempt[T](self, call: _calls.Call[T], broker: str, timeout: float) -> T:
        try:
            with self._brokers.connection_for(call) as connection:
                method = self._brokers.method(broker, call.method, connection=connection)
                metadata = self._brokers.metadata() + call.headers
                response = await method(call.request, timeout=timeout, metadata=metadata)
        except asyncio.CancelledError:
            self._brokers.leave(broker)  # the program's own timeout must not keep it at a broker that hangs
            raise
        except grpc.RpcError as status:
            raise of_status(broker, status) from None
        return call.result(response)
