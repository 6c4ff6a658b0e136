"""Iteration and closing, for consumers and workers.

Background threads refer to the session, never to its reader. So a reader is finalized when the program drops it, which is
the only sign of a `break` out of `for item in client.consume(...)`.
"""

from __future__ import annotations

import inspect
import time
from collections.abc import AsyncGenerator, Coroutine, Generator
from typing import Any, Self

from ._background import Steps
from ._senders import Handling, begin_handling, current_handling
from ._session import Session

#: How long a task may iterate over buffered items before other tasks get a turn, in seconds.
_TURN_MAX = 0.005


class Stoppable[Item]:
    def __init__(self, session: Session[Item]) -> None:
        self._session = session
        self._has_hook = session.owner.handler_hook is not None
        #: Whether the end of the loop closes the reader. If not, the program may still have something to acknowledge.
        self._closes_itself = session.is_automatic

    def stop(self) -> None:
        """Hands out nothing more, and ends a read that waits. Safe in a signal handler, and from any thread.

        Work in progress can still be committed or acknowledged.
        """
        self._session.stop()

    @property
    def stopped(self) -> bool:
        """Whether `stop` or `close` was called."""
        return self._session.has_stopped_cleanly

    def _begin_read(self) -> Handling:
        """Ends the loop's previous handler, and begins the next one in the caller's context."""
        if self._has_hook:
            self._exit_hook(None)
        return begin_handling(self._session)

    def _enter_hook(self, handling: Handling, item: Item) -> None:
        hook = self._session.hooked(item)
        try:
            hook.__enter__()
        except BaseException:
            self._session.begin_close()  # the next read would finish an item that the program has never seen
            raise
        handling.hook = hook

    def _exit_hook(self, error: BaseException | None) -> None:
        handling = current_handling(self._session)
        if handling is not None and (hook := handling.hook) is not None:
            handling.hook = None
            if error is None:
                hook.__exit__(None, None, None)
            else:
                hook.__exit__(type(error), error, error.__traceback__)

    def _leave_loop(self, error: BaseException | None) -> None:
        """Notes the exception with which the program leaves the `with` block."""


class Reader[Item](Stoppable[Item], Generator[Item]):
    def __next__(self) -> Item:
        session = self._session
        try:
            if self._has_hook:
                self._exit_hook(None)
            item = session.next_now() or session.run(session.read(session.take_one))
            if item is None:
                raise StopIteration

            handling = begin_handling(session)
            session.begin(handling, (item,))
            if self._has_hook:
                self._enter_hook(handling, item)
        except BaseException:
            if self._closes_itself:
                self.close()
            raise
        return item

    def _poll[T](self, steps: Steps[list[T]]) -> list[T]:
        handling = self._begin_read()
        items = self._session.run(steps)
        self._session.begin(handling, tuple(items))
        return items

    def close(self) -> None:
        """Waits until the commits and acknowledgements that were made are stored. Unfinished work is delivered again."""
        self._close(None)

    def _close(self, error: BaseException | None) -> None:
        try:
            self._leave_loop(error)
            self._exit_hook(error)
        finally:
            self._session.close()

    def send(self, value: None) -> Item:
        return next(self)

    def throw(self, *exception: Any) -> Item:
        self.close()
        return super().throw(*exception)  # type: ignore[safe-super,unused-ignore]

    def __enter__(self) -> Self:
        self._closes_itself = False
        return self

    def __exit__(self, _: object, error: BaseException | None, __: object) -> None:
        self._close(error)

    def __del__(self) -> None:
        self.close()


class AsyncReader[Item](Stoppable[Item], AsyncGenerator[Item]):
    _turn_ends_at = 0.0

    def __anext__(self) -> Coroutine[Any, Any, Item]:
        # Under `wait_for`, the coroutine may run in another task than the body of the loop.
        if self._has_hook:
            self._exit_hook(None)
        return self._next(begin_handling(self._session))

    async def _next(self, handling: Handling) -> Item:
        session = self._session
        try:
            is_turn_over = time.monotonic() >= self._turn_ends_at
            item = None if is_turn_over else session.next_now()
            if item is None:
                item = await session.run_async(session.read(session.take_one, pauses=is_turn_over))
            if is_turn_over:
                self._turn_ends_at = time.monotonic() + _TURN_MAX
            if item is None:
                raise StopAsyncIteration

            session.begin(handling, (item,))
            if self._has_hook:
                self._enter_hook(handling, item)
        except GeneratorExit:  # the coroutine is being finalized, and may await nothing
            raise
        except BaseException:
            if self._closes_itself:
                await self.close()
            raise
        return item

    async def _poll[T](self, handling: Handling, steps: Steps[list[T]]) -> list[T]:
        items = await self._session.run_async(steps)
        self._session.begin(handling, tuple(items))
        return items

    async def close(self) -> None:
        """Waits until the commits and acknowledgements that were made are stored. Unfinished work is delivered again."""
        await self._close(None)

    async def _close(self, error: BaseException | None) -> None:
        try:
            self._leave_loop(error)
            self._exit_hook(error)
        finally:
            await self._session.close_async()

    async def aclose(self) -> None:
        await self.close()

    async def asend(self, value: None) -> Item:
        return await self.__anext__()

    async def athrow(self, *exception: Any) -> Item:
        await self.close()
        return await super().athrow(*exception)  # type: ignore[safe-super,unused-ignore]

    async def __aenter__(self) -> Self:
        self._closes_itself = False
        return self

    async def __aexit__(self, _: object, error: BaseException | None, __: object) -> None:
        await self._close(error)

    def __del__(self) -> None:
        self._session.begin_close()  # waiting would block the event loop
        self._exit_hook(None)


def refuse_unstarted(result: object) -> None:
    """Raises if a blocking handler has returned its work instead of doing it."""
    if result is not None and (inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result)):
        raise TypeError(f"the handler returned {result!r} instead of running; for coroutines, use AsyncClient")
