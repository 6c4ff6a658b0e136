"""The futures of a background producer."""

from __future__ import annotations

import asyncio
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
                    future.exception()  # the failure is logged once, and asyncio would log it for each record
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
