"""A job as its handler sees it: what it can decide, and what it is told."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from enum import Enum
from typing import TYPE_CHECKING, Any, NamedTuple

from . import _calls
from ._arguments import long_milliseconds, milliseconds
from ._background import in_running_loop
from ._errors import describe, reason_text
from ._messages import Record, as_bytes, message
from ._senders import Handling, Owner

if TYPE_CHECKING:
    from ._jobs import Jobs

#: One byte more than a broker keeps, which is enough for it to report that a result is too large.
_RESULT_BYTES_MAX = 65_537


class Decision(NamedTuple):
    #: An mq.v1.AckAction without its prefix.
    action: str
    delay_ms: int | None = None
    reason: str = ""
    postpone_ms: int = 0
    #: Only with ACCEPT, and for one token.
    result: bytes | None = None

    @staticmethod
    def after(error: BaseException, delay_ms: int | None = None) -> Decision:
        """The decision on an attempt that has failed with this error."""
        return Decision("RELEASE", delay_ms, reason_text(describe(error)))

    def acks(self, tokens: list[bytes]) -> list[Any]:
        """Messages mq.v1.Ack, each of which fits into a request."""
        fields = {**self._asdict(), "action": f"ACK_ACTION_{self.action}"}
        firsts = range(0, len(tokens), _calls.TOKENS_MAX)
        return [message("Ack")(lock_tokens=tokens[first : first + _calls.TOKENS_MAX], **fields) for first in firsts]


ACCEPT = Decision("ACCEPT")
#: For work that was begun and abandoned.
ABANDON = Decision("RELEASE", delay_ms=0)
#: Gives a job back without counting an attempt.
RETURN = Decision("RETURN")


class Signal(Enum):
    """Why a handler should stop working on its job."""

    #: The lock has ended, and another worker may have the job.
    LOST = "lost"
    #: The hold time has passed.
    TIMED_OUT = "timed-out"
    #: A producer or an operator has cancelled the job.
    CANCELLED = "cancelled"
    #: The worker is closing, or the timeout of its `stop` has passed.
    STOPPING = "stopping"


class FencingToken(NamedTuple):
    """Compares as greater in each later delivery of a job. A database that refuses smaller ones excludes stale workers."""

    epoch: int
    number: int


class Job:
    """A record that is locked for this worker. Any thread may settle it, once."""

    #: None until the handler should stop. The first cause stays.
    signal: Signal | None = None

    _decision: Decision | None = None
    _is_decided_by_default = False
    _handling: Handling | None = None
    #: What the handler has returned to `run`.
    _returned: object = None
    #: Called under the worker's lock when the job is signalled.
    _listeners: tuple[Callable[[], object], ...] = ()

    def __init__(self, locked: Any, delivery: Any, jobs: Jobs) -> None:
        self.topic: str = locked.topic_partition.topic
        self.partition: int = locked.topic_partition.partition
        self.record: Record = delivery.record
        #: 1, plus the number of attempts that have failed.
        self.attempt: int = delivery.attempt
        self._delivery = delivery
        self._token: bytes = delivery.lock_token
        self._jobs = jobs
        self._received_at = time.monotonic()
        hold = locked.lock_ms / 1000
        #: The job is returned if it has not begun by then, because its lock would otherwise expire and cost an attempt.
        self._begin_by: float = self._received_at + hold / 2
        #: The end of the hold time; infinity once that was logged.
        self._expires_at: float = self._received_at + hold

    @property
    def fencing_token(self) -> FencingToken:
        return FencingToken(self._delivery.fence_epoch, self._delivery.fence_number)

    @property
    def id(self) -> str | None:
        """The ID with which the job was enqueued, if it has one."""
        for header in reversed(self.record.headers):
            if header.key == "mq-job-id":
                return header.value.decode(errors="replace")
        return None

    def progress(self, text: str) -> None:
        """Shows up to 1,024 bytes of text in the job's status. Returns at once, and never fails: a report may be lost."""
        self._jobs.progress.report(self, text)

    def accept(self, result: bytes | str | None = None) -> None:
        """The job is done. If it has an ID, its producer can get the `result`, of up to 64 KiB."""
        self._jobs.decide(self, ACCEPT if result is None else self._success(result))

    def retry(self, delay: float | None = None, reason: str = "") -> None:
        """The attempt has failed. The job comes again after `delay` seconds, or as the queue is configured."""
        delay_ms = None if delay is None else milliseconds("delay", delay)
        self._jobs.decide(self, Decision("RELEASE", delay_ms, reason_text(reason)))

    def postpone(self, delay: float) -> None:
        """The job comes again after `delay` seconds, and no attempt is counted."""
        self._jobs.decide(self, Decision("POSTPONE", postpone_ms=long_milliseconds("delay", delay)))

    def reject(self, reason: str = "") -> None:
        """No attempt can succeed. The job becomes a dead letter."""
        self._jobs.decide(self, Decision("REJECT", reason=reason_text(reason)))

    def extend(self, hold: float) -> None:
        """Keeps the job for `hold` seconds from now. Returns when the broker has confirmed that, or raises LOCK_LOST."""
        self._jobs.run(self._jobs.extend(self, hold))

    async def extend_async(self, hold: float) -> None:
        await self._jobs.run_async(self._jobs.extend(self, hold))

    def wait_for_signal(self, timeout: float | None = None) -> Signal | None:
        """Waits up to `timeout` seconds, and returns `signal`. A handler that then gives up must raise, or its job is accepted."""
        signalled = threading.Event()
        with self._listening(signalled.set):
            signalled.wait(timeout)
        return self.signal

    async def wait_for_signal_async(self, timeout: float | None = None) -> Signal | None:
        signalled = asyncio.Event()
        with self._listening(in_running_loop(signalled.set)), suppress(asyncio.TimeoutError):
            await asyncio.wait_for(signalled.wait(), timeout)
        return self.signal

    def __repr__(self) -> str:
        return f"<job at offset {self.record.offset} of {self.topic}/{self.partition}>"

    @property
    def _owner(self) -> Owner | None:
        """None if the job's handler has sent nothing."""
        return None if self._handling is None else self._handling.owner

    def _success(self, result: object) -> Decision:
        """A result that cannot be encoded is dropped, because a failed attempt would repeat work that is done."""
        if self.id is None:
            return ACCEPT
        try:
            encoded = as_bytes("the result", result)
        except (TypeError, ValueError) as error:
            self._jobs.warn_of_dropped_result(self, type(result), error)
            return ACCEPT
        return ACCEPT if encoded is None else Decision("ACCEPT", result=encoded[:_RESULT_BYTES_MAX])

    @contextmanager
    def _listening(self, listener: Callable[[], object]) -> Iterator[None]:
        with self._jobs.lock:
            self._listeners += (listener,)
            if self.signal is not None:
                listener()
        try:
            yield
        finally:
            with self._jobs.lock:
                self._listeners = tuple(it for it in self._listeners if it is not listener)

    def _tell(self, signal: Signal) -> None:
        """The caller holds the worker's lock."""
        if self.signal is None:
            self.signal = signal
            self._jobs.on_signal(self)
            for listener in self._listeners:
                listener()
