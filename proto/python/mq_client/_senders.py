"""Who has made a send, and so who waits for it and learns of its failure.

A client is shared by unrelated jobs and requests, and the failure of one must neither repeat nor be taken by another. So a send
belongs to the handlers that run in its context, and any other send belongs to its thread or task. Loops can be nested, and
their body is then the handler of each.
"""

from __future__ import annotations

import asyncio
import inspect
import math
from collections import OrderedDict
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, suppress
from contextvars import ContextVar
from threading import get_ident
from typing import TYPE_CHECKING, Any

from ._failures import Failures

if TYPE_CHECKING:
    from ._outbox import Outbox
    from ._session import Session


#: How many levels of tasks a flush covers. Tasks can start each other without end.
_STARTERS_MAX = 8


class Owner:
    """The sends on which the acknowledgement of a job, or the commits of a consumer, depend."""

    def __init__(self, wake: Callable[[], None]) -> None:
        #: Called when sends have been settled. Must take no lock.
        self.wake = wake
        self.failures = Failures()
        #: The time of each unsettled send, by its future. A producer changes its part under its own lock.
        self._pending: dict[Outbox, OrderedDict[object, float]] = {}

    def add(self, outbox: Outbox, future: object, sent_at: float) -> None:
        if outbox not in self._pending:
            self._pending[outbox] = OrderedDict()
        self._pending[outbox][future] = sent_at

    def remove(self, outbox: Outbox, future: object) -> None:
        pending = self._pending.get(outbox)
        if pending is not None:
            pending.pop(future, None)
            if not pending:
                del self._pending[outbox]

    def awaited(self, sent_by: float) -> list[Outbox]:
        """The producers that have yet to settle a record that was sent until this time. Needs no lock."""
        return [outbox for outbox, pending in self._pending.copy().items() if _first_time(pending) <= sent_by]

    def claim_error(self, sent_by: float) -> Exception | None:
        """The unhandled error of a record that was sent until this time. The caller must then leave its input unfinished."""
        return self.failures.report(lambda failed: failed.sent_at <= sent_by)


def _first_time(pending: OrderedDict[object, float]) -> float:
    while True:
        with suppress(RuntimeError, KeyError):  # the producer has changed the dictionary meanwhile
            return next(iter(pending.values()), math.inf)


class Caller:
    """A thread or task that has sent records outside handlers."""

    def __init__(self, runner_id: int, starter: Caller | None) -> None:
        self.runner_id = runner_id
        self.last_sent_at = -math.inf
        self.failures = Failures()
        #: The failures of the tasks that have inherited this caller's context.
        self.helper_failures = Failures()
        #: The `helper_failures` of the callers for which this one may be sending, nearest first.
        self.starter_failures: list[Failures] = []
        if starter is not None:
            self.starter_failures = [starter.helper_failures, *starter.starter_failures][:_STARTERS_MAX]


class Handling:
    """One call of a handler, or the part of a loop from one read to the next."""

    # A loop creates one for each record, and a constructor would be a large part of its cost.
    session: Session[Any]
    #: What the read has returned.
    items: Sequence[Any] = ()
    #: The owner of a worker's sends, from the first one on. A consumer has one owner for all its handlers.
    owner: Owner | None = None
    #: The handler hook that a loop has entered.
    hook: AbstractContextManager[object] | None = None


_handlings: ContextVar[tuple[Handling, ...]] = ContextVar("mq_client.handlings", default=())
_caller: ContextVar[Caller | None] = ContextVar("mq_client.caller", default=None)


def begin_handling(session: Session[Any]) -> Handling:
    """Replaces the session's handler in this context. Tasks that have inherited the earlier one keep that."""
    handling = Handling()
    handling.session = session
    outer = _handlings.get()
    if len(outer) == 1 and outer[0].session is session:
        _handlings.set((handling,))
    else:
        _handlings.set((*(it for it in outer if it.session is not session and not it.session.is_closing), handling))
    return handling


def begin_only_handling(session: Session[Any]) -> Handling:
    """Begins a handler in a copy of a context, whose senders must not answer for the handler's sends."""
    handling = Handling()
    handling.session = session
    _handlings.set((handling,))
    if _caller.get() is not None:
        _caller.set(None)
    return handling


def current_handling(session: Session[Any]) -> Handling | None:
    return next((it for it in _handlings.get() if it.session is session), None)


def current_owners() -> tuple[Owner, ...]:
    owners: tuple[Owner, ...] = ()
    for handling in _handlings.get():
        if (owner := handling.session.owner_of_sends(handling)) is not None:
            owners += (owner,)
    return owners


def current_sender() -> tuple[Owner, ...] | Caller:
    """To whom a send that is made now belongs."""
    if _handlings.get() and (owners := current_owners()):
        return owners

    loop = asyncio._get_running_loop()
    runner_id = get_ident() if loop is None else id(asyncio.current_task(loop))
    caller = _caller.get()
    if caller is None or caller.runner_id != runner_id:
        caller = Caller(runner_id, caller)
        _caller.set(caller)
    return caller


def flushing_caller() -> Caller | None:
    """A task that has sent nothing flushes for the one whose context it has inherited, as in `to_thread(producer.flush)`."""
    return _caller.get()


def binds_caller[Function: Callable[..., Any]](function: Function) -> Function:
    """Marks a function that notes its caller's context and then returns a coroutine, so that mocks treat it as `async def`.

    The body of an `async def` would see the context of another task under `gather`.
    """
    return inspect.markcoroutinefunction(function)
