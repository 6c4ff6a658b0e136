"""Iteration and closing, for consumers and workers.

Background threads refer to the session, never to its reader. So a reader is finalized when the program drops it, which is
the only sign of a `break` out of `for item in client.consume(...)`.
"""

from __future__ import annotations

import time
from collections.abc import AsyncGenerator, Generator
from typing import Any, Generic, TypeVar

from ._session import Item, Session

Self = TypeVar("Self", bound="_Stoppable[Any]")

#: How long a task may iterate over buffered items before other tasks get a turn, in seconds.
_TURN_MAX = 0.005


class _Stoppable(Generic[Item]):
    def __init__(self, session: Session[Item]) -> None:
        self._session = session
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


class Reader(_Stoppable[Item], Generator[Item, None, None]):
    def __next__(self) -> Item:
        session = self._session
        try:
            item = session.next_now() or session.run(session.read(session.take_one))
            if item is None:
                raise StopIteration
        except BaseException:
            if self._closes_itself:
                self.close()
            raise
        return item

    def close(self) -> None:
        """Waits until the commits and acknowledgements that were made are stored. Unfinished work is delivered again."""
        self._session.close()

    def send(self, value: None) -> Item:
        return next(self)

    def throw(self, *exception: Any) -> Item:
        self.close()
        return super().throw(*exception)  # type: ignore[safe-super,unused-ignore]

    def __enter__(self: Self) -> Self:  # noqa: PYI019 - Python 3.9 has no Self
        self._closes_itself = False
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __del__(self) -> None:
        self.close()


class AsyncReader(_Stoppable[Item], AsyncGenerator[Item, None]):
    _turn_ends_at = 0.0

    async def __anext__(self) -> Item:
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
        except GeneratorExit:  # the coroutine is being finalized, and may await nothing
            raise
        except BaseException:
            if self._closes_itself:
                await self.close()
            raise
        return item

    async def close(self) -> None:
        """Waits until the commits and acknowledgements that were made are stored. Unfinished work is delivered again."""
        await self._session.close_async()

    async def aclose(self) -> None:
        await self.close()

    async def asend(self, value: None) -> Item:
        return await self.__anext__()

    async def athrow(self, *exception: Any) -> Item:
        await self.close()
        return await super().athrow(*exception)  # type: ignore[safe-super,unused-ignore]

    async def __aenter__(self: Self) -> Self:  # noqa: PYI019 - Python 3.9 has no Self
        self._closes_itself = False
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def __del__(self) -> None:
        self._session.begin_close()  # waiting would block the event loop
