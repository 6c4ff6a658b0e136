"""The base of group members and queue workers: a stream that reconnects, hands out its items, and closes in order."""

from __future__ import annotations

import logging
import math
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from queue import Empty, SimpleQueue
from typing import Any

import grpc  # type: ignore[import-untyped,unused-ignore]

from ._background import Background, Steps
from ._backoff import jittered
from ._brokers import Brokers
from ._errors import Error, log
from ._senders import Handling, Owner

#: The pause before a stream is opened again, which doubles up to the maximum, and before a request is repeated, in seconds.
RETRY_PAUSE = 0.05
_RECONNECT_PAUSE_MAX = 1.0
#: The most that the pauses add up to until each broker was tried, in seconds. A worker's session waits for only 10 s.
_RECONNECT_ROUND_MAX = 3.0
_NO_HOOK = nullcontext()


class Session[Item](Background):
    """One thread reads the stream, and another handles its events and the timers. The first read starts both."""

    METHOD: str

    def __init__(self, owner: Brokers, is_automatic: bool) -> None:
        super().__init__(owner)
        #: Whether asking for more items says that the previous ones are finished.
        self.is_automatic = is_automatic
        self._brokers = owner.for_background()
        self._failure: BaseException | None = None
        self._is_started = False
        self._is_stopped = False
        self._is_reading = False
        #: Whether nothing more can be sent, on this stream or a later one.
        self._has_ended = False
        #: The broker's flow control bounds this queue. None only wakes the thread.
        self._events: SimpleQueue[Callable[[], None] | None] = SimpleQueue()
        #: The requests of the stream; None: there is no stream.
        self._requests: SimpleQueue[Any] | None = None
        #: The call of the stream; None: it has not begun.
        self._call: Any = None
        #: Whether the broker has answered on the stream, and the stream is not half-closed.
        self._is_open = False
        self._is_half_closed = False
        self._connect_at = 0.0
        self._reconnect_pause = RETRY_PAUSE
        self._alarm = math.inf
        #: What to do once the lock is released.
        self._deferred: deque[Callable[[], object]] = deque()

    def finish(self) -> None:
        """Notes that the program has finished everything that it was handed."""
        raise NotImplementedError

    def take_one(self) -> Item | None:
        raise NotImplementedError

    def begin(self, handling: Handling, items: Sequence[Any]) -> None:
        """Notes that a handler has got these items."""
        raise NotImplementedError

    def owner_of_sends(self, handling: Handling) -> Owner | None:
        """Who answers for a send that is made in this handler's context. None: the handler has ended."""
        raise NotImplementedError

    def _first_request(self) -> Any:
        """None: no stream should be opened yet."""
        raise NotImplementedError

    def _handle(self, response: Any) -> None:
        raise NotImplementedError

    def _send_due(self) -> None:
        """Sends what the state calls for. Called after each event while the stream is open."""
        raise NotImplementedError

    def _check_timers(self) -> None:
        """Called after each event, whether there is a stream or not."""

    def _disconnected(self, error: Error | None) -> None:
        """Forgets the state of a stream. Raises an error that another stream would not overcome."""
        raise NotImplementedError

    def _unconfirmed(self) -> str:
        """Describes what the broker has yet to store before the session may end; empty if there is nothing."""
        raise NotImplementedError

    @property
    def is_stopped(self) -> bool:
        return self._is_stopped or self.is_closing or self.owner.is_closed

    @property
    def has_stopped_cleanly(self) -> bool:
        """A failure does not count, so that a loop on this condition reads once more and gets the error."""
        return self._is_stopped or (self.is_stopped and self._failure is None)

    def stop(self) -> None:
        self._is_stopped = True
        self.wake()

    def wake(self) -> None:
        self._events.put(None)

    def hooked(self, item: object) -> AbstractContextManager[object]:
        """The context in which a handler processes an item."""
        hook = self.owner.handler_hook
        return _NO_HOOK if hook is None else hook(item)

    def fail(self, failure: BaseException) -> None:
        if self._failure is None:
            self._failure = failure
        self.begin_close()

    def raise_failure(self) -> None:
        if self._failure is not None:
            raise self._failure

    def next_now(self) -> Item | None:
        """The fast path of iteration: the next item, if that needs no waiting."""
        with self.lock:
            if self._is_reading or self.is_stopped:
                return None
            if self.is_automatic:
                self.finish()
            return self.take_one()

    def read[T](self, take: Callable[[], T | None], deadline: float = math.inf, pauses: bool = False) -> Steps[T | None]:
        """Waits until `take` returns something. None: the session has stopped, or the deadline has passed.

        A task `pauses` first, or a backlog would keep the event loop from running anything else.
        """
        if self._is_reading:
            raise RuntimeError("another thread or task is reading, and each would acknowledge the work of the other")
        try:
            self._is_reading = self.is_automatic
            if self.is_automatic:
                self.finish()
            if pauses:
                yield 0.0

            while not self.is_stopped:
                if not self._is_started:
                    self._is_started = True
                    self._start()
                is_late = time.monotonic() >= deadline
                taken = take()
                if taken is not None or is_late:
                    return taken
                yield deadline
            self.raise_failure()
            return None
        finally:
            self._is_reading = False

    def _until_confirmed(self, is_confirmed: Callable[[], bool]) -> Steps[None]:
        deadline = time.monotonic() + self._brokers.timeout
        self.wake()
        while not is_confirmed():
            if self._has_ended:
                self.raise_failure()
                raise ValueError("cannot commit after close()")
            if time.monotonic() >= deadline:
                problem = f"{self._unconfirmed()} are unconfirmed after {self._brokers.timeout} s; the client keeps trying"
                raise Error("DEADLINE_EXCEEDED", problem, may_pass=True, outcome_unknown=True)
            yield deadline

    def _start(self) -> None:
        self._spawn(self._serve)

    def _serve(self) -> None:
        event = None
        while self._turn(event):
            self._run_deferred()
            try:
                event = self._events.get(timeout=None if self._alarm == math.inf else max(self._alarm - time.monotonic(), 0))
            except Empty:
                event = None

        with self.lock:
            self._has_ended = True
            self._half_close()
            if unconfirmed := self._unconfirmed():
                self._log(f"closing although {unconfirmed} are unconfirmed; their records may be delivered again")
            self.notify()
        self._run_deferred()
        self._brokers.disconnect()

    def _log(self, text: str, level: int = logging.WARNING) -> None:
        """Logs after the lock is released. A signal handler that wants the lock may have interrupted a log handler."""
        self._deferred.append(partial(log.log, level, text))

    def _run_deferred(self) -> None:
        while self._deferred:
            self._deferred.popleft()()

    def _turn(self, event: Callable[[], None] | None) -> bool:
        """Returns whether the session continues."""
        with self.lock:
            self._alarm = math.inf
            self.notify()
            try:
                if event is not None:
                    event()
                return self._advance()
            except Exception as error:  # noqa: BLE001 - the program gets the error from its next read
                is_first = self._failure is None
                self.fail(error)
                return is_first

    def _advance(self) -> bool:
        self._check_timers()
        if self._is_due(self._close_deadline):
            return False
        if self._is_open:
            self._send_due()
        elif self._requests is None:
            if self._has_ended or (self.is_closing and not self._unconfirmed()):
                return False
            if self._is_due(self._connect_at) and (first := self._first_request()) is not None:
                requests: SimpleQueue[Any] = SimpleQueue()
                self._spawn(partial(self._receive, requests))
                self._requests = requests
                self._send(first)
        return True

    def _is_due(self, at: float) -> bool:
        """Whether a time has come. If not, the next turn is at that time at the latest."""
        if time.monotonic() >= at:
            return True
        self._alarm = min(self._alarm, at)
        return False

    def _are_sends_settled(self, owner: Owner, sent_by: float) -> bool:
        """Whether the records that a handler has sent until this time have their results. If not, `owner` is woken later.

        A program may send its results without waiting. If their input were committed first, a crash would lose both.
        """
        awaited = owner.awaited(sent_by)
        for outbox in awaited:
            self._deferred.append(partial(outbox.hurry, sent_by))
        return not awaited

    def _send(self, request: Any) -> None:
        assert self._requests is not None and not self._is_half_closed
        self._requests.put(request)

    def _half_close(self) -> None:
        """The broker then ends the stream, after it has carried out all requests."""
        self._is_open = False
        if self._requests is not None:
            self._is_half_closed = True
            self._requests.put(None)

    def _headers(self) -> list[tuple[str, str]]:
        return []

    def _failed(self, broker: str, status: Any) -> Error:
        """Called without the lock."""
        return self._brokers.failed(broker, status)

    def _receive(self, requests: SimpleQueue[Any]) -> None:
        broker = self._brokers.current
        error = None
        try:
            method = self._brokers.method(broker, self.METHOD, is_stream=True)
            call = method(iter(requests.get, None), metadata=[*self._brokers.metadata(), *self._headers()])
            self._events.put(partial(self._began, call))
            for response in call:
                self._events.put(partial(self._received, response))
        except grpc.RpcError as status:
            error = self._failed(broker, status)
        except Error as refused:  # the token function has failed
            error = refused
        except Exception as failure:  # noqa: BLE001 - the program gets the error from its next read
            self._events.put(partial(self.fail, failure))
        self._events.put(partial(self._ended, broker, error))

    def _began(self, call: Any) -> None:
        self._call = call

    def _received(self, response: Any) -> None:
        if not self._is_half_closed:
            self._handle(response)
            self._is_open = True
            self._reconnect_pause = RETRY_PAUSE

    def _ended(self, broker: str, error: Error | None) -> None:
        self._half_close()
        self._requests = None
        self._call = None
        self._is_half_closed = False
        self._connect_at = time.monotonic() + jittered(self._reconnect_pause)
        pause_max = min(_RECONNECT_PAUSE_MAX, _RECONNECT_ROUND_MAX / len(self._brokers.addresses))
        self._reconnect_pause = min(self._reconnect_pause * 2, pause_max)

        self._disconnected(error)
        if error is not None:
            self._log(f"reconnecting: {error.message}")
            self._brokers.leave(broker)
