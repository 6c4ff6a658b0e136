"""The consumers that programs get from `consume` and `consume_batches`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from ._member import Member
from ._messages import Record
from ._readers import AsyncReader, Reader
from ._session import Item


class Consumer(Reader[Item]):
    """A member of a consumer group, which joins at its first read."""

    _session: Member[Item]

    def poll(self, max_records: int = 500, timeout: float | None = 1.0, *, min_records: int = 1) -> list[Record]:
        """Up to `max_records` records of any partitions. Waits up to `timeout` seconds for `min_records` of them.

        Returns early if the buffer is full or `commit_requested` is set, and returns nothing after `stop`.
        """
        return self._session.run(self._session.poll(max_records, timeout, min_records, pauses=False))

    def commit(self, record: Record | None = None) -> None:
        """Commits all records that were handed out, or those of one partition up to and including `record`.

        Returns when that is durable. Raises FENCED_EPOCH if a partition was lost; the consumer remains usable.
        """
        self._session.run(self._session.commit(record))

    @property
    def commit_requested(self) -> bool:
        """Whether a partition was revoked, and another member waits for this one to commit its records."""
        return self._session.commit_requested()


class AsyncConsumer(AsyncReader[Item]):
    """The same as `Consumer`, for asyncio."""

    _session: Member[Item]

    def __init__(self, session: Member[Item], fix_position: Callable[[], None] | None = None) -> None:
        super().__init__(session)
        self._fix_position = fix_position

    async def __aenter__(self) -> AsyncConsumer[Item]:
        if self._fix_position is not None:
            await asyncio.to_thread(self._fix_position)
        return await super().__aenter__()

    async def poll(self, max_records: int = 500, timeout: float | None = 1.0, *, min_records: int = 1) -> list[Record]:
        return await self._session.run_async(self._session.poll(max_records, timeout, min_records, pauses=True))

    async def commit(self, record: Record | None = None) -> None:
        await self._session.run_async(self._session.commit(record))

    @property
    def commit_requested(self) -> bool:
        return self._session.commit_requested()
