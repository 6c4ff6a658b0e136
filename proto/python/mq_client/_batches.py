"""A group member that hands out batches, and their size."""

from __future__ import annotations

import math
import time
from collections.abc import Iterable

from ._arguments import positive
from ._brokers import Brokers
from ._member import Member
from ._messages import Batch

_COUNT_MAX = 10_000
#: The bounds of the time that a batch should take, in seconds. A rebalance waits for the batch in progress.
_BUDGET_MIN = 1.0
_BUDGET_MAX = 20.0


class BatchSize:
    """Unless the program has chosen a size, begins at one record and doubles while a batch stays within its time budget.

    The budget grows with the time of the fastest batch. A fixed one would leave a program whose cost is per batch, such as
    a database commit, with one record at a time.
    """

    def __init__(self, max_records: int | None) -> None:
        self._chosen = None if max_records is None else positive("max_records", max_records)
        self.count = self._chosen or 1
        self._fastest = math.inf

    def adapt(self, count: int, seconds: float) -> None:
        """Notes how long a batch of `count` records took."""
        self._fastest = seconds if count == 1 else min(self._fastest, seconds)
        budget = min(max(2.5 * self._fastest, _BUDGET_MIN), _BUDGET_MAX)
        affordable = int(count * budget / max(seconds, 1e-6))
        self.count = self._chosen or max(min(affordable, max(2 * count, self.count), _COUNT_MAX), 1)


class BatchMember(Member[Batch]):
    def __init__(
        self,
        owner: Brokers,
        group: str,
        topics: str | Iterable[str],
        from_end: bool,
        auto_commit: bool,
        rebalance_timeout: float | None,
        max_records: int | None,
    ) -> None:
        super().__init__(owner, group, topics, from_end, auto_commit, rebalance_timeout)
        self._size = BatchSize(max_records)
        #: The size of the batch that is being timed; 0: there is none.
        self._timed_count = 0
        self._taken_at = 0.0

    def take_one(self) -> Batch | None:
        self._end_timing()
        self._want(self._size.count)
        if not self._fetched.ready:
            return None

        partition = self._fetched.ready[0]
        records = self._take(self._size.count)
        self._timed_count = len(records)
        self._taken_at = time.monotonic()
        return Batch(partition.named.topic, partition.named.partition, records, partition.handed)

    def _end_timing(self) -> None:
        if self._timed_count:
            self._size.adapt(self._timed_count, time.monotonic() - self._taken_at)
            self._timed_count = 0
