"""A group member for exactly-once processing: each offset is committed by the atomic call that stores its results.

The handler works on a batch while the results of the one before are stored. If that fails, the next call would skip its
records, so the member drops everything and joins under a new id. The old id's calls are then fenced, should they arrive late.
"""

from __future__ import annotations

import dataclasses
import math
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple

from . import _calls
from ._background import Steps
from ._batches import BatchMember
from ._brokers import Brokers
from ._errors import Error
from ._fetched import Partition
from ._messages import Batch, Records, Stored, message

#: The size of results to aim for, until a broker refuses less than twice as much.
_RESULTS_BYTES_MAX = 4 << 20


class _Results(NamedTuple):
    partition: Partition
    batch: Batch
    call: _calls.Call[Stored]


class Processor(BatchMember):
    #: A plain commit that passed over a gap could overtake an atomic call, or take its offset back.
    HANDS_OUT_GAPS = True

    def __init__(
        self,
        owner: Brokers,
        group: str,
        topics: str | Iterable[str],
        from_end: bool,
        rebalance_timeout: float | None,
        max_records: int | None,
    ) -> None:
        super().__init__(owner, group, topics, from_end, False, rebalance_timeout, max_records)
        self._storing: _Results | None = None
        self._results_bytes_max = _RESULTS_BYTES_MAX

    def take_one(self) -> Batch | None:
        batch = super().take_one()
        if batch is None:
            return None
        (partition,) = self._in_hand
        member = self._subscribe
        commit = message("GroupOffsets")(group=member.group, member_id=member.member_id, member_epoch=self._epoch)
        commit.offsets.add(topic_partition=partition.named, next_offset=batch.next_offset)
        return dataclasses.replace(batch, commit=commit)

    def store(self, batch: Batch, writes: Mapping[str, Records]) -> Steps[None]:
        """Encodes at once, outside the lock, since `writes` may hold generators of the program."""
        return self._submit(batch, _calls.atomic(writes, batch.commit, None))

    def _submit(self, batch: Batch, call: _calls.Call[Stored]) -> Steps[None]:
        results = _Results(self._in_hand.pop(), batch, call)
        if results.partition.is_lost:
            self._timed_count = 0  # the size was just reduced, and must not grow again before it is tried
        self._end_timing()
        self._fit(results)

        while self._storing is not None and not self.is_closing:
            yield math.inf
        if not results.partition.is_lost and not self.is_closing:
            self._storing = results
            self.notify()

    def _fit(self, results: _Results) -> None:
        if results.batch.records:
            fitting = len(results.batch.records) * self._results_bytes_max // len(results.call.request)
            self._size.count = max(min(self._size.count, fitting), 1)

    def _start(self) -> None:
        super()._start()
        self._spawn(self._store_all)

    def _next_results(self) -> Steps[_Results | None]:
        while self._storing is None and not self.is_closing:
            yield math.inf
        return self._storing

    def _store_all(self) -> None:
        while (results := self.run(self._next_results())) is not None:
            failure = None
            try:
                self._brokers.call(results.call)
            except Exception as error:  # noqa: BLE001 - `process` raises what the member cannot overcome
                failure = error

            with self.lock:
                self._storing = None
                if failure is None:
                    results.partition.committed = results.partition.finished = results.batch.next_offset
                    self._was_too_slow = False
                elif not self._has_ended:
                    self._not_stored(results, failure)
                self.notify()
            self.wake()

    def _not_stored(self, results: _Results, failure: Exception) -> None:
        if not isinstance(failure, Error):
            self.fail(failure)
            return
        if failure.reason == "BATCH_TOO_LARGE" and len(results.batch.records) > 1:
            self._results_bytes_max = min(self._results_bytes_max, len(results.call.request) // 2)
            self._fit(results)
        elif not failure.may_pass and failure.reason not in ("FENCED_EPOCH", "UNKNOWN_MEMBER"):
            self.fail(failure)
            return

        self._log(f"joining the group again: {failure}")
        self._leave()
        self._become_new_member()

    def _first_request(self) -> Any:
        # The next stream begins at the committed offset, which a call that is under way may still move.
        return super()._first_request() if self._storing is None else None

    def _disconnected(self, error: Error | None) -> None:
        super()._disconnected(error)
        if not self._has_ended:
            self._lose(list(self._partitions.values()))

    def _unconfirmed(self) -> str:
        return "" if self._storing is None else f"the results for {self._storing.partition}"
