"""The records of a background producer, from `send` until their futures are resolved.

A record waits in two lanes: that of its topic until its partition is chosen, and that of its partition until it is stored.
One thread at a time serves a lane, so a partition has one request in flight and keeps its order. Requests carry a producer
id and a sequence (see ProducerIdentity in producer_service.proto), which makes repeating them safe.
"""

from __future__ import annotations

import math
import random
import time
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from itertools import accumulate
from queue import SimpleQueue
from typing import Any, Optional

from . import _calls
from ._arguments import deadline_after, milliseconds, positive
from ._background import Background, Steps, is_background_thread
from ._brokers import Brokers
from ._deliveries import Outcome, Sent
from ._errors import Error, log
from ._partitioner import partitions_of

_THREAD_COUNT_MAX = 16
_BATCH_BYTES_MAX = 900_000
_BATCH_COUNT_MAX = 10_000
#: The memory of a buffered record and its future besides the data, in bytes.
_RECORD_OVERHEAD_BYTES = 400
#: How long a topic's number of partitions is trusted, in seconds.
_PARTITION_COUNT_AGE_MAX = 10.0
_SEQUENCE_LIMIT = 2**31
#: The reasons with which a partition refuses a producer id, mostly because it has forgotten an idle one.
_STALE_IDENTITY_REASONS = {"UNKNOWN_PRODUCER", "OUT_OF_ORDER_SEQUENCE", "FENCED_EPOCH"}

#: The program may have seeded the shared generator, and rely on its sequence.
_random = random.Random()

#: The number of the `send`, the encoded record, its key, the chosen partition and the future. A class would be slower.
_Entry = tuple[int, bytes, Optional[bytes], Optional[int], Any]


class _Lane:
    def __init__(self, topic: str) -> None:
        self.topic = topic
        #: In the order of `send`. An entry stays until it is dealt with, so that `flush` sees it.
        self.entries: list[_Entry] = []
        self.is_busy = False


class _PartitionLane(_Lane):
    def __init__(self, topic: str, partition: int) -> None:
        super().__init__(topic)
        self.partition = partition
        self.batch_bytes_max = _BATCH_BYTES_MAX
        #: The message mq.v1.ProducerIdentity of the next request; None: a new id is needed.
        self.identity: Any = None
        #: The id that the topic had when `identity` was given out.
        self.topic_id = b""
        #: The last `send` before the lane gave up, and why it did. Some of those records may not be routed yet.
        self.abandoned: tuple[int, Exception] | None = None


class _TopicLane(_Lane):
    def __init__(self, topic: str) -> None:
        super().__init__(topic)
        self.partitions: dict[int, _PartitionLane] = {}
        self.topic_id = b""
        self.partition_count = 0
        self.counted_at = -math.inf
        self.lingers_until = 0.0


class Outbox(Background):
    def __init__(self, owner: Brokers, linger: float, buffer_bytes: int, resolve: Callable[[list[Any], Outcome], None]) -> None:
        super().__init__(owner, close_wait=owner.timeout)
        self._brokers = owner.for_background()
        self._linger = milliseconds("linger", linger) / 1000
        self._room_bytes = positive("buffer_bytes", buffer_bytes)
        self._resolve = resolve
        self._topics: dict[str, _TopicLane] = {}
        #: The lanes that have entries.
        self._active: set[_Lane] = set()
        #: The lanes to serve. None makes a thread check whether the producer is closed.
        self._due: SimpleQueue[_TopicLane | _PartitionLane | None] = SimpleQueue()
        self._last_number = 0
        #: The records up to this number do not linger.
        self._flushed_number = 0
        #: The first failure that `flush` has not raised yet.
        self._failure: Exception | None = None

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
            if not lane.entries:
                lane.lingers_until = time.monotonic() + self._linger
                self._schedule(lane)
            self._last_number += 1
            self._room_bytes -= len(record) + _RECORD_OVERHEAD_BYTES
            lane.entries.append((self._last_number, record, key, partition, future))
        return True

    def add(self, topic: str, record: bytes, key: bytes | None, partition: int | None, future: Any) -> Steps[None]:
        while not self.try_add(topic, record, key, partition, future):
            self._end_linger()
            yield math.inf  # each request ends within the client's timeout

    def _add_topic(self, topic: str) -> _TopicLane:
        if not isinstance(topic, str):
            raise TypeError(f"topic is {topic!r}; expected a str")
        return self._topics.setdefault(topic, _TopicLane(topic))

    def flush(self, timeout: float | None) -> Steps[None]:
        if is_background_thread():
            raise RuntimeError("a future's callback cannot wait for the producer, which waits for the callback")
        deadline = deadline_after(timeout)
        number = self._last_number
        self._end_linger()
        while any(lane.entries and lane.entries[0][0] <= number for lane in self._active):
            if time.monotonic() >= deadline:
                count = sum(len(lane.entries) for lane in self._active)
                problem = f"{count} records are unconfirmed after {timeout} s; the producer keeps trying"
                raise Error("DEADLINE_EXCEEDED", problem, may_pass=True, outcome_unknown=True)
            yield deadline

        failure = self._failure
        self._failure = None
        if failure is not None:
            raise failure

    def _end_linger(self) -> None:
        if self._flushed_number < self._last_number:
            self._flushed_number = self._last_number
            self.notify()

    def _schedule(self, lane: _TopicLane | _PartitionLane) -> None:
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

    def _serve_lane(self, lane: _TopicLane | _PartitionLane) -> None:
        try:
            if isinstance(lane, _TopicLane):
                self._route(lane)
            elif lane.abandoned is not None and lane.entries[0][0] <= lane.abandoned[0]:
                number, failure = lane.abandoned
                self._complete(lane, sum(entry[0] <= number for entry in lane.entries), failure)
            else:
                self._send_batch(lane)
        except Exception as error:  # noqa: BLE001 - the futures get the error
            if isinstance(lane, _PartitionLane):
                lane.abandoned = (self._last_number, error)
            self._complete(lane, len(lane.entries), error)

    def _call(self, call: _calls.Call[_calls.T]) -> _calls.T:
        return self._brokers.call(call, self._close_deadline - time.monotonic())

    def _while_lingering(self, lane: _TopicLane) -> Steps[None]:
        while not self.is_closing and lane.entries[0][0] > self._flushed_number and time.monotonic() < lane.lingers_until:
            yield lane.lingers_until

    def _describe(self, lane: _TopicLane) -> None:
        described = self._call(_calls.describe_topic(lane.topic))
        lane.topic_id = described.topic_id
        lane.partition_count = described.partition_count
        lane.counted_at = time.monotonic()

    def _has_moved(self, lane: _PartitionLane) -> bool:
        """Whether the name leads to another topic than before, as it does after the promotion of a standby."""
        topic = self._topics[lane.topic]
        if topic.topic_id == lane.topic_id:
            with suppress(Error):  # the caller has a better error to report
                self._describe(topic)
        return topic.topic_id != lane.topic_id

    def _route(self, lane: _TopicLane) -> None:
        self.run(self._while_lingering(lane))
        if time.monotonic() - lane.counted_at > _PARTITION_COUNT_AGE_MAX:
            self._describe(lane)

        entries = lane.entries[:]
        routed = defaultdict(list)
        keyless = _random.randrange(lane.partition_count)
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
                target = lane.partitions.setdefault(partition, _PartitionLane(lane.topic, partition))
                if not target.entries:
                    self._schedule(target)
                target.entries += share

    def _send_batch(self, lane: _PartitionLane) -> None:
        records = [record for _, record, _, _, _ in lane.entries[:_BATCH_COUNT_MAX]]
        sizes = list(accumulate(map(len, records)))
        del records[max(bisect_left(sizes, lane.batch_bytes_max), 1) :]

        is_new = lane.identity is None
        if is_new:
            lane.topic_id = self._topics[lane.topic].topic_id
        identity = lane.identity or self._call(_calls.init_producer())
        # After a failure, the partition could take other records with this sequence for a repeat, and drop them.
        lane.identity = None
        try:
            offset = self._call(_calls.append(lane.topic, lane.partition, records, identity))
        except Error as error:
            if error.outcome_unknown and error.reason in _STALE_IDENTITY_REASONS and self._has_moved(lane):
                log.warning("%s has a new id; %d records are sent again, and may be stored twice", lane.topic, len(records))
                return
            if error.may_pass or error.outcome_unknown:
                raise  # the records behind these fail too, since they could overtake them
            if error.reason == "BATCH_TOO_LARGE" and len(records) > 1:
                lane.batch_bytes_max = sizes[len(records) - 1] // 2
            elif is_new or error.reason not in _STALE_IDENTITY_REASONS:
                self._complete(lane, len(records), error)
            return

        identity.base_sequence = (identity.base_sequence + len(records)) % _SEQUENCE_LIMIT
        lane.identity = identity
        self._complete(lane, len(records), Sent(lane.topic, lane.partition, offset))

    def _complete(self, lane: _Lane, count: int, outcome: Outcome) -> None:
        entries = lane.entries[:count]
        if isinstance(outcome, Exception):
            log.error("could not send %d records to %s: %s", count, lane.topic, outcome)
        self._resolve([future for _, _, _, _, future in entries], outcome)

        freed_bytes = sum(len(record) for _, record, _, _, _ in entries) + count * _RECORD_OVERHEAD_BYTES
        with self.lock:
            del lane.entries[:count]
            self._room_bytes += freed_bytes
            if self._failure is None and isinstance(outcome, Exception):
                self._failure = outcome
            self.notify()
