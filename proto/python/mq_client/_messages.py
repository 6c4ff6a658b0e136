"""The messages of the API, and the types in which programs get them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from importlib.resources import files
from typing import TYPE_CHECKING, Any, Protocol, Union

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory  # type: ignore[import-untyped,unused-ignore]

POOL = descriptor_pool.DescriptorPool()
_FILES = descriptor_pb2.FileDescriptorSet.FromString((files("mq_client") / "descriptors.bin").read_bytes()).file
for _file in _FILES:
    POOL.Add(_file)

# All classes are kept. Some versions of protobuf crash if that of a nested message has been collected.
_CLASSES = message_factory.GetMessageClassesForFiles([file.name for file in _FILES], POOL)


def message(name: str) -> Any:
    """The class of a message in the package mq.v1."""
    return _CLASSES[f"mq.v1.{name}"]


if TYPE_CHECKING:

    class Header(Protocol):
        key: str
        value: bytes

    class Record:
        """The message mq.v1.Record. A null key or value reads as b"", and `HasField` tells the two apart."""

        key: bytes
        value: bytes
        headers: Sequence[Header]
        timestamp: Any
        offset: int

        def __init__(
            self,
            *,
            key: bytes | None = None,
            value: bytes | None = None,
            headers: Iterable[Header | Mapping[str, str | bytes]] = (),
            timestamp: Any = None,
        ) -> None: ...

        def HasField(self, name: str) -> bool: ...

else:
    Record = message("Record")

#: A record, or only its value. A text is stored as UTF-8.
Sendable = Union[Record, bytes, str]
#: One record, or several.
Records = Union[Sendable, Iterable[Sendable]]


@dataclass(frozen=True)
class Stored:
    """Where the records of a call are, in the order of the call."""

    partitions: Sequence[int]
    offsets: Sequence[int]
    #: Whether an earlier attempt with the same idempotency key had reached the cluster.
    is_repeat: bool


@dataclass(frozen=True)
class Batch:
    """Records of one partition."""

    topic: str
    partition: int
    records: Sequence[Record]
    #: The offset from which to read on. Compaction and transactions leave gaps before it.
    next_offset: int
    #: The message mq.v1.GroupOffsets, if the batch is from `process`.
    commit: Any = field(default=None, repr=False)


def as_records(records: Records, key: bytes | str | None = None) -> list[Record]:
    """`key` is for those that are only a value."""
    if isinstance(records, (Record, bytes, str)):
        records = [records]
    key = key.encode() if isinstance(key, str) else key
    return [
        item if isinstance(item, Record) else Record(key=key, value=item.encode() if isinstance(item, str) else item)
        for item in records
    ]
