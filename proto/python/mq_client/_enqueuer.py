"""Sends the named jobs of a client, from their call until their outcome.

A request for each call would limit a program to one job per thread and disk sync. So the jobs of a topic that arrive while its
requests are in flight share the next one. Jobs with the same ID must keep their order, or an older one could replace a newer
one. So a job waits while an earlier one with its ID is in another request, or is being retried.
"""

from __future__ import annotations

import time
from collections import deque
from concurrent.futures import Future
from functools import partial
from typing import Any

from ._background import Background
from ._backoff import Backoff
from ._brokers import Brokers
from ._calls import Call
from ._errors import TOKEN_FAILED, Error, closed_error, of_item
from ._messages import message

_REQUEST_JOBS_MAX = 1_000
_REQUEST_BYTES_MAX = 1 << 20
#: For each topic, besides one request with retries.
_REQUESTS_IN_FLIGHT_MAX = 4
#: The shortest time limit of a request, in seconds. A job that is about to time out must not make the others fail.
_ATTEMPT_MIN = 0.25
#: The share of the time limit after which the broker should answer, so that one unavailable partition fails only its own jobs.
_BROKER_SHARE = 0.8
#: The refusals of a whole request that one job can cause.
_DIVISIBLE_REASONS = {"INVALID_REQUEST", "BATCH_TOO_LARGE"}


class _Entry:
    """One call of `enqueue`."""

    def __init__(self, job: Any, deadline: float) -> None:
        self.job = job
        self.id: str = job.id
        self.size_bytes: int = job.ByteSize()
        self.deadline = deadline
        self.future: Future[Any] = Future()
        self.is_in_doubt = False
        self.last_error: Error | None = None


class _Topic:
    """The unsettled jobs of one topic. The enqueuer's lock guards them."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.unsent: deque[_Entry] = deque()
        self.failed: deque[_Entry] = deque()
        #: The number of threads that serve `unsent`.
        self.sender_count = 0
        #: True while a thread serves `failed`.
        self.is_retrying = False
        #: By ID, the number of jobs that were sent and are not settled, and the later jobs that wait for them.
        self._sent_counts: dict[str, int] = {}
        self._blocked: dict[str, list[_Entry]] = {}

    def take_unsent(self) -> list[_Entry]:
        batch: list[_Entry] = []
        size_bytes = 0
        while self.unsent and _fits(batch, size_bytes, self.unsent[0]):
            entry = self.unsent.popleft()
            if entry.id in self._sent_counts:
                self._blocked.setdefault(entry.id, []).append(entry)
            elif entry.future.running() or entry.future.set_running_or_notify_cancel():
                batch.append(entry)
                size_bytes += entry.size_bytes

        for entry in batch:
            self._sent_counts[entry.id] = self._sent_counts.get(entry.id, 0) + 1
        return batch

    def add_failed(self, entries: list[_Entry]) -> None:
        """Takes the jobs of one request. Only the first of each ID is retried now, because retries can overtake each other."""
        by_id: dict[str, list[_Entry]] = {}
        for entry in entries:
            by_id.setdefault(entry.id, []).append(entry)

        for first, *later in by_id.values():
            self.failed.append(first)
            if later:
                self._sent_counts[first.id] -= len(later)
                self._blocked[first.id] = later + self._blocked.get(first.id, [])

    def take_failed(self) -> list[_Entry]:
        batch: list[_Entry] = []
        size_bytes = 0
        while self.failed and _fits(batch, size_bytes, self.failed[0]):
            batch.append(self.failed.popleft())
            size_bytes += batch[-1].size_bytes
        return batch

    def note_settled(self, entry: _Entry) -> None:
        self._sent_counts[entry.id] -= 1
        if not self._sent_counts[entry.id]:
            del self._sent_counts[entry.id]
            self.unsent.extendleft(reversed(self._blocked.pop(entry.id, [])))


def _fits(batch: list[_Entry], size_bytes: int, entry: _Entry) -> bool:
    return not batch or (len(batch) < _REQUEST_JOBS_MAX and size_bytes + entry.size_bytes <= _REQUEST_BYTES_MAX)


class Enqueuer(Background):
    """Each request has a thread, which ends when its topic has nothing more to send."""

    def __init__(self, owner: Brokers, brokers: Brokers) -> None:
        """`brokers` has blocking connections."""
        super().__init__(owner)
        self._brokers = brokers
        self._topics: dict[str, _Topic] = {}

    def wake(self) -> None:
        """No thread waits for anything but a request or a short pause."""

    def add(self, topic_name: str, job: Any) -> Future[Any]:
        """Takes an mq.v1.NewJob. The future gets an mq.v1.EnqueuedJob, and can be cancelled until the job is sent."""
        self._check_process()
        entry = _Entry(job, time.monotonic() + self._brokers.timeout)
        with self.lock:
            if (topic := self._topics.get(topic_name)) is None:
                topic = self._topics[topic_name] = _Topic(topic_name)
            topic.unsent.append(entry)
            self._start_sender(topic)
        return entry.future

    def _start_sender(self, topic: _Topic) -> None:
        if topic.unsent and topic.sender_count < _REQUESTS_IN_FLIGHT_MAX:
            self._spawn(partial(self._serve_unsent, topic))
            topic.sender_count += 1

    def _serve_unsent(self, topic: _Topic) -> None:
        while True:
            with self.lock:
                if not (batch := topic.take_unsent()):
                    topic.sender_count -= 1
                    self._forget_if_idle(topic)
                    return
            backoff = Backoff()
            if failed := self._send(topic, batch, backoff):
                self._retry(topic, failed, backoff)

    def _serve_failed(self, topic: _Topic, backoff: Backoff) -> None:
        while True:
            time.sleep(backoff.pause)
            with self.lock:
                if not (batch := topic.take_failed()):
                    topic.is_retrying = False
                    self._forget_if_idle(topic)
                    return
            if failed := self._send(topic, batch, backoff):
                self._retry(topic, failed, backoff)
            else:
                backoff = Backoff()

    def _forget_if_idle(self, topic: _Topic) -> None:
        if not topic.sender_count and not topic.is_retrying:
            del self._topics[topic.name]

    def _send(self, topic: _Topic, batch: list[_Entry], backoff: Backoff) -> list[_Entry]:
        """Makes one attempt. Returns the jobs to retry, and settles the others."""
        batch = self._drop_late(topic, batch)
        if not batch:
            return []

        broker = self._brokers.current
        outcomes: list[Any]
        try:
            outcomes = self._attempt(topic, batch, broker, backoff)
        except Error as error:
            if error.reason in _DIVISIBLE_REASONS and len(batch) > 1:
                return self._send_halves(topic, batch, backoff)
            outcomes = [error] * len(batch)
        except Exception as failure:  # noqa: BLE001 - the callers get the error, and would otherwise wait for ever
            outcomes = [failure] * len(batch)

        settled = []
        failed = []
        for entry, outcome in zip(batch, outcomes):
            if isinstance(outcome, Error):
                entry.is_in_doubt |= outcome.outcome_unknown
                entry.last_error = outcome
            if isinstance(outcome, Error) and outcome.may_pass:
                failed.append(entry)
            else:
                settled.append((entry, outcome))

        if failed:
            assert failed[0].last_error is not None
            self._brokers.note_failure(broker, failed[0].last_error, backoff)
        self._settle(topic, settled)
        return failed

    def _send_halves(self, topic: _Topic, batch: list[_Entry], backoff: Backoff) -> list[_Entry]:
        middle = len(batch) // 2
        if failed := self._send(topic, batch[:middle], backoff):
            return failed + batch[middle:]  # the second half must not overtake jobs with the same IDs in the first
        return self._send(topic, batch[middle:], backoff)

    def _retry(self, topic: _Topic, entries: list[_Entry], backoff: Backoff) -> None:
        with self.lock:
            topic.add_failed(entries)
            if not topic.is_retrying:
                self._spawn(partial(self._serve_failed, topic, backoff))
                topic.is_retrying = True

    def _attempt(self, topic: _Topic, batch: list[_Entry], broker: str, backoff: Backoff) -> list[Any]:
        """For each job, an mq.v1.EnqueuedJob or an Error."""
        limit = backoff.time_limit(self._brokers.timeout, len(self._brokers.addresses))
        limit = max(min(limit, min(entry.deadline for entry in batch) - time.monotonic()), _ATTEMPT_MIN)
        request = message("EnqueueRequest")(
            topic=topic.name, jobs=[entry.job for entry in batch], timeout_ms=round(limit * _BROKER_SHARE * 1000)
        )

        def outcomes(response: Any) -> list[Any]:
            if len(response.jobs) != len(batch):
                raise Error("INTERNAL", f"{broker} has answered {len(response.jobs)} of {len(batch)} jobs", outcome_unknown=True)
            return [of_item(job.error) if job.HasField("error") else job for job in response.jobs]

        return self._brokers.attempt(Call("JobService.Enqueue", request, outcomes), broker, limit)

    def _drop_late(self, topic: _Topic, batch: list[_Entry]) -> list[_Entry]:
        """Fails the jobs whose time is up, and returns the others."""
        if self.is_closing or self.owner.is_closed:
            self._settle(topic, [(entry, closed_error()) for entry in batch])
            return []

        now = time.monotonic()
        late = [entry for entry in batch if entry.deadline <= now]
        if late:
            unsent = Error("DEADLINE_EXCEEDED", f"the job could not be sent within {self._brokers.timeout} s", may_pass=True)
            self._settle(topic, [(entry, entry.last_error or unsent) for entry in late])
        return [entry for entry in batch if entry.deadline > now]

    def _settle(self, topic: _Topic, outcomes: list[tuple[_Entry, Any]]) -> None:
        with self.lock:
            for entry, _ in outcomes:
                topic.note_settled(entry)
            self._start_sender(topic)

        for entry, outcome in outcomes:
            if isinstance(outcome, BaseException):
                entry.future.set_exception(_error_for(entry, outcome))
            else:
                entry.future.set_result(outcome)


def _error_for(entry: _Entry, error: BaseException) -> BaseException:
    if not isinstance(error, Error):
        return error
    # Programs catch the exceptions of their own token functions.
    if error.reason == TOKEN_FAILED and not entry.is_in_doubt and error.__cause__ is not None:
        return error.__cause__

    own = error.with_outcome(entry.is_in_doubt)
    own.idempotency_key = entry.job.idempotency_key
    return own
