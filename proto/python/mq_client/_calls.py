"""The unary calls: for each, its request and what to make of the response. Both clients send these."""

from __future__ import annotations

import re
import uuid
from collections.abc import Callable, Iterable, Mapping
from datetime import datetime
from typing import Any

from ._errors import log, of_item
from ._hooks import HookedSend, SendHook
from ._messages import Batch, Records, Stored, as_records, message, origin, replace_headers, with_origin

#: The broker's limit of lock tokens in one request.
TOKENS_MAX = 10_000
#: The header with which locks outside a session outlast the restart of a broker.
KEEP_LOCKS = ("mq-keep-locks", "true")
#: A key that `ProduceOnce.move_to` has made up.
_KEY_WITH_PARTITION = re.compile(r"mq-partition-([0-9]{1,9})-[0-9a-f]{32}")


class Call[T]:
    def __init__(
        self, method: str, request: Any, result: Callable[[Any], T], wait: float = 0.0, *, is_idempotent: bool = True
    ) -> None:
        self.method = method
        #: Encoded at once, so that `process` does it while the call before is under way.
        self.request: bytes = request.SerializeToString()
        #: May raise the error of an item, which counts as that of the attempt.
        self.result = result
        #: How long the broker may hold the call, in seconds.
        self.wait = wait
        #: False if the call must not be repeated once an attempt may have been carried out.
        self.is_idempotent = is_idempotent
        self.headers: list[tuple[str, str]] = []
        self.idempotency_key: str | None = getattr(request, "idempotency_key", None)


class Write(Call[Stored]):
    """A call that stores records, which pass through the send hook first."""

    def __init__(self, method: str, request: Any, writes: Iterable[Any], hook: SendHook | None) -> None:
        #: Whoever makes or drops the call must report its outcome here.
        self.hooked = HookedSend(hook)
        for write in writes:
            self.hooked.add(write.topic, write.records)
        super().__init__(method, request, _stored)


class ProduceOnce(Write):
    """The call of `produce`."""

    def __init__(self, request: Any, is_key_made_up: bool, hook: SendHook | None) -> None:
        super().__init__("ProducerService.ProduceOnce", request, [request], hook)
        self._message = request
        self.topic: str = request.topic
        #: Whether the library may choose the partition of the records without a key.
        self.is_steered = is_key_made_up and not request.partitions and not all(it.HasField("key") for it in request.records)
        #: None: the idempotency key selects it.
        self.keyless_partition: int | None = None

        if not request.partitions and (named := _KEY_WITH_PARTITION.fullmatch(request.idempotency_key)):
            self._name_partition(int(named[1]))

    def has_record_keys(self) -> bool:
        return any(record.HasField("key") for record in self._message.records)

    def move_to(self, partition: int) -> None:
        """Makes this another call. Its key names the partition, so that a repeat with an error's key goes there too."""
        self.idempotency_key = self._message.idempotency_key = f"mq-partition-{partition}-{uuid.uuid4().hex}"
        self._name_partition(partition)

    def _name_partition(self, partition: int) -> None:
        self.keyless_partition = partition
        self._message.partitions[:] = [-1 if record.HasField("key") else partition for record in self._message.records]
        self.request = self._message.SerializeToString()


def create_topic(topic: str, partitions: int, configs: Mapping[str, str] | None, replicas: int) -> Call[None]:
    request = message("CreateTopicRequest")(topic=topic, partition_count=partitions, replication_factor=replicas, configs=configs)
    return Call("AdminService.CreateTopic", request, lambda _: None)


def create_queue(group: str, topic: str, configs: Mapping[str, str] | None) -> Call[None]:
    return Call(
        "QueueService.ConfigureQueue", message("ConfigureQueueRequest")(group=group, topic=topic, set=configs), lambda _: None
    )


def offset_at(topic: str, partition: int, when: datetime | None) -> Call[int]:
    request = message("ListOffsetsRequest")()
    spec = request.partitions.add(topic_partition={"topic": topic, "partition": partition}, spec={"anchor": "ANCHOR_LATEST"}).spec
    if when is not None:
        spec.time.FromMicroseconds(round(when.timestamp() * 1_000_000))

    def offset(response: Any) -> int:
        if response.offsets[0].HasField("error"):
            raise of_item(response.offsets[0].error)
        return int(response.offsets[0].offset)

    return Call("ConsumerService.ListOffsets", request, offset)


def committed_count(group: str, topic: str, partition_count: int) -> Call[int]:
    """Returns for how many partitions the group has an offset."""
    partitions = [{"topic": topic, "partition": partition} for partition in range(partition_count)]
    request = message("FetchOffsetsRequest")(group=group, partitions=partitions)
    return Call("GroupService.FetchOffsets", request, lambda response: len(response.offsets))


def check_topic(topic: str) -> Call[None]:
    """Fails if the topic does not exist. Unlike DescribeTopic, the call asks no other broker."""
    request = message("DescribeConfigsRequest")(scope="CONFIG_SCOPE_TOPIC", name=topic, keys=["cleanup.policy"])
    return Call("AdminService.DescribeConfigs", request, lambda _: None)


def describe_topic(topic: str, result: Callable[[Any], Any] = lambda described: described) -> Call[Any]:
    """Returns what `result` makes of the message mq.v1.Topic."""
    request = message("DescribeTopicRequest")(topic=topic)
    return Call("AdminService.DescribeTopic", request, lambda response: result(response.topic))


def init_producer() -> Call[Any]:
    """Returns the message mq.v1.ProducerIdentity."""

    def identity(response: Any) -> Any:
        return message("ProducerIdentity")(producer_id=response.producer_id, producer_epoch=response.producer_epoch)

    return Call("ProducerService.InitProducer", message("InitProducerRequest")(), identity)


def append(topic: str, partition: int, records: list[bytes], identity: Any) -> Call[int]:
    """Takes encoded records, and returns the offset of the first record."""
    request = message("EncodedProduceRequest")(topic=topic, partition=partition, records=records, producer=identity)
    return Call("ProducerService.Produce", request, lambda response: response.partitions[0].base_offset)


def produce(
    topic: str,
    records: Records,
    key: bytes | str | None,
    partition: int | None,
    idempotency_key: str | None,
    headers: Mapping[str, int],
    hook: SendHook | None,
) -> Write:
    request = message("ProduceOnceRequest")(
        idempotency_key=_or_random(idempotency_key),
        topic=topic,
        records=as_records(records, key),
        partitions=None if partition is None else [partition],
    )
    for record in request.records if headers else ():
        replace_headers(record, headers)
    return ProduceOnce(request, is_key_made_up=idempotency_key is None, hook=hook)


def atomic(writes: Mapping[str, Records], commit: Any, idempotency_key: str | None, hook: SendHook | None) -> Write:
    if not hasattr(writes, "items"):
        raise TypeError(f"the records to write have the type {type(writes).__name__}; expected a dict by topic, or {{}}")
    request = message("ProduceAtomicRequest")(idempotency_key=_or_random(idempotency_key), commit=commit)
    for topic, records in writes.items():
        request.writes.add(topic=topic, records=as_records(records))
    return Write("ProducerService.ProduceAtomic", request, request.writes, hook)


def offsets(group: str | None, next_offsets: Mapping[tuple[str, int], int] | None) -> Any:
    """The message mq.v1.GroupOffsets, without a member, or None."""
    if next_offsets is None:
        if group is not None:
            log.warning("group=%r has no effect without offsets; nothing is committed", group)
        return None
    commit = message("GroupOffsets")(group=group)
    for (topic, partition), offset in next_offsets.items():
        commit.offsets.add(topic_partition={"topic": topic, "partition": partition}, next_offset=offset)
    return commit


def fetch(topic: str, partition: int, offset: int, wait: float) -> Call[Batch]:
    request = message("FetchRequest")(max_wait_ms=int(wait * 1000))
    request.partitions.add(topic_partition={"topic": topic, "partition": partition}, start={"offset": offset})

    def batch(response: Any) -> Batch:
        for fetched in response.partitions:
            if fetched.HasField("error"):
                raise of_item(fetched.error)
            return Batch(topic, partition, with_origin(fetched.records, origin(fetched.topic_partition)), fetched.next_offset)
        return Batch(topic, partition, [], offset)

    return Call("ConsumerService.Fetch", request, batch, wait)


def acknowledge(group: str, acks: list[Any]) -> Call[list[str]]:
    """Returns why acks have failed for good."""

    def failures(response: Any) -> list[str]:
        errors = [of_item(failure.error) for failure in response.failures]
        for error in errors:
            if error.may_pass:
                raise error
        return [error.message for error in errors]

    return Call("QueueService.Acknowledge", message("AcknowledgeRequest")(group=group, acks=acks), failures)


def _or_random(idempotency_key: str | None) -> str:
    return uuid.uuid4().hex if idempotency_key is None else idempotency_key


def _stored(response: Any) -> Stored:
    return Stored(response.partitions, response.offsets, response.is_repeat)
