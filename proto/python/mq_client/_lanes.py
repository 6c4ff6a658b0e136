"""The queues of a background producer, one for each topic and partition, with what their requests have found out. No I/O."""

from __future__ import annotations

import math
import random
import time
from bisect import bisect_left
from itertools import accumulate
from typing import Any

from ._backoff import Backoff

_BATCH_BYTES_MAX = 900_000
_BATCH_COUNT_MAX = 10_000
#: How long a topic's description is trusted, in seconds.
DESCRIPTION_AGE_MAX = 10.0
_SEQUENCE_LIMIT = 2**31
_EPOCH_MAX = 2**15 - 1

#: The program may have seeded the shared generator, and rely on its sequence.
_random = random.Random()

#: The time of the `send`, the encoded record, its key, the chosen partition and the future. A class would be slower.
Entry = tuple[float, bytes, bytes | None, int | None, Any]


def unavailable_partitions(described: Any) -> set[int]:
    """Takes the message mq.v1.Topic."""
    return {it.id for it in described.partitions if not (it.leader_id and any(replica.in_sync for replica in it.replicas))}


class Lane:
    def __init__(self, topic: str) -> None:
        self.topic = topic
        #: In the order of `send`. An entry stays until it is dealt with, so that `flush` sees it.
        self.entries: list[Entry] = []
        self.is_busy = False
        self.backoff = Backoff()


class TopicLane(Lane):
    def __init__(self, topic: str) -> None:
        super().__init__(topic)
        self.partitions: dict[int, PartitionLane] = {}
        self.topic_id = b""
        self.partition_count = 0
        self.unavailable: set[int] = set()
        self.lingers_until = 0.0
        self._described_at = -math.inf

    def is_stale(self) -> bool:
        return time.monotonic() - self._described_at > DESCRIPTION_AGE_MAX

    def update(self, described: Any) -> None:
        """Takes the message mq.v1.Topic."""
        self.topic_id = described.topic_id
        self.partition_count = described.partition_count
        self.unavailable = unavailable_partitions(described)
        self._described_at = time.monotonic()

    def keyless_partition(self) -> int:
        """A random partition, which is available unless none is."""
        partition = _random.randrange(self.partition_count)
        if partition not in self.unavailable:
            return partition
        return _random.choice([it for it in range(self.partition_count) if it not in self.unavailable] or [partition])


class PartitionLane(Lane):
    def __init__(self, source: TopicLane, partition: int) -> None:
        super().__init__(source.topic)
        self.source = source
        self.partition = partition
        #: Shrinks when a batch is refused, until the record that causes it fails alone.
        self.batch_count_max = _BATCH_COUNT_MAX
        #: The message mq.v1.ProducerIdentity of the next request; None: a new id is needed.
        self.identity: Any = None
        #: The id that the topic had when the partition last stored a batch of the lane.
        self.topic_id = source.topic_id
        #: The batch that must be repeated unchanged, and how many of its records have timed out and left `entries`.
        self.in_doubt: list[bytes] = []
        self.expired_count = 0
        self.failing_since = math.inf

    def next_batch(self) -> list[bytes]:
        if self.in_doubt:
            return self.in_doubt
        records = [record for _, record, _, _, _ in self.entries[: self.batch_count_max]]
        del records[max(bisect_left(list(accumulate(map(len, records))), _BATCH_BYTES_MAX), 1) :]
        return records

    def note_stored(self, count: int) -> None:
        self.identity.base_sequence = (self.identity.base_sequence + count) % _SEQUENCE_LIMIT
        self.in_doubt = []
        self.expired_count = 0
        self.failing_since = math.inf
        self.topic_id = self.source.topic_id
        self.batch_count_max = min(math.ceil(self.batch_count_max * 1.25), _BATCH_COUNT_MAX)
        self.source.unavailable.discard(self.partition)

    def end_batch(self, has_valid_id: bool) -> None:
        """Keeps the partition from taking other records for a retry, and from storing a late attempt behind them."""
        self.in_doubt = []
        self.expired_count = 0
        if has_valid_id and self.identity is not None and self.identity.producer_epoch < _EPOCH_MAX:
            self.identity.producer_epoch += 1
            self.identity.base_sequence = 0
        else:
            self.identity = None

    def take_keyless(self) -> list[Entry]:
        """Removes the records that were certainly not stored, and that have neither a key nor a chosen partition."""
        first = len(self.in_doubt) - self.expired_count
        waiting = self.entries[first:]
        self.entries[first:] = [entry for entry in waiting if entry[2] is not None or entry[3] is not None]
        return [entry for entry in waiting if entry[2] is None and entry[3] is None]
