"""The calls about jobs that both clients share, and how a thread or task waits for those that run in the background."""

from __future__ import annotations

import asyncio
import math
import os
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from datetime import datetime
from typing import Any

from ._arguments import long_milliseconds
from ._background import WAIT_MAX
from ._brokers import Brokers
from ._calls import Call
from ._enqueuer import Enqueuer
from ._hooks import HookedSend
from ._job_status import JobState, JobStatus, decode_status
from ._job_waits import JobWaits
from ._messages import Record, Sendable, message, queue_headers, replace_headers
from ._producer import Headers, encode_record


class JobCalls:
    """The background work of one client. It starts no thread and opens no connection until it is needed."""

    def __init__(self, owner: Brokers) -> None:
        self._owner = owner
        self._brokers = owner.for_background()
        self._lock = threading.RLock()
        self._enqueuer: Enqueuer | None = None
        self._waits: JobWaits | None = None

    @contextmanager
    def enqueue(self, topic: str, record: Record, id: str, replace: bool, idempotency_key: str | None) -> Iterator[Future[Any]]:
        """Yields the future of an mq.v1.EnqueuedJob. The send hook gets the outcome of the block that waits for it."""
        if not isinstance(topic, str):
            raise TypeError(f"topic is {topic!r}; expected a str")
        key = random_name() if idempotency_key is None else idempotency_key
        job = message("NewJob")(id=id, record=record, replace=replace, idempotency_key=key)
        hooked = HookedSend(self._owner.send_hook)
        hooked.add(topic, [job.record])

        with hooked.until_outcome():
            with self._lock:
                self._check_open()
                if self._enqueuer is None or self._enqueuer.is_closing:
                    self._enqueuer = Enqueuer(self._owner, self._brokers)
                future = self._enqueuer.add(topic, job)
            yield future

    def wait(self, job: Any, deadline: float) -> Future[JobStatus]:
        """Takes an mq.v1.JobRef."""
        with self._lock:
            self._check_open()
            while self._waits is None or (future := self._waits.add(job, deadline)) is None:
                self._waits = JobWaits(self._owner)
        return future

    def disconnect(self) -> None:
        self._brokers.disconnect()

    def _check_open(self) -> None:
        if self._owner.is_closed:
            raise ValueError("the client is closed")


def random_name() -> str:
    """Unlike a prefix with a counter, this stays unique in processes that are forked from the same client."""
    return os.urandom(16).hex()


def job_record(
    value: Sendable | None,
    key: bytes | str | None,
    headers: Headers | None,
    delay: float | None,
    ttl: float | None,
    priority: int | None,
) -> Record:
    record = Record()
    record.MergeFromString(encode_record(value, key, headers, partition=None)[0])
    if delay is not None or ttl is not None or priority is not None:
        replace_headers(record, queue_headers(delay, ttl, priority))
    return record


def check_naming(id: str | None, replace: bool, partition: int | None) -> None:
    if id is None and replace:
        raise ValueError("replace needs the id of the job to replace")
    if id is not None and partition is not None:
        raise ValueError("a job's id chooses its partition; pass either id or partition")
    check_id(id)


def check_id(id: str | None) -> None:
    if not isinstance(id, (str, type(None))):
        raise TypeError(f"id is {id!r}; expected a str")
    # The broker would take an empty ID for none, and look for the job by its position.
    if id == "":
        raise ValueError("id is empty; expected 1 to 255 bytes")


def get(job: Any) -> Call[JobStatus]:
    return Call("JobService.GetJob", message("GetJobRequest")(job=job), lambda response: decode_status(response.status))


def cancel(job: Any) -> Call[bool]:
    def is_cancelled(response: Any) -> bool:
        return decode_status(response.status).state is JobState.CANCELLED

    return Call("JobService.CancelJob", message("CancelJobRequest")(job=job), is_cancelled)


def reschedule(job: Any, delay: float | None, at: datetime | None) -> Call[None]:
    request = message("RescheduleJobRequest")(job=job)
    if delay is not None and at is None:
        request.due_at.FromMilliseconds(round(time.time() * 1000) + long_milliseconds("delay", delay))
    elif at is not None and delay is None:
        request.due_at.FromMilliseconds(round(at.timestamp() * 1000))
    else:
        raise ValueError("expected either delay or at")
    return Call("JobService.RescheduleJob", request, lambda _: None)


def outcome[T](future: Future[T], deadline: float) -> T | None:
    """Waits for a future, and cancels it if the caller gives up. None: the deadline has passed."""
    try:
        while True:
            try:
                future.exception(min(max(deadline - time.monotonic(), 0.0), WAIT_MAX))
            except TimeoutError:
                if time.monotonic() >= deadline:
                    return None
            else:
                return future.result()
    finally:
        future.cancel()


async def outcome_async[T](future: Future[T], deadline: float) -> T | None:
    limit = asyncio.timeout(None if deadline == math.inf else deadline - time.monotonic())
    try:
        async with limit:
            return await asyncio.wrap_future(future)
    except TimeoutError:
        if not limit.expired():
            raise
        return None
