"""The records that a group member has received and not handed out yet, and how many more it asks for. No I/O."""

from __future__ import annotations

import time
from collections import deque
from typing import Any

from ._messages import Record, origin, with_origin

_WINDOW_BYTES_MIN = 16 << 10
_WINDOW_BYTES_MAX = 8 << 20
#: How long records should wait in the buffer, in seconds. A busy partition delays the records of a quiet one by this much.
_WORK_AHEAD = 1.0


class Partition:
    """One assignment of a partition. A partition that is assigned again gets a new object.

    The positions are next offsets, and committed <= finished <= handed.
    """

    def __init__(self, named: Any, offset: int) -> None:
        #: The message mq.v1.TopicPartition.
        self.named = named
        self.origin = origin(named)
        self.committed = offset
        self.finished = offset
        self.handed = offset
        #: The offset of the last record that was handed out. Transaction markers may lie between it and `handed`.
        self.last_offset = -1
        self.is_revoked = False
        self.is_lost = False
        self.chunks: deque[_Chunk] = deque()

    def __str__(self) -> str:
        return f"{self.named.topic}/{self.named.partition}"


class _Chunk:
    """The records of one response. Each becomes a Python object only when it is taken."""

    def __init__(self, fetched: Any, from_offset: int) -> None:
        self.records = fetched.records
        self.next_offset: int = fetched.next_offset
        self.credit_bytes: int = fetched.credit_bytes
        self.received_at = time.monotonic()
        self.end = len(self.records)
        # A new stream begins at the committed offset, and so repeats the records that are in progress.
        self.index = next((index for index in range(self.end) if self.records[index].offset >= from_offset), self.end)


class Fetched:
    """The buffer of one stream. Partitions take turns."""

    def __init__(self, hands_out_gaps: bool) -> None:
        self.count = 0
        #: The partitions that have chunks.
        self.ready: deque[Partition] = deque()
        #: Whether offsets without records make an empty batch, instead of counting as finished with the record before.
        self._hands_out_gaps = hands_out_gaps
        self._size_bytes = 0
        self._window_bytes = _WINDOW_BYTES_MIN
        #: The credit that was granted, less that of the chunks that are gone.
        self._granted_bytes = 0

    @property
    def is_full(self) -> bool:
        return self._size_bytes >= _WINDOW_BYTES_MAX * 3 // 4

    def due_credit(self, wanted_count: int) -> int:
        """The credit to grant now, in bytes, for a program that takes `wanted_count` records at a time."""
        while self.count < 2 * wanted_count and self._window_bytes < min(4 * self._size_bytes, _WINDOW_BYTES_MAX):
            self._window_bytes = min(2 * self._window_bytes, _WINDOW_BYTES_MAX)
        credit_bytes = self._window_bytes - self._granted_bytes
        return credit_bytes if credit_bytes >= self._window_bytes // 4 else 0

    def grant(self, wanted_count: int) -> int:
        credit_bytes = self.due_credit(wanted_count)
        self._granted_bytes += credit_bytes
        return credit_bytes

    def add(self, partition: Partition | None, fetched: Any) -> None:
        if partition is None or partition.is_revoked or fetched.next_offset <= partition.handed:
            self._granted_bytes -= fetched.credit_bytes
            return

        chunk = _Chunk(fetched, partition.handed)
        if chunk.index < chunk.end or (self._hands_out_gaps and not partition.chunks):
            if not partition.chunks:
                self.ready.append(partition)
            partition.chunks.append(chunk)
            self.count += chunk.end - chunk.index
            self._size_bytes += chunk.credit_bytes
            return

        self._granted_bytes -= chunk.credit_bytes
        if partition.chunks:
            partition.chunks[-1].next_offset = chunk.next_offset
            return
        if partition.finished == partition.handed:
            partition.finished = chunk.next_offset
        partition.handed = chunk.next_offset

    def take(self, count_max: int) -> list[Record]:
        """Hands out records of the first partition in `ready`."""
        partition = self.ready[0]
        records: list[Record] = []
        while partition.chunks and len(records) < count_max:
            chunk = partition.chunks[0]
            taken = chunk.records[chunk.index : chunk.index + count_max - len(records)]
            chunk.index += len(taken)
            if taken:
                records += with_origin(taken, partition.origin)
                partition.last_offset = taken[-1].offset
                partition.handed = partition.last_offset + 1
            if chunk.index == chunk.end:
                partition.handed = chunk.next_offset
                self._adapt_window(self._pop_chunk(partition))

        self.count -= len(records)
        if partition.chunks:
            self.ready.rotate(-1)
        return records

    def take_inner(self) -> Record | None:
        """A faster `take(1)`. Returns None for the last record of a chunk, which needs the bookkeeping of `take`."""
        partition = self.ready[0]
        chunk = partition.chunks[0]
        if chunk.index + 1 >= chunk.end:
            return None
        record: Record = chunk.records[chunk.index]
        record.MergeFromString(partition.origin)
        chunk.index += 1
        self.count -= 1
        partition.last_offset = record.offset
        partition.handed = partition.last_offset + 1
        return record

    def drop(self, partition: Partition) -> None:
        while partition.chunks:
            chunk = self._pop_chunk(partition)
            self.count -= chunk.end - chunk.index

    def _pop_chunk(self, partition: Partition) -> _Chunk:
        chunk = partition.chunks.popleft()
        self._size_bytes -= chunk.credit_bytes
        self._granted_bytes -= chunk.credit_bytes
        if not partition.chunks:
            self.ready.remove(partition)
        return chunk

    def _adapt_window(self, taken: _Chunk) -> None:
        if time.monotonic() - taken.received_at < _WORK_AHEAD:
            self._window_bytes = min(self._window_bytes + taken.credit_bytes, _WINDOW_BYTES_MAX)
        else:
            self._window_bytes = max(self._window_bytes - taken.credit_bytes // 2, _WINDOW_BYTES_MIN)
