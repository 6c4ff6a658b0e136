"""The futures of a background producer."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Generator
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, NamedTuple, Union

from ._errors import log


class Sent(NamedTuple):
    """Where a record is stored."""

    topic: str
    partition: int
    offset: int


#: Where the first of some consecutive records is stored, or why they have failed.
Outcome = Union[Sent, Exception]


class Delivery(Future[Sent]):
    """A future that is initialised when it is first used.

    Most are never used, and a future's own lock and lists would cost more than everything else in sending a record.
    """

    __slots__ = ("_guard", "_index", "_is_used", "_outcome")

    def __init__(self, guard: Any) -> None:
        self._guard = guard
        self._is_used = False
        self._outcome: Outcome | None = None
        self._index = 0

    def __getattr__(self, name: str) -> Any:
        with object.__getattribute__(self, "_guard"):
            if not self._is_used:
                initialised: Future[Sent] = Future()
                if self._outcome is not None:
                    _set(initialised, self._outcome, self._index)
                vars(self).update(vars(initialised))
                self._is_used = True
        return object.__getattribute__(self, name)

    def cancel(self) -> bool:
        """A record cannot be taken back."""
        return False


class AsyncDelivery(asyncio.Future[Sent]):
    """A future that notes whether the program has asked for its result."""

    _is_used = False

    def __await__(self) -> Generator[Any, None, Sent]:
        self._is_used = True
        return super().__await__()

    def add_done_callback(self, *arguments: Any, **options: Any) -> None:
        self._is_used = True
        super().add_done_callback(*arguments, **options)

    def result(self) -> Sent:
        self._is_used = True
        return super().result()

    def exception(self) -> BaseException | None:
        self._is_used = True
        return super().exception()


class FailedSends:
    """Records that were given up. Unless the program has seen that, an automatic commit must not pass over their input."""

    def __init__(self, error: Exception, sends: list[tuple[float, Any]]) -> None:
        self.error = error
        #: Set when `flush` has raised this error, or an earlier one that stands for it.
        self.is_reported = False
        #: Set when the input of these records is delivered again because of this error.
        self.is_redone = False
        #: The time and the future of each `send`.
        self._sends = sends

    def is_unobserved(self, sent_by: float = math.inf) -> bool:
        return not self.is_reported and any(sent_at <= sent_by and not future._is_used for sent_at, future in self._sends)

    def is_dropped(self) -> bool:
        return not self.is_redone and self.is_unobserved()


class UnobservedFailures:
    """The failed sends that can still prevent a commit or an acknowledgement. Those that the program has seen are dropped."""

    def __init__(self) -> None:
        self._failures: list[FailedSends] = []
        self._pruned_count = 0

    def __len__(self) -> int:
        return len(self._failures)

    def add(self, failed: FailedSends) -> None:
        # Pruning only when the list has doubled takes constant time for each failure.
        if len(self._failures) >= 2 * self._pruned_count:
            self._prune()
        self._failures.append(failed)

    def claim_error(self, sent_by: float) -> Exception | None:
        """The error of a record that was sent until this time, if the program has not seen it.

        The caller must then leave the input unfinished.
        """
        self._prune()
        claimed = [failed for failed in self._failures if failed.is_unobserved(sent_by)]
        for failed in claimed:
            failed.is_redone = True
        return claimed[0].error if claimed else None

    def _prune(self) -> None:
        self._failures = [failed for failed in self._failures if failed.is_unobserved()]
        self._pruned_count = len(self._failures)


def resolve(deliveries: list[Delivery], outcome: Outcome) -> None:
    with deliveries[0]._guard:
        for index, delivery in enumerate(deliveries):
            delivery._outcome = outcome
            delivery._index = index
        used = [delivery for delivery in deliveries if delivery._is_used]

    for delivery in used:
        try:
            _set(delivery, outcome, delivery._index)
        except BaseException:  # noqa: BLE001 - a callback's sys.exit() would end the thread, and leave the others waiting
            log.exception("a future's callback has failed")


def resolve_in_loop(futures: list[asyncio.Future[Sent]], outcome: Outcome) -> None:
    def set_all() -> None:
        if isinstance(outcome, Exception):
            for future in futures:
                if not future.done():
                    future.set_exception(outcome)
                    asyncio.Future.exception(future)  # the failure is logged once, and asyncio would log it for each record
            return

        topic, partition, first_offset = outcome
        make = tuple.__new__  # several times as fast as the constructor of a NamedTuple
        for offset, future in enumerate(futures, first_offset):
            if not future.done():
                future.set_result(make(Sent, (topic, partition, offset)))

    with suppress(RuntimeError):  # the loop is closed
        futures[-1].get_loop().call_soon_threadsafe(set_all)


def _set(future: Future[Sent], outcome: Outcome, index: int) -> None:
    if isinstance(outcome, Sent):
        future.set_result(Sent(outcome.topic, outcome.partition, outcome.offset + index))
    else:
        future.set_exception(outcome)
