"""The handles that programs get from `enqueue` and `job`."""

from __future__ import annotations

import time
from datetime import datetime
from typing import TYPE_CHECKING, Any

from . import _job_calls
from ._arguments import deadline_after
from ._job_status import JobFailed, JobState, JobStatus
from ._messages import message

if TYPE_CHECKING:
    from ._async_client import AsyncClient
    from ._client import Client

#: How long the broker may take to answer a shorter wait, in seconds. Otherwise a timeout of 0 would never see an outcome.
_ANSWER_WAIT_MIN = 1.0


class _JobHandle:
    """The base of the blocking and the asyncio handle."""

    def __init__(
        self, client: Any, topic: str, id: str | None, group: str | None, partition: int | None, offset: int | None, existed: bool
    ) -> None:
        _job_calls.check_id(id)
        if id is None and offset is None:
            raise ValueError("expected the job's id, or its offset")

        self.topic = topic
        self.id = id
        self.group = group
        #: The position is None in a handle that was made from an ID. That handle refers to the newest job with the ID.
        self.partition = (partition or 0) if id is None else partition
        self.offset = offset
        #: True if `enqueue` has stored nothing, because an unfinished job has this ID.
        self.existed = existed
        self._client = client

    def __repr__(self) -> str:
        if self.id is None:
            return f"<job at offset {self.offset} of {self.topic}/{self.partition}>"
        return f"<job {self.id!r} of {self.topic}>"

    def _reference(self) -> Any:
        return message("JobRef")(topic=self.topic, id=self.id, partition=self.partition, offset=self.offset, group=self.group)

    def _final(self, status: JobStatus | None) -> JobStatus:
        if status is None or not status.has_ended:
            raise TimeoutError(f"{self} has not ended within the timeout; it is not cancelled, and may still run")
        return status

    def _result(self, status: JobStatus) -> bytes | None:
        if status.state is not JobState.SUCCEEDED or status.error is not None:
            raise JobFailed(repr(self), status)
        return status.result


class JobHandle(_JobHandle):
    """Refers to a job. Any thread may use it, and dropping it has no effect on the job."""

    _client: Client

    def status(self) -> JobStatus:
        """The present status. The state of a job that does not exist, or whose outcome is forgotten, is "unknown"."""
        return self._client._brokers.call(_job_calls.get(self._reference()))

    def wait(self, timeout: float | None = None) -> JobStatus:
        """Returns the final status, or raises TimeoutError after `timeout` seconds. A timeout does not cancel the job.

        A job without an ID keeps its outcome only if a wait has begun before it ended.
        """
        return self._wait_until(deadline_after(timeout))

    def result(self, timeout: float | None = None) -> bytes | None:
        """Waits like `wait`, and returns what the handler has returned. Raises `JobFailed` for any ending but success."""
        return self._result(self.wait(timeout))

    def cancel(self) -> bool:
        """Cancels the job unless it has ended, and signals a running handler. Returns True if the job is now cancelled."""
        return self._client._brokers.call(_job_calls.cancel(self._reference()))

    def reschedule(self, delay: float | None = None, *, at: datetime | None = None) -> None:
        """Makes the job due in `delay` seconds, or `at` a time. Raises JOB_NOT_PENDING unless it is waiting or delayed."""
        self._client._brokers.call(_job_calls.reschedule(self._reference(), delay, at))

    def _wait_until(self, deadline: float) -> JobStatus:
        future = self._client._job_calls.wait(self._reference(), deadline)
        return self._final(_job_calls.outcome(future, _answer_deadline(deadline)))


class AsyncJobHandle(_JobHandle):
    """The same as `JobHandle`, for asyncio. Cancelling a wait does not cancel the job."""

    _client: AsyncClient

    async def status(self) -> JobStatus:
        return await self._client._call(_job_calls.get(self._reference()))

    async def wait(self, timeout: float | None = None) -> JobStatus:
        return await self._wait_until(deadline_after(timeout))

    async def result(self, timeout: float | None = None) -> bytes | None:
        return self._result(await self.wait(timeout))

    async def cancel(self) -> bool:
        return await self._client._call(_job_calls.cancel(self._reference()))

    async def reschedule(self, delay: float | None = None, *, at: datetime | None = None) -> None:
        await self._client._call(_job_calls.reschedule(self._reference(), delay, at))

    async def _wait_until(self, deadline: float) -> JobStatus:
        future = self._client._job_calls.wait(self._reference(), deadline)
        return self._final(await _job_calls.outcome_async(future, _answer_deadline(deadline)))


def _answer_deadline(deadline: float) -> float:
    return max(deadline, time.monotonic() + _ANSWER_WAIT_MIN)


def unconfirmed(topic: str, id: str) -> TimeoutError:
    return TimeoutError(f"<job {id!r} of {topic}> was not confirmed within the timeout; it may still be stored and run")
