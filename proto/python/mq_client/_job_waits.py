"""A client's waits for jobs to end, which share one stream."""

from __future__ import annotations

import itertools
import math
import time
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from functools import partial
from typing import Any

from ._brokers import Brokers
from ._errors import Error, closed_error, of_item
from ._job_status import JobStatus, decode_status
from ._messages import message
from ._session import Session

_MESSAGE_WAITS_MAX = 1_000
#: A longer wait is renewed after this time, in seconds. The broker keeps an abandoned wait for as long.
_WAIT_MAX = 60.0
#: How late an answer may be before its broker counts as silent, and how often that is checked, in seconds.
_LATENESS_MAX = 10.0
#: How long the stream stays open without waits, in seconds.
_IDLE_MAX = 10.0
#: The pause after a transient error of a wait, in seconds.
_RETRY_PAUSE = 0.2
#: After this many such errors in a row the stream moves on, since its broker may be cut off from the others.
_REFUSALS_MAX = 10


class _Wait:
    def __init__(self, job: Any, deadline: float) -> None:
        #: An mq.v1.JobRef.
        self.job = job
        self.deadline = deadline
        self.future: Future[JobStatus] = Future()
        #: When the broker should have answered; infinity while the wait is not on the stream.
        self.answer_due_at = math.inf
        self.refusal_count = 0


class JobWaits(Session[None]):
    """The session closes itself when it is idle, and its owner then needs a new one."""

    METHOD = "JobService.AwaitJobs"

    def __init__(self, owner: Brokers) -> None:
        super().__init__(owner, is_automatic=False)
        self._correlation_ids = itertools.count(1)
        #: By correlation ID. The two lists can also have the IDs of waits that were cancelled.
        self._waits: dict[int, _Wait] = {}
        self._unsent: list[int] = []
        self._refused: list[int] = []
        self._retry_at = math.inf
        self._lateness_check_at = 0.0
        self._idle_since = time.monotonic()

    def add(self, job: Any, deadline: float) -> Future[JobStatus] | None:
        """The future gets the final status, or an unfinished one at the deadline. None: the session is closing."""
        wait = _Wait(job, deadline)
        with self.lock:
            if self.is_closing:
                return None
            if not self._is_started:
                self._start()
                self._is_started = True

            correlation_id = next(self._correlation_ids)
            self._waits[correlation_id] = wait
            if not self._unsent:
                self.wake()
            self._unsent.append(correlation_id)
        wait.future.add_done_callback(partial(self._forget_if_cancelled, correlation_id))
        return wait.future

    def _forget_if_cancelled(self, correlation_id: int, future: Future[JobStatus]) -> None:
        if future.cancelled():
            self._events.put(partial(self._remove, correlation_id))

    def _remove(self, correlation_id: int) -> None:
        self._waits.pop(correlation_id, None)
        self._idle_since = time.monotonic()

    def _end_wait(self, correlation_id: int, outcome: JobStatus | BaseException) -> None:
        self._deferred.append(partial(_resolve, self._waits[correlation_id].future, outcome))
        self._remove(correlation_id)

    def _first_request(self) -> Any:
        return self._take_request()

    def _began(self, call: Any) -> None:
        super()._began(call)
        self._is_open = True  # the broker says nothing until a wait ends

    def _send_due(self) -> None:
        while (request := self._take_request()) is not None:
            self._send(request)

    def _take_request(self) -> Any:
        """None: there is nothing to send."""
        now = time.monotonic()
        request = message("AwaitJobsRequest")()
        while self._unsent and len(request.waits) < _MESSAGE_WAITS_MAX:
            correlation_id = self._unsent.pop()
            if (wait := self._waits.get(correlation_id)) is not None:
                length = min(max(wait.deadline - now, 0.0), _WAIT_MAX)
                wait.answer_due_at = now + length
                request.waits.add(correlation_id=correlation_id, job=wait.job, wait_ms=math.ceil(length * 1000))
        return request if request.waits else None

    def _handle(self, response: Any) -> None:
        for answer in response.answers:
            if (wait := self._waits.get(answer.correlation_id)) is None:
                continue
            wait.answer_due_at = math.inf
            if answer.HasField("error"):
                self._note_error(answer.correlation_id, wait, of_item(answer.error))
            else:
                self._note_status(answer.correlation_id, wait, decode_status(answer.status))

    def _note_status(self, correlation_id: int, wait: _Wait, status: JobStatus) -> None:
        if status.has_ended or time.monotonic() >= wait.deadline:
            self._end_wait(correlation_id, status)
            return

        # With its ID alone, the renewed wait could find a later job, and miss the end of this one.
        if not wait.job.HasField("offset") and status.offset is not None:
            wait.job = message("JobRef")(topic=wait.job.topic, id=wait.job.id, group=wait.job.group, offset=status.offset)
        wait.refusal_count = 0
        self._unsent.append(correlation_id)

    def _note_error(self, correlation_id: int, wait: _Wait, error: Error) -> None:
        if not error.may_pass:
            self._end_wait(correlation_id, error.with_outcome(False))
            return

        wait.refusal_count += 1
        self._refused.append(correlation_id)
        self._retry_at = min(self._retry_at, time.monotonic() + max(_RETRY_PAUSE, error.retry_after))
        if wait.refusal_count == _REFUSALS_MAX:
            self._cancel_stream()

    def _check_timers(self) -> None:
        if self.owner.is_closed or (not self._waits and self._is_due(self._idle_since + _IDLE_MAX)):
            self.is_closing = True
        if self.is_closing:
            for correlation_id in list(self._waits):
                self._end_wait(correlation_id, self._failure or closed_error())
            self._cancel_stream()
            return

        if self._is_due(self._retry_at):
            self._unsent += self._refused
            self._refused = []
            self._retry_at = math.inf
        while self._is_due(self._lateness_check_at):
            now = time.monotonic()
            self._lateness_check_at = now + _LATENESS_MAX
            # A proxy answers pings itself, so the connection to a broker that hangs can look healthy.
            if any(now > wait.answer_due_at + _LATENESS_MAX for wait in self._waits.values()):
                self._cancel_stream()

    def _cancel_stream(self) -> None:
        if self._call is not None:
            self._deferred.append(self._call.cancel)

    def _ended(self, broker: str, error: Error | None) -> None:
        super()._ended(broker, None if self.is_closing else error)

    def _disconnected(self, error: Error | None) -> None:
        if error is not None and not error.may_pass:
            raise error

        self._unsent = list(self._waits)
        self._refused = []
        for wait in self._waits.values():
            wait.answer_due_at = math.inf
            wait.refusal_count = 0

    def _unconfirmed(self) -> str:
        return ""


def _resolve(future: Future[JobStatus], outcome: JobStatus | BaseException) -> None:
    with suppress(InvalidStateError):  # the caller has cancelled the future
        if isinstance(outcome, JobStatus):
            future.set_result(outcome)
        else:
            future.set_exception(outcome)
