"""The client for threads. `_async_client` mirrors it."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from typing import Self

import grpc  # type: ignore[import-untyped,unused-ignore]

from . import _calls, _job_calls, _schedules
from ._arguments import deadline_after, topic_names
from ._background import begin_closing_all, close_all
from ._batches import BatchMember
from ._brokers import Brokers
from ._consumer import Consumer
from ._deliveries import Sent, resolve
from ._errors import Error
from ._hooks import HandlerHook, SendHook
from ._job_handles import JobHandle, unconfirmed
from ._jobs import Jobs
from ._member import RecordMember
from ._messages import Batch, Record, Records, Sendable, Stored, queue_headers
from ._outbox import Outbox
from ._position import fix_at_end
from ._processor import Processor
from ._producer import Headers, Producer
from ._schedules import ScheduleChange, ScheduleInfo
from ._settings import FilePath, Settings
from ._worker import Worker


class Client:
    """A client of a cluster, which threads may share.

    `brokers` has the form "host:port,host:port"; the default is the variable MQ_BROKERS, or 127.0.0.1:9650. The client uses
    one, and turns to the next when that fails. A call is repeated for up to `timeout` seconds, and a loop reconnects for ever.
    A `token` may be a function, which is asked for each call, and again if it fails. `cert_file` and `key_file` are for mutual
    TLS. Without `brokers`, the defaults of the other arguments are MQ_CA, MQ_TOKEN, MQ_USER and MQ_PASSWORD.

    `send_hook(topic, record)` runs in the sender's context with a copy of each record, to which it may add headers. A function
    that it returns later gets the error, or None. `handler_hook(item)` returns a context manager, in which the handler or
    the body of a `for` loop processes that job, record or batch. `mq_client.tracing` has both for OpenTelemetry.
    """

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
        self._brokers = Brokers(grpc, settings, timeout, send_hook, handler_hook)
        self._job_calls = _job_calls.JobCalls(self._brokers)

    def create_topic(self, topic: str, partitions: int = 0, configs: Mapping[str, str] | None = None, *, replicas: int = 0) -> None:
        """Creates a topic, unless it exists with these settings. With 0 partitions or replicas it gets the cluster's default."""
        try:
            self._brokers.call(_calls.create_topic(topic, partitions, configs, replicas))
        except Error as error:
            if error.reason != "TOPIC_EXISTS":
                raise

    def create_queue(self, group: str, topic: str, configs: Mapping[str, str] | None = None) -> None:
        """Creates a group's queue on a topic if there is none, and sets these queue configs."""
        self._brokers.call(_calls.create_queue(group, topic, configs))

    def produce(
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
        """Stores a record or several, once and durably. `key` is for those that have none of their own.

        With an `idempotency_key`, the program may repeat the call too, for five minutes by default. That key then selects the
        partition of the records without a key, which otherwise avoid unavailable partitions. `delay`, `ttl` and `priority`
        take effect only in queues.
        """
        headers = queue_headers(delay, ttl, priority)
        return self._write(_calls.produce(topic, records, key, partition, idempotency_key, headers, self._brokers.send_hook))

    def produce_atomic(
        self,
        writes: Mapping[str, Records],
        *,
        group: str | None = None,
        offsets: Mapping[tuple[str, int], int] | None = None,
        idempotency_key: str | None = None,
    ) -> Stored:
        """Stores records by topic, and a group's next offsets by topic and partition: all or nothing."""
        return self._write(_calls.atomic(writes, _calls.offsets(group, offsets), idempotency_key, self._brokers.send_hook))

    def fetch(self, topic: str, offset: int = 0, *, partition: int = 0, wait: float = 0.5) -> Batch:
        """The records from an offset on, up to about 1 MiB. There are none if none comes within `wait` seconds."""
        return self._brokers.call(_calls.fetch(topic, partition, offset, wait))

    def offset_at(self, topic: str, when: datetime | None = None, *, partition: int = 0) -> int:
        """The offset of the first record that was appended at or after a time. Without a time, that of the next record."""
        return self._brokers.call(_calls.offset_at(topic, partition, when))

    def producer(self, *, linger: float = 0.005, buffer_bytes: int = 32 << 20, delivery_timeout: float | None = None) -> Producer:
        """A producer that sends in the background. A record waits up to `linger` seconds for others to join its batch.

        Each record is retried for `delivery_timeout` seconds: up to 600, and by default the client's `timeout`.
        """
        return Producer(Outbox(self._brokers, linger, buffer_bytes, delivery_timeout, resolve))

    def consume(
        self,
        group: str,
        topics: str | Iterable[str],
        *,
        from_end: bool = False,
        auto_commit: bool = True,
        rebalance_timeout: float | None = None,
    ) -> Consumer[Record]:
        """This member's share of the records, each at least once. A new group begins at the start, or `from_end`.

        With `auto_commit`, asking for more records commits the previous ones. Another member waits up to
        `rebalance_timeout` seconds for the records that this one is working on.
        """
        topics = topic_names(topics)
        member = RecordMember(self._brokers, group, topics, from_end, auto_commit, rebalance_timeout)
        if from_end:
            fix_at_end(member, group, topics)
        return Consumer(member, self.produce)

    def consume_batches(
        self,
        group: str,
        topics: str | Iterable[str],
        *,
        from_end: bool = False,
        auto_commit: bool = True,
        rebalance_timeout: float | None = None,
        max_records: int | None = None,
    ) -> Consumer[Batch]:
        """The same as `consume`, in batches of one partition. Without `max_records`, their size adapts to the program."""
        topics = topic_names(topics)
        member = BatchMember(self._brokers, group, topics, from_end, auto_commit, rebalance_timeout, max_records)
        if from_end:
            fix_at_end(member, group, topics)
        return Consumer(member, self.produce)

    def process(
        self,
        group: str,
        topics: str | Iterable[str],
        handler: Callable[[Batch], Mapping[str, Records]],
        *,
        from_end: bool = False,
        rebalance_timeout: float | None = None,
        max_records: int | None = None,
    ) -> None:
        """Stores what `handler` returns for each batch, by topic, exactly once. Runs until it raises, or the client is closed.

        After a failure, or results that are too large for one request, the handler gets the same records again. So it should
        have no other effect.
        """
        processor = Processor(self._brokers, group, topics, from_end, rebalance_timeout, max_records)
        try:
            while (batch := processor.run(processor.read(processor.take_one))) is not None:
                with processor.handling(batch):
                    call = processor.encode(batch, handler(batch) if batch.records else {})
                processor.run(processor.store(batch, call))
        finally:
            processor.close()

    def work(
        self,
        group: str,
        topics: str | Iterable[str],
        *,
        prefetch: int | None = None,
        lock: float | None = None,
        hold_max: float | None = None,
        auto_accept: bool | None = None,
    ) -> Worker:
        """The jobs of a queue, each for one worker. If this one dies or is closed, its unsettled jobs go to the others.

        By default, `run` accepts a job when its handler returns, and a loop must settle its jobs before it asks for more. With
        `auto_accept=True`, asking for more accepts them. With False, the program settles every job, at any time.

        The worker holds up to `prefetch` jobs; by default, the broker adapts that to its speed. An attempt fails after
        `hold_max` seconds; by default, after the queue's lock.ms if that is set. In a plain loop, `lock` means the same. In
        `run` or with `auto_accept=False`, it is how long the process may be frozen.
        """
        return Worker(Jobs(self._brokers, group, topics, prefetch, lock, hold_max, auto_accept))

    def enqueue(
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
    ) -> JobHandle:
        """Stores a job durably, and returns its handle. `group` names the queue to ask, if the topic has several.

        While a job with this `id` is unfinished, nothing is stored, and the handle refers to that job and has `existed` set. With
        `replace`, the new job takes its place instead, or follows it if it is running. Concurrent calls share requests.
        """
        _job_calls.check_naming(id, replace, partition)
        record = _job_calls.job_record(value, key, headers, delay, ttl, priority)
        if id is not None:
            return self._enqueue_named(topic, record, id, replace, group, idempotency_key, math.inf)

        stored = self.produce(topic, record, partition=partition, idempotency_key=idempotency_key)
        return JobHandle(self, topic, None, group, stored.partitions[0], stored.offsets[0], existed=False)

    def job(
        self,
        topic: str,
        id: str | None = None,
        *,
        group: str | None = None,
        partition: int | None = None,
        offset: int | None = None,
    ) -> JobHandle:
        """The handle of the newest job with this ID, or of the job at a position. This makes no call."""
        return JobHandle(self, topic, id, group, partition, offset, existed=False)

    def call(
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
        """Enqueues a job, by default with a random ID, and returns what its handler has returned.

        Raises `JobFailed` for any ending but success, and TimeoutError after `timeout` seconds, which does not cancel the job.
        """
        deadline = deadline_after(timeout)
        _job_calls.check_id(id)
        record = _job_calls.job_record(value, key, headers, delay, ttl, priority)
        job = self._enqueue_named(topic, record, id or _job_calls.random_name(), False, group, None, deadline)
        return job._result(job._wait_until(deadline))

    def schedule(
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
        """Has the cluster append a record exactly once at each tick of `cron` in the IANA time `zone`, or `every` so many seconds.

        This replaces the schedule with this name. An identical one keeps its ticks, and a paused one stays paused, so every
        replica of a program may call this at startup. After an outage, the last missed tick fires, unless `skip_missed` is set.
        `skip_if_unfinished` skips a tick while a queue of the topic has not finished the previous job.
        """
        call = _schedules.define(name, cron, every, zone, topic, value, key, headers, skip_missed, skip_if_unfinished)
        return self._brokers.call(call)

    def list_schedules(self, topic: str | None = None) -> list[ScheduleInfo]:
        """The schedules of one topic or of all, in the order of their names."""
        return [info for page in _schedules.pages(topic) for info in self._brokers.call(page)]

    def pause_schedule(self, name: str) -> None:
        """Pauses a schedule. The ticks that pass during the pause never fire."""
        self._brokers.call(_schedules.pause(name, paused=True))

    def resume_schedule(self, name: str) -> None:
        """Resumes a paused schedule."""
        self._brokers.call(_schedules.pause(name, paused=False))

    def run_schedule(self, name: str) -> Sent:
        """Appends the record of a schedule now, even if it is paused. The call is not retried after an unknown outcome."""
        return self._brokers.call(_schedules.run(name))

    def delete_schedule(self, name: str) -> bool:
        """Deletes a schedule, and returns whether it existed. The records that it has appended stay."""
        return self._brokers.call(_schedules.delete(name))

    def close(self) -> None:
        """Closes the client with its consumers, workers and producers, which ends the loops and waits of all threads."""
        try:
            close_all(self._brokers)
        finally:
            self._brokers.disconnect()
            self._job_calls.disconnect()
            begin_closing_all(self._brokers)  # another thread may have started one meanwhile

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _enqueue_named(
        self, topic: str, record: Record, id: str, replace: bool, group: str | None, idempotency_key: str | None, deadline: float
    ) -> JobHandle:
        with self._job_calls.enqueue(topic, record, id, replace, idempotency_key) as future:
            if (stored := _job_calls.outcome(future, deadline)) is None:
                raise unconfirmed(topic, id)
        return JobHandle(self, topic, id, group, stored.partition, stored.offset, stored.existed)

    def _write(self, call: _calls.Write) -> Stored:
        with call.hooked.until_outcome():
            return self._brokers.call(call)
