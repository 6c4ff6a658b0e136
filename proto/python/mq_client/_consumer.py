"""The consumers that programs get from `consume` and `consume_batches`."""

from __future__ import annotations

import asyncio
import inspect
import itertools
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from ._errors import Error, describe
from ._member import Member
from ._messages import Batch, Record
from ._readers import AsyncReader, Reader, Stoppable, refuse_unstarted
from ._record_errors import DeadLetter, ErrorAction, Retry, Skip, Stop, add_place, dead_letters, handler_error
from ._senders import binds_caller, current_handling


class _Member[Item](Stoppable[Item]):
    """The base of the blocking and the asyncio consumer."""

    _session: Member[Item]

    @property
    def commit_requested(self) -> bool:
        """Whether a partition was revoked, and another member waits for this one to commit its records."""
        return self._session.commit_requested()

    def _leave_loop(self, error: BaseException | None) -> None:
        handling = current_handling(self._session)
        if error is not None and handling is not None and len(handling.items) == 1 and self._session.is_in_progress(handling):
            add_place(error, handling.items[0])

    def _prepare_run(self) -> None:
        if not self._session.is_automatic:
            raise ValueError("run() commits each record when its handler returns; remove auto_commit=False")
        self._has_hook = False  # `run` enters the hook for each attempt, instead of for each read

    def _checked(self, action: object, item: Any, error: Exception) -> ErrorAction:
        """Raises the error that ends the consumer, unless the error handler has chosen to continue."""
        if isinstance(action, Stop):
            raise handler_error(item, describe(error)) from error
        if not isinstance(action, (Retry, Skip, DeadLetter)):
            raise TypeError(f"on_error returned {action!r}; expected Retry(delay), Skip(), DeadLetter(topic) or Stop()") from error
        return action


class Consumer[Item](_Member[Item], Reader[Item]):
    """A member of a consumer group, which joins at its first read."""

    def __init__(self, session: Member[Item], produce: Callable[[str, list[Record]], object]) -> None:
        super().__init__(session)
        self._produce = produce

    def poll(self, max_records: int = 500, timeout: float | None = 1.0, *, min_records: int = 1) -> list[Record]:
        """Up to `max_records` records of any partitions. Waits up to `timeout` seconds for `min_records` of them.

        Returns early if the buffer is full or `commit_requested` is set, and returns nothing after `stop`.
        """
        return self._poll(self._session.poll(max_records, timeout, min_records, pauses=False))

    def commit(self, record: Record | None = None) -> None:
        """Commits all records that were handed out, or those of one partition up to and including `record`.

        Returns when that is durable. Raises FENCED_EPOCH if a partition was lost; the consumer remains usable.
        """
        self._session.run(self._session.commit(record))

    def run(
        self, handler: Callable[[Item], object], *, on_error: Callable[[Item, Exception, int], ErrorAction] | None = None
    ) -> None:
        """Calls `handler` for each record until `stop`, and closes the consumer at the end.

        If the handler raises, `on_error` gets the record, the error and the number of failures of this record, and returns
        what to do. Without it, the consumer ends with a `HandlerError`.
        """
        self._prepare_run()
        try:
            for item in self:
                self._handle(item, handler, on_error)
        finally:
            self.close()

    def _handle(self, item: Any, handler: Callable[[Item], object], on_error: Any) -> None:
        for failure_count in itertools.count(1):
            result = None
            try:
                with self._session.hooked(item):
                    result = handler(item)
            except Exception as raised:  # noqa: BLE001 - the error handler decides
                error = raised
            else:
                refuse_unstarted(result)
                return

            action = self._checked(Stop() if on_error is None else on_error(item, error, failure_count), item, error)
            if isinstance(action, DeadLetter):
                try:
                    self._produce(action.topic, dead_letters(item, self._session.group, error))
                except Error as refusal:
                    raise _not_stored(item, error, refusal) from refusal
            if not isinstance(action, Retry) or not self._session.run(self._session.pause_before_retry(action.delay)):
                return


class AsyncConsumer[Item](_Member[Item], AsyncReader[Item]):
    """The same as `Consumer`, for asyncio."""

    def __init__(
        self,
        session: Member[Item],
        produce: Callable[[str, list[Record]], Awaitable[object]],
        fix_position: Callable[[], None] | None = None,
    ) -> None:
        super().__init__(session)
        self._produce = produce
        self._fix_position = fix_position

    async def __aenter__(self) -> AsyncConsumer[Item]:
        if self._fix_position is not None:
            await asyncio.to_thread(self._fix_position)
        return await super().__aenter__()

    @binds_caller
    def poll(
        self, max_records: int = 500, timeout: float | None = 1.0, *, min_records: int = 1
    ) -> Coroutine[Any, Any, list[Record]]:
        return self._poll(self._begin_read(), self._session.poll(max_records, timeout, min_records, pauses=True))

    async def commit(self, record: Record | None = None) -> None:
        await self._session.run_async(self._session.commit(record))

    async def run(
        self,
        handler: Callable[[Item], Awaitable[object]],
        *,
        on_error: Callable[[Item, Exception, int], ErrorAction | Awaitable[ErrorAction]] | None = None,
    ) -> None:
        """`on_error` may be a coroutine function too."""
        self._prepare_run()
        try:
            async for item in self:
                await self._handle(item, handler, on_error)
        finally:
            await self.close()

    async def _handle(self, item: Any, handler: Callable[[Item], Awaitable[object]], on_error: Any) -> None:
        for failure_count in itertools.count(1):
            is_awaitable = True
            try:
                with self._session.hooked(item):
                    result = handler(item)
                    if is_awaitable := inspect.isawaitable(result):
                        await result
            except Exception as raised:  # noqa: BLE001 - the error handler decides
                error = raised
            else:
                if not is_awaitable:
                    raise TypeError("the handler is not a coroutine function; use `async def`, or Client")
                return

            chosen = Stop() if on_error is None else on_error(item, error, failure_count)
            action = self._checked(await chosen if inspect.isawaitable(chosen) else chosen, item, error)
            if isinstance(action, DeadLetter):
                try:
                    await self._produce(action.topic, dead_letters(item, self._session.group, error))
                except Error as refusal:
                    raise _not_stored(item, error, refusal) from refusal
            if not isinstance(action, Retry) or not await self._session.run_async(self._session.pause_before_retry(action.delay)):
                return


def _not_stored(item: Record | Batch, error: Exception, refusal: Error) -> Error:
    return handler_error(item, f"{describe(error)}; its dead letter was not stored: {refusal}")
