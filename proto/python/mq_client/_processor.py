"""A group member for exactly-once processing: each offset is committed by the atomic call that stores its results.

The handler works on a batch while the results of the one before are stored. If that fails, the next call would skip its
records, so the member drops everything and joins under a new id. The old id's calls are then fenced, should they arrive late.
"""

from __future__ import annotations

import dataclasses
import math
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, nullcontext
from functools import partial
from typing import Any, NamedTuple

from . import _calls
from ._background import Steps
from ._batches import BatchMember
from ._brokers import Brokers
from ._errors import Error
from ._fetched import Partition
from ._messages import Batch, Records, message
from ._record_errors import add_place
from ._senders import begin_handling

#: The size of results to aim for, until a broker refuses less than twice as much.
_RESULTS_BYTES_MAX = 4 << 20


class _Results(NamedTuple):
    partition: Partition
    batch: Batch
    call: _calls.Write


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

    @contextmanager
    def handling(self, batch: Batch) -> Iterator[None]:
        """The context of the program's handler."""
        self.begin(begin_handling(self), [batch])
        failure = None
        try:
            with self.hooked(batch) if batch.records else nullcontext():
                try:
                    yield
                except BaseException as error:
                    failure = error
                    add_place(error, batch)
                    raise
        finally:
            self._handling = None
        if failure is not None:  # the hook has suppressed the error, but there are no results to store
            raise failure

    def encode(self, batch: Batch, writes: Mapping[str, Records]) -> _calls.Write:
        """Called outside the lock, since `writes` may hold generators of the program."""
        return _calls.atomic(writes, batch.commit, None, self.owner.send_hook)

    def store(self, batch: Batch, call: _calls.Write) -> Steps[None]:
        results = _Results(self._in_hand.pop(), batch, call)
        if results.partition.is_lost:
            self._timed_count = 0  # the size was just reduced, and must not grow again before it is tried
        self._end_timing()
        self._fit(results)

        try:
            yield from self._until_own_sends_are_stored()
            while self._storing is not None and not self.is_closing:
                yield math.inf
            if not results.partition.is_lost and not self.is_closing:
                self._storing = results
                self.notify()
        finally:
            if self._storing is not results:
                dropped = Error("CANCELLED", "the results were not stored, and their input is delivered again")
                self._defer_from_program(partial(call.hooked.end, dropped))

    def _until_own_sends_are_stored(self) -> Steps[None]:
        """Waits for the records that the handler has given to a producer instead of returning them."""
        ended_at = time.monotonic()
        for outbox in self._owner.awaited(ended_at):
            self._defer_from_program(partial(outbox.hurry, ended_at))
        while self._owner.awaited(ended_at) and not self.is_closing:
            yield math.inf

        if (error := self._owner.claim_error(ended_at)) is not None:
            self.fail(error)

    def _defer_from_program(self, action: Callable[[], object]) -> None:
        self._deferred.append(action)
        self.wake()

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
            results.call.hooked.end(failure)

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
        # The second reason is that of results which need too many batches in one partition.
        if failure.reason in ("BATCH_TOO_LARGE", "INVALID_REQUEST") and len(results.batch.records) > 1:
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
