"""State that background threads share with the program, and how the program waits for it.

A program can be interrupted anywhere: by a signal, by cancellation or by the end of the interpreter. An interrupted read
leaves a gRPC stream unusable, just when the last acknowledgements must be sent. So only background threads touch streams,
and the program only waits for their state, which it can stop doing at any time.

An operation that waits is written once, as a generator of `Steps`. `run` drives it in a thread, and `run_async` in a task.
"""

from __future__ import annotations

import asyncio
import atexit
import contextvars
import math
import os
import sys
import threading
import time
from collections.abc import Callable, Generator
from contextlib import closing, suppress
from functools import cache, partial
from queue import Empty, SimpleQueue
from typing import Any, cast

from ._brokers import Brokers
from ._exit_status import fail_if_records_were_dropped

#: Each step runs under the lock, and yields the `time.monotonic()` until which to wait for a change. A wait may end early.
type Steps[T] = Generator[float, None, T]

#: How long closing waits for the last commits and acknowledgements to be stored, in seconds.
CLOSE_WAIT = 5.0
#: How long threads may take to end after that, in seconds.
_END_WAIT = 2.0
#: The longest single wait, in seconds. A signal that the kernel gives to another thread does not wake the main one.
WAIT_MAX = 0.5
_THREAD_NAME = "mq-client"

_running: set[Background] = set()


class Background:
    """`lock` guards the state of a subclass, and is never held during I/O or a call into the program."""

    def __init__(self, owner: Brokers, close_wait: float | None = None) -> None:
        self.owner = owner
        #: Reentrant, because signal handlers and finalizers run in the middle of other code.
        self.lock: Any = threading.RLock()
        self.is_closing = False
        self._close_wait = close_wait or CLOSE_WAIT
        self._close_deadline = math.inf
        self._thread_count = 0
        self._is_inherited = False
        self._waiters: set[Callable[[], None]] = set()

    def wake(self) -> None:
        """Makes the background threads look at the state. Must take no lock, since signal handlers call it."""
        raise NotImplementedError

    def notify(self) -> None:
        """Resumes all waiting operations. The caller holds the lock."""
        while self._waiters:
            self._waiters.pop()()

    def run[T](self, steps: Steps[T]) -> T:
        if self.lock._is_owned():
            raise RuntimeError("a signal handler cannot wait for the call that it has interrupted; use stop(), or set a flag")
        changes: SimpleQueue[None] = SimpleQueue()
        waiter = partial(changes.put, None)
        try:
            while True:
                wait = self._step(steps, waiter)
                with suppress(Empty):
                    changes.get(timeout=wait)
        except StopIteration as end:
            return cast(T, end.value)
        finally:
            self._end(steps, waiter)

    async def run_async[T](self, steps: Steps[T]) -> T:
        """Nothing is awaited after the last step, so cancellation cannot lose a result."""
        loop = asyncio.get_running_loop()
        changed = asyncio.Event()
        waiter = in_running_loop(changed.set)
        try:
            while True:
                wait = self._step(steps, waiter)
                if not wait:
                    await asyncio.sleep(0)
                    continue
                timer = loop.call_later(wait, changed.set)
                await changed.wait()
                timer.cancel()
                changed.clear()
        except StopIteration as end:
            return cast(T, end.value)
        finally:
            self._end(steps, waiter)

    def _step[T](self, steps: Steps[T], waiter: Callable[[], None]) -> float:
        self._check_process()
        with self.lock:
            until = next(steps)
            self._waiters.add(waiter)
        return min(max(until - time.monotonic(), 0.0), WAIT_MAX)

    def _end[T](self, steps: Steps[T], waiter: Callable[[], None]) -> None:
        with self.lock, closing(steps):
            self._waiters.discard(waiter)

    def _check_process(self) -> None:
        if self._is_inherited:
            raise RuntimeError("this object was in use before a fork; create clients in the child process")

    def _pause(self, seconds: float) -> Steps[None]:
        until = time.monotonic() + seconds
        while not self.is_closing and time.monotonic() < until:
            yield until

    def _spawn(self, work: Callable[[], None]) -> None:
        """Starts a thread that closing waits for. The caller holds the lock.

        The thread serves all callers, and so gets none of the context variables of the one that happens to start it.
        """

        def run() -> None:
            try:
                work()
            finally:
                with self.lock:
                    self._count_threads(-1)

        _close_at_end_of_child(os.getpid())
        self._count_threads(1)
        try:
            # The interpreter would wait for any other kind of thread before it lets `close_all` end that thread.
            threading.Thread(target=contextvars.Context().run, args=[run], name=_THREAD_NAME, daemon=True).start()
        except RuntimeError:
            self._count_threads(-1)
            raise

    def _count_threads(self, change: int) -> None:
        self._thread_count += change
        if self._thread_count:
            _running.add(self)
        else:
            _running.discard(self)
            self.notify()

    def begin_close(self) -> None:
        """Never blocks. Closing completes in the background, even if nobody waits for it."""
        self._close_deadline = min(self._close_deadline, time.monotonic() + self._close_wait)
        self.is_closing = True
        self.wake()

    def close(self) -> None:
        self.begin_close()
        # In these places, the threads that must do the work cannot run until this call returns.
        if self in _running and not (sys.is_finalizing() or self.lock._is_owned() or is_background_thread()):
            self.run(self._until_closed())

    async def close_async(self) -> None:
        self.begin_close()
        await self.run_async(self._until_closed())

    def _until_closed(self) -> Steps[None]:
        while self._thread_count and time.monotonic() < self._close_deadline + _END_WAIT:
            yield self._close_deadline + _END_WAIT


def in_running_loop(function: Callable[..., object]) -> Callable[..., None]:
    """Returns a function that any thread may call, and that has the present event loop call `function`."""
    loop = asyncio.get_running_loop()

    def schedule(*arguments: object) -> None:
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(function, *arguments)

    return schedule


def is_background_thread() -> bool:
    return threading.current_thread().name == _THREAD_NAME


def begin_closing_all(owner: Brokers | None) -> list[Background]:
    """Closes everything of one client, or of all, side by side. Returns what to wait for."""
    owned = [background for background in _running.copy() if owner in (None, background.owner)]
    for background in owned:
        background.begin_close()
    return owned


def close_all(owner: Brokers | None = None) -> None:
    for background in begin_closing_all(owner):
        background.close()


@cache
def _close_at_end_of_child(_pid: int) -> None:
    """A forked child of `multiprocessing` drops the `atexit` functions of its parent."""
    if "multiprocessing" in sys.modules and sys.modules["multiprocessing"].parent_process() is not None:
        atexit.register(close_all)


def _disown_all() -> None:
    """A forked child has none of the threads, and one of them may have held a lock."""
    while _running:
        background = _running.pop()
        background.lock = threading.RLock()
        background.is_closing = True
        background._is_inherited = True


# These run in reverse order.
atexit.register(fail_if_records_were_dropped)
atexit.register(close_all)
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_disown_all)
