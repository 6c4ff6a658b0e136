"""The messages of the API, and the types in which programs get them."""

from __future__ import annotations

import io
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from importlib.resources import files
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Protocol

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory  # type: ignore[import-untyped,unused-ignore]

from ._errors import log


def _add_origin_fields(record: Any) -> None:
    """Gives Record two fields that only this package knows, and that brokers skip when a record is produced again.

    A message cannot have other attributes, and a wrapper would be slower and no longer a Record.
    """
    kinds = descriptor_pb2.FieldDescriptorProto
    record.field.add(name="origin_topic", number=2046, type=kinds.TYPE_STRING, label=kinds.LABEL_OPTIONAL)
    record.field.add(name="origin_partition", number=2047, type=kinds.TYPE_INT32, label=kinds.LABEL_OPTIONAL)


def _add_encoded_request(file: Any) -> None:
    """Adds a ProduceRequest whose records are already encoded. On the wire, the two are the same."""
    request = file.message_type.add()
    request.CopyFrom(_named(file.message_type, "ProduceRequest"))
    request.name = "EncodedProduceRequest"
    records = _named(request.field, "records")
    records.type = descriptor_pb2.FieldDescriptorProto.TYPE_BYTES
    records.ClearField("type_name")


def _named(descriptors: Any, name: str) -> Any:
    return next(it for it in descriptors if it.name == name)


POOL = descriptor_pool.DescriptorPool()
_FILES = descriptor_pb2.FileDescriptorSet.FromString((files("mq_client") / "descriptors.bin").read_bytes()).file
_add_origin_fields(_named(_named(_FILES, "mq/v1/record.proto").message_type, "Record"))
_add_encoded_request(_named(_FILES, "mq/v1/producer_service.proto"))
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

    class Headers(Sequence[Header]):
        def add(self, *, key: str, value: bytes | None = None) -> Header: ...

    class Record:
        """The message mq.v1.Record. A null key or value reads as b"", and `HasField` tells the two apart."""

        key: bytes
        value: bytes
        headers: Headers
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

        @property
        def topic(self) -> str: ...

        @property
        def partition(self) -> int: ...

        def HasField(self, name: str) -> bool: ...

        def MergeFromString(self, encoded: bytes) -> int: ...

        def SerializeToString(self) -> bytes: ...

else:
    Record = message("Record")
    # Read-only, so that Record(partition=1) is refused: the arguments of a call say where a record goes.
    Record.topic = property(attrgetter("origin_topic"))
    Record.partition = property(attrgetter("origin_partition"))

#: A record, or only its value. A text is stored as UTF-8.
Sendable = Record | bytes | str
#: One record, or several.
Records = Sendable | Iterable[Sendable]


@dataclass(frozen=True)
class Stored:
    """Where the records of a call are, in the order of the call."""

    partitions: Sequence[int]
    offsets: Sequence[int]
    #: Whether another attempt with the same idempotency key has stored records.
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


def origin(named: Any) -> bytes:
    """The fields to merge into a record of this mq.v1.TopicPartition, which is faster than setting two fields."""
    record: Record = message("Record")(origin_topic=named.topic, origin_partition=named.partition)
    return record.SerializeToString()


def with_origin(records: Sequence[Record], encoded_origin: bytes) -> Sequence[Record]:
    merge = Record.MergeFromString
    for record in records:
        merge(record, encoded_origin)
    return records


def optional_time(parent: Any, name: str) -> datetime | None:
    return getattr(parent, name).ToDatetime(UTC) if parent.HasField(name) else None


def as_bytes(name: str, data: object) -> bytes | None:
    if data is None or isinstance(data, bytes):
        return data
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, (bytearray, memoryview)):
        return bytes(data)
    raise TypeError(f"{name} has the type {type(data).__name__}; expected bytes or str, for example from json.dumps()")


def queue_headers(delay: float | None, ttl: float | None, priority: int | None) -> dict[str, int]:
    """The headers by which queues schedule a record."""
    for name, number in (("delay", delay), ("ttl", ttl), ("priority", priority)):
        if number is not None and not 0 <= number < 2**38:
            raise ValueError(f"{name} is {number}; expected 0 or more")
    if not isinstance(priority, (int, type(None))):
        raise TypeError(f"priority is {priority!r}; expected an int")

    headers = {
        "mq-deliver-at": None if delay is None else (time.time() + delay) * 1000,
        "mq-ttl-ms": None if ttl is None else ttl * 1000,
        "mq-priority": priority,
    }
    return {name: round(number) for name, number in headers.items() if number is not None}


def replace_headers(record: Any, values: Mapping[str, int | str | bytes | None]) -> None:
    """None only removes a header."""
    for index in reversed(range(len(record.headers))):
        if record.headers[index].key in values:
            del record.headers[index]
    for name, value in values.items():
        if value is not None:
            record.headers.add(key=name, value=value if isinstance(value, bytes) else str(value).encode())


def _is_byte_buffer(data: Any) -> bool:
    try:
        with memoryview(data.getbuffer() if isinstance(data, io.BytesIO) else data) as view:
            return view.itemsize == 1
    except TypeError:
        return False


def as_records(records: Records, key: bytes | str | None = None) -> list[Record]:
    """`key` is for those that have none of their own."""
    # A mapping or a buffer such as an mmap counts as one value, and is refused. Iterating over it would store its pieces.
    is_one = isinstance(records, (Record, bytes, str, bytearray, memoryview, Mapping)) or _is_byte_buffer(records)
    items: Any = [records] if is_one else records
    key = as_bytes("key", key)
    made = [_with_key(it, key) if isinstance(it, Record) else Record(key=key, value=as_bytes("a value", it)) for it in items]
    if key is not None and made and all(record.key != key for record in made):
        log.warning("the argument `key` has no effect, since each record has a key of its own")
    return made


def _with_key(record: Record, key: bytes | None) -> Record:
    if key is None or record.HasField("key"):
        return record
    keyed = Record(key=key)
    keyed.MergeFromString(record.SerializeToString())
    return keyed
