"""The records of a background producer, from `send` until their futures are resolved.

A record waits in two lanes: that of its topic until its partition is chosen, and that of its partition until it is stored.
One thread at a time serves a lane, so a partition has one request in flight and keeps its order. Requests carry a producer
id and a sequence (see ProducerIdentity in producer_service.proto), which makes repeating them safe. A batch is in doubt
once an attempt may have stored it, and must then be repeated unchanged. Any other batch starts a new epoch after a failure.
"""

from __future__ import annotations

import math
import time
from collections import defaultdict
from contextlib import suppress
from functools import partial
from queue import SimpleQueue
from typing import Any
from weakref import WeakSet

from . import _calls
from ._arguments import deadline_after, milliseconds, positive
from ._background import Background, Steps, is_background_thread
from ._backoff import Backoff
from ._brokers import Brokers
from ._deliveries import Outcome, Resolve, Sent
from ._errors import Error, log
from ._exit_status import note_failure
from ._failures import FailedSend, Failures
from ._hooks import HookedSend
from ._lanes import Entry, Lane, PartitionLane, TopicLane
from ._partitioner import partitions_of
from ._senders import Caller, Owner

_THREAD_COUNT_MAX = 16
#: The memory of a buffered record and its future besides the data, in bytes.
_RECORD_OVERHEAD_BYTES = 400
#: After 15 minutes a partition may have forgotten a producer, and would store its retry a second time.
_DELIVERY_TIMEOUT_MAX = 600.0
#: How long a partition may fail before its records without a key go elsewhere, in seconds. An election is shorter.
_DIVERT_AFTER = 3.0
#: The shortest time limit of an attempt, in seconds.
_ATTEMPT_MIN = 0.01
#: The reasons with which a partition refuses a producer id, mostly because it has forgotten an idle one.
_STALE_IDENTITY_REASONS = {"UNKNOWN_PRODUCER", "OUT_OF_ORDER_SEQUENCE", "FENCED_EPOCH"}


class Outbox(Background):
    def __init__(
        self,
        owner: Brokers,
        linger: float,
        buffer_bytes: int,
        delivery_timeout: float | None,
        resolve: Resolve,
    ) -> None:
        self._delivery_timeout = owner.timeout if delivery_timeout is None else delivery_timeout
        if not 0 < self._delivery_timeout <= _DELIVERY_TIMEOUT_MAX:
            raise ValueError(f"delivery_timeout is {delivery_timeout}; expected at most {_DELIVERY_TIMEOUT_MAX} seconds")
        super().__init__(owner, close_wait=self._delivery_timeout)
        self._brokers = owner.for_background()
        self._linger = milliseconds("linger", linger) / 1000
        self._room_bytes = positive("buffer_bytes", buffer_bytes)
        self._resolve = resolve
        self._topics: dict[str, TopicLane] = {}
        #: The lanes that have entries.
        self._active: set[Lane] = set()
        #: The lanes to serve. None makes a thread check whether the producer is closed.
        self._due: SimpleQueue[TopicLane | PartitionLane | None] = SimpleQueue()
        #: The records that were sent until this time do not linger.
        self._flushed_at = -math.inf
        self._failures = Failures()
        #: The callers that have sent records since their last flush.
        self._unflushed_callers: WeakSet[Caller] = WeakSet()
        #: The hooks that wait for the outcome of a record, by its future.
        self.hooked: dict[object, HookedSend] = {}

    def wake(self) -> None:
        self._due.put(None)

    def try_add(self, topic: str, record: bytes, key: bytes | None, partition: int | None, future: Any) -> bool:
        """False: the buffer is full."""
        with self.lock:
            if self.is_closing or self.owner.is_closed:
                self._check_process()
                raise ValueError("the producer is closed")
            # A future's callback would wait for room that only its own thread can make.
            if self._room_bytes <= 0 and not is_background_thread():
                return False

            lane = self._topics.get(topic) or self._add_topic(topic)
            now = time.monotonic()
            if not lane.entries:
                lane.lingers_until = now + self._linger
                self._schedule(lane)
            self._room_bytes -= len(record) + _RECORD_OVERHEAD_BYTES
            lane.entries.append((now, record, key, partition, future))
            if type(future._sender) is tuple:
                for owner in future._sender:
                    owner.add(self, future, now)
            else:
                future._sender.last_sent_at = now
                self._unflushed_callers.add(future._sender)
        return True

    def add(self, topic: str, record: bytes, key: bytes | None, partition: int | None, future: Any) -> Steps[None]:
        while not self.try_add(topic, record, key, partition, future):
            self._end_linger(time.monotonic())
            yield math.inf  # each record is settled within its delivery timeout

    def _add_topic(self, topic: str) -> TopicLane:
        if not isinstance(topic, str):
            raise TypeError(f"topic is {topic!r}; expected a str")
        return self._topics.setdefault(topic, TopicLane(topic))

    def flush(self, timeout: float | None, owners: tuple[Owner, ...], caller: Caller | None) -> Steps[None]:
        """Waits for the earlier records. A handler waits only for its own, so that other jobs' trouble does not delay it."""
        if is_background_thread():
            raise RuntimeError("a future's callback cannot wait for the producer, which waits for the callback")
        deadline = deadline_after(timeout)
        began = time.monotonic()
        # The thread of a loop may have sent records of its own before the handler began.
        unowned_by = began
        if owners:
            unowned_by = -math.inf if caller is None else caller.last_sent_at

        def is_waiting() -> bool:
            is_owner_waiting = any(self in owner.awaited(began) for owner in owners)
            return is_owner_waiting or any(lane.entries and lane.entries[0][0] <= unowned_by for lane in self._active)

        while is_waiting():
            if time.monotonic() >= deadline:
                count = sum(len(lane.entries) for lane in self._active)
                problem = f"{count} records are unconfirmed after {timeout} s; the producer keeps trying"
                raise Error("DEADLINE_EXCEEDED", problem, may_pass=True, outcome_unknown=True)
            self._end_linger(began)
            yield deadline

    def raise_failure(self, owners: tuple[Owner, ...], caller: Caller | None) -> None:
        """Raises the first unhandled failure of these senders, which thereby have handled all of theirs, or of their helpers."""
        senders: list[Owner | Caller] = [*owners] if caller is None else [caller, *owners]
        selected = [failed for sender in senders for failed in sender.failures.select(lambda it: it.outbox() is self)]
        for failed in selected:
            failed.is_handled = True
        helper_error = None if owners else self._report_for_helpers(caller)
        if selected:
            raise selected[0].error
        if helper_error is not None:
            raise helper_error

    def _report_for_helpers(self, caller: Caller | None) -> Exception | None:
        """A caller that has sent nothing since its last flush answers for all others, such as the threads of a pool.

        Any other caller answers for the tasks that it has started. The senders' own flush still raises the failures.
        """
        failures = self._failures
        with self.lock:
            if caller is not None and caller in self._unflushed_callers:
                self._unflushed_callers.remove(caller)
                failures = caller.helper_failures
        return failures.report(lambda it: it.outbox() is self and not it.is_reported and not it.is_owned)

    def raise_at_close(self, owners: tuple[Owner, ...], caller: Caller | None) -> None:
        """Raises one error for the closer's own failures, and for all those of which nobody has been told."""
        error = self._failures.report(lambda it: not it.is_reported)
        if error is not None:
            self.raise_failure(owners, caller)
            raise error

    def hurry(self, sent_by: float) -> None:
        """Ends the linger of the records that were sent until this time, because an acknowledgement waits for them."""
        with self.lock:
            self._end_linger(sent_by)

    def _end_linger(self, sent_by: float) -> None:
        if any(self._flushed_at < lane.entries[0][0] <= sent_by for lane in self._topics.values() if lane.entries):
            self._flushed_at = sent_by
            self.notify()

    def _schedule(self, lane: TopicLane | PartitionLane) -> None:
        if not self._thread_count:
            self._spawn(self._serve)
        self._due.put(lane)
        self._active.add(lane)
        if self._thread_count < min(len(self._active), _THREAD_COUNT_MAX):
            with suppress(RuntimeError):  # no thread can start while the interpreter ends, and one is enough
                self._spawn(self._serve)

    def _serve(self) -> None:
        while True:
            lane = self._due.get()
            with self.lock:
                if self.is_closing and not self._active:
                    break
                if lane is None or lane.is_busy:
                    continue
                lane.is_busy = True

            if lane.entries:
                self._serve_lane(lane)
            with self.lock:
                lane.is_busy = False
                if lane.entries:
                    self._due.put(lane)
                else:
                    self._active.discard(lane)
                if self.is_closing:
                    self.wake()

        self.wake()  # for the next thread
        self._brokers.disconnect()

    def _serve_lane(self, lane: TopicLane | PartitionLane) -> None:
        try:
            if isinstance(lane, TopicLane):
                self._route(lane)
            else:
                self._send_batch(lane)
        except Exception as error:  # noqa: BLE001 - the futures get the error
            if isinstance(lane, PartitionLane):
                lane.end_batch(has_valid_id=False)
            self._complete(lane, len(lane.entries), error)

    def _attempt[T](self, lane: Lane, call: _calls.Call[T]) -> T:
        """Makes one attempt. The lane's next turn makes another, so a partition that is unavailable keeps no thread."""
        if lane.backoff.pause:
            time.sleep(lane.backoff.pause)
        broker = self._brokers.current
        limit = lane.backoff.time_limit(self._delivery_timeout, len(self._brokers.addresses))
        try:
            result = self._brokers.attempt(call, broker, max(min(limit, self._close_deadline - time.monotonic()), _ATTEMPT_MIN))
        except Error as error:
            self._brokers.note_failure(broker, error, lane.backoff)
            raise
        lane.backoff = Backoff()
        return result

    def _while_lingering(self, lane: TopicLane) -> Steps[None]:
        while not self.is_closing and lane.entries[0][0] > self._flushed_at and time.monotonic() < lane.lingers_until:
            yield lane.lingers_until

    def _route(self, lane: TopicLane) -> None:
        self.run(self._while_lingering(lane))
        if lane.is_stale():
            try:
                lane.update(self._attempt(lane, _calls.describe_topic(lane.topic)))
            except Error as error:
                error.outcome_unknown = False  # no record was sent
                if not error.may_pass:
                    raise
                self._expire(lane, error)
                return

        entries = lane.entries[:]
        routed = defaultdict(list)
        keyless = lane.keyless_partition()
        keys = {key for _, _, key, partition, _ in entries if key is not None and partition is None}
        by_key = partitions_of(keys, lane.partition_count)
        for entry in entries:
            _, _, key, partition, _ = entry
            if partition is None:
                partition = keyless if key is None else by_key[key]
            routed[partition].append(entry)

        with self.lock:
            del lane.entries[: len(entries)]
            lane.lingers_until = time.monotonic() + self._linger
            for partition, share in routed.items():
                if partition not in lane.partitions:
                    lane.partitions[partition] = PartitionLane(lane, partition)
                self._append(lane.partitions[partition], share)

    def _append(self, lane: PartitionLane, entries: list[Entry]) -> None:
        if not lane.entries:
            self._schedule(lane)
        lane.entries += entries

    def _send_batch(self, lane: PartitionLane) -> None:
        began = time.monotonic()
        records = lane.next_batch()
        try:
            offset = self._store(lane, records)
        except Error as error:
            self._batch_failed(lane, records, error, began)
            return

        expired_count = lane.expired_count
        lane.note_stored(len(records))
        self._complete(lane, len(records) - expired_count, Sent(lane.topic, lane.partition, offset + expired_count))

    def _store(self, lane: PartitionLane, records: list[bytes]) -> int:
        if lane.identity is None:
            try:
                lane.identity = self._attempt(lane, _calls.init_producer())
            except Error as error:
                error.outcome_unknown = False  # no record was sent
                raise
        return self._attempt(lane, _calls.append(lane.topic, lane.partition, records, lane.identity))

    def _batch_failed(self, lane: PartitionLane, records: list[bytes], error: Error, began: float) -> None:
        is_stale = error.reason in _STALE_IDENTITY_REASONS
        if error.outcome_unknown:
            lane.in_doubt = records
        elif lane.in_doubt and is_stale and self._has_moved(lane):
            log.warning("%s has a new id; %d records are sent again, and may be stored twice", lane.topic, len(records))
            lane.in_doubt = []

        is_about_batch = error.reason in ("BATCH_TOO_LARGE", "INVALID_REQUEST")
        if is_about_batch:
            lane.backoff = Backoff()  # the next batch differs, and need not wait

        if lane.in_doubt and error.may_pass:
            self._expire(lane, error)
        elif lane.in_doubt:
            self._complete(lane, len(records) - lane.expired_count, error.with_outcome(unknown=True))
            lane.end_batch(not is_stale)
        else:
            lane.end_batch(not is_stale)
            if is_about_batch and len(records) > 1:
                lane.batch_count_max = len(records) // 2
            elif error.may_pass or is_stale:
                self._expire(lane, error)
            else:
                self._complete(lane, len(records), error)
        if error.may_pass:
            self._divert_keyless(lane, began)

    def _has_moved(self, lane: PartitionLane) -> bool:
        """Whether the name leads to another topic than before, as it does after the promotion of a standby."""
        if lane.source.topic_id == lane.topic_id:
            with suppress(Error):  # the caller has a better error to report
                lane.source.update(self._brokers.call(_calls.describe_topic(lane.topic), self._close_deadline - time.monotonic()))
        return lane.source.topic_id != lane.topic_id

    def _expire(self, lane: Lane, error: Error) -> None:
        """Fails the records whose own delivery timeout has passed."""
        now = time.monotonic()
        sent_by = math.inf if now >= self._close_deadline else now - self._delivery_timeout
        count = next((index for index, entry in enumerate(lane.entries) if entry[0] > sent_by), len(lane.entries))

        if isinstance(lane, PartitionLane) and lane.in_doubt:
            in_doubt_count = min(count, len(lane.in_doubt) - lane.expired_count)
            self._complete(lane, in_doubt_count, error.with_outcome(unknown=True))
            count -= in_doubt_count
            lane.expired_count += in_doubt_count
            if lane.expired_count == len(lane.in_doubt):
                lane.end_batch(has_valid_id=True)
        self._complete(lane, count, error.with_outcome(unknown=False))

    def _divert_keyless(self, lane: PartitionLane, attempt_began: float) -> None:
        """Takes a failing partition out of the rotation, and in time moves its waiting records that can go anywhere."""
        lane.source.unavailable.add(lane.partition)
        lane.failing_since = min(lane.failing_since, attempt_began)
        target = lane.source.keyless_partition()
        if time.monotonic() - lane.failing_since < _DIVERT_AFTER or target in lane.source.unavailable:
            return

        with self.lock:
            if diverted := lane.take_keyless():
                # A lane of their own keeps the target's entries in the order of `send`.
                self._append(PartitionLane(lane.source, target), diverted)

    def _complete(self, lane: Lane, count: int, outcome: Outcome) -> None:
        entries = lane.entries[:count]
        if not entries:
            return
        futures = [future for _, _, _, _, future in entries]
        error = outcome if isinstance(outcome, Exception) else None
        if error is not None:
            log.error("could not send %d records to %s: %s", count, lane.topic, error)
            for sent_at, _, _, _, future in entries:
                self._note_failure(future, sent_at, error)

        for future in futures if self.hooked else ():
            if (hooked := self.hooked.pop(future, None)) is not None:
                hooked.end(error)
        self._resolve(futures, outcome, partial(self._release_owners, futures))

        freed_bytes = sum(len(record) for _, record, _, _, _ in entries) + count * _RECORD_OVERHEAD_BYTES
        with self.lock:
            del lane.entries[:count]
            self._room_bytes += freed_bytes
            self.notify()

    def _note_failure(self, future: Any, sent_at: float, error: Exception) -> None:
        is_owned = type(future._sender) is tuple
        senders = future._sender if is_owned else [future._sender]
        starter_failures = [] if is_owned else future._sender.starter_failures
        failed = FailedSend(error, sent_at, future, self, [*senders, *starter_failures], is_owned)
        future._failed = failed

        note_failure(failed)
        self._failures.add(failed)
        for sender in senders:
            sender.failures.add(failed)
        for failures in starter_failures:
            failures.add(failed)

    def _release_owners(self, futures: list[Any]) -> None:
        owned = [future for future in futures if type(future._sender) is tuple]
        if not owned:
            return

        woken = set()
        with self.lock:
            for future in owned:
                for owner in future._sender:
                    owner.remove(self, future)
                    woken.add(owner.wake)
            self.notify()
        for wake in woken:
            wake()
