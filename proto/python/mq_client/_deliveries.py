"""The futures of a background producer. Each notes whether the program has received its error."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, NamedTuple

from ._errors import log
from ._failures import FailedSend
from ._senders import Caller, Owner


class Sent(NamedTuple):
    """Where a record is stored."""

    topic: str
    partition: int
    offset: int


#: Where the first of some consecutive records is stored, or why they have failed.
Outcome = Sent | Exception
Sender = tuple[Owner, ...] | Caller
#: Resolves futures, and calls a function once their callbacks and waiters have had the chance to receive an error.
Resolve = Callable[[list[Any], Outcome, Callable[[], None]], None]


class Delivery(Future[Sent]):
    """A future that is initialised when it is first used.

    Most are never used, and a future's own lock and lists would cost more than everything else in sending a record.
    """

    __slots__ = ("_guard", "_index", "_is_used", "_outcome", "_sender")

    _failed: FailedSend | None = None
    #: The number of threads that wait for the outcome. They have handled an error, although they wake up only later.
    _waiting_count = 0

    def __init__(self, guard: Any, sender: Sender) -> None:
        self._guard = guard
        self._sender = sender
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

    def result(self, timeout: float | None = None) -> Sent:
        self.exception(timeout)
        return super().result()

    def exception(self, timeout: float | None = None) -> BaseException | None:
        try:
            with self._guard:
                self._waiting_count += 1
            error = super().exception(timeout)
            _note_handled(self)
            return error
        finally:
            with self._guard:
                self._waiting_count -= 1

    def add_done_callback(self, fn: Callable[[Future[Sent]], object]) -> None:
        super().add_done_callback(_Callback(fn))


class AsyncDelivery(asyncio.Future[Sent]):
    __slots__ = ("_sender",)

    _sender: Sender
    _failed: FailedSend | None = None

    def __await__(self) -> Any:
        _note_handled(self)  # a task that has to wait calls `result` when it wakes up
        return super().__await__()

    def add_done_callback(self, fn: Callable[[Any], object], /, **options: Any) -> None:
        super().add_done_callback(_Callback(fn), **options)

    def result(self) -> Sent:
        _note_handled(self)
        return super().result()

    def exception(self) -> BaseException | None:
        _note_handled(self)
        return super().exception()


def _note_handled(future: Delivery | AsyncDelivery) -> None:
    if future._failed is not None and future.done() and not future.cancelled():
        future._failed.is_handled = True


class _Callback:
    """A callback that raises, as `lambda future: print(future.result())` does, was written only for success."""

    def __init__(self, function: Callable[[Any], object]) -> None:
        self._function = function

    def __call__(self, future: Any) -> None:
        failed = future._failed
        was_handled = failed is None or failed.is_handled
        try:
            self._function(future)
        except BaseException:
            if not was_handled:
                failed.is_handled = False
            raise

    def __eq__(self, other: object) -> bool:
        """`remove_done_callback` looks for the function."""
        return self._function == other


def resolve(deliveries: list[Delivery], outcome: Outcome, then: Callable[[], None]) -> None:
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
        if delivery._waiting_count:
            _note_handled(delivery)
    then()


def resolve_in_loop(futures: list[AsyncDelivery], outcome: Outcome, then: Callable[[], None]) -> None:
    loop = futures[-1].get_loop()
    waits_for_callbacks = isinstance(outcome, Exception) and loop.is_running()

    def set_all() -> None:
        if isinstance(outcome, Exception):
            for future in futures:
                if not future.done():
                    future.set_exception(outcome)
                    asyncio.Future.exception(future)  # the failure is logged once, and asyncio would log it for each record
            if waits_for_callbacks:
                loop.call_soon(then)
            return

        topic, partition, first_offset = outcome
        make = tuple.__new__  # several times as fast as the constructor of a NamedTuple
        for offset, future in enumerate(futures, first_offset):
            if not future.done():
                future.set_result(make(Sent, (topic, partition, offset)))

    try:
        loop.call_soon_threadsafe(set_all)
    except RuntimeError:  # the loop is closed
        waits_for_callbacks = False
    if not waits_for_callbacks:
        then()


def _set(future: Future[Sent], outcome: Outcome, index: int) -> None:
    if isinstance(outcome, Sent):
        future.set_result(Sent(outcome.topic, outcome.partition, outcome.offset + index))
    else:
        future.set_exception(outcome)
