"""Compares the Python package with Kafka's transactional client and with plain stubs, by turns. See benches/README.md."""

import os
import queue
import statistics
import sys
import time
import uuid
from collections.abc import Callable
from typing import Any

import grpc
from confluent_kafka import Consumer, Producer
from mq_client import Batch, Client, Record
from mq_client._messages import message

TURNS = 5
COUNT = 100_000
#: The records of a transaction or a call.
BATCH = 1_000
VALUES = [os.urandom(1_000) for _ in range(BATCH)]


class DoneError(Exception):
    pass


class Stopwatch:
    """Times the records after the first tenth, which includes joining a group."""

    def __init__(self) -> None:
        self.count = 0
        self.began: tuple[float, int] | None = None

    def add(self, count: int) -> None:
        self.count += count
        if self.began is None and self.count >= COUNT // 10:
            self.began = (time.monotonic(), self.count)

    def rate(self) -> float:
        assert self.began is not None
        return (self.count - self.began[1]) / (time.monotonic() - self.began[0])


def new_topic() -> str:
    topic = uuid.uuid4().hex
    client.create_topic(topic, partitions=1)
    return topic


def copy_atomically() -> float:
    target, watch = new_topic(), Stopwatch()
    last = 0

    # A batch counts when the next one comes. So the source has some more records than are timed.
    def handler(batch: Batch) -> dict[str, Any]:
        nonlocal last
        watch.add(last)
        if watch.count >= COUNT:
            raise DoneError(watch.rate())
        last = len(batch.records)
        return {target: batch.records}

    try:
        client.process(target, source, handler)
    except DoneError as done:
        return float(done.args[0])
    raise AssertionError("only the handler ends the loop")


def copy_by_transactions() -> float:
    target, watch = new_topic(), Stopwatch()
    common = {"bootstrap.servers": sys.argv[2]}
    reading = {"group.id": target, "auto.offset.reset": "earliest", "enable.auto.commit": False}
    # By default librdkafka pauses for a second whenever its queue is full, which would be all that is measured.
    consumer = Consumer(common | reading | {"fetch.queue.backoff.ms": 10})
    producer = Producer(common | {"transactional.id": target})
    producer.init_transactions()
    consumer.subscribe([source])

    while watch.count < COUNT:
        records = consumer.consume(BATCH, timeout=30)
        assert records, "the source has more"
        producer.begin_transaction()
        for record in records:
            producer.produce(target, record.value())
        producer.send_offsets_to_transaction(consumer.position(consumer.assignment()), consumer.consumer_group_metadata())
        producer.commit_transaction()
        watch.add(len(records))
    rate = watch.rate()
    consumer.close()
    return rate


def produce_with(send: Callable[[str], object]) -> float:
    topic, watch = new_topic(), Stopwatch()
    while watch.count < COUNT:
        send(topic)
        watch.add(BATCH)
    return watch.rate()


def produce_by_stub(topic: str) -> None:
    request = message("ProduceOnceRequest")
    records = [Record(value=value) for value in VALUES]
    stub = channel.unary_unary(
        "/mq.v1.ProducerService/ProduceOnce", request.SerializeToString, message("ProduceOnceResponse").FromString
    )
    stub(request(idempotency_key=uuid.uuid4().hex, topic=topic, records=records))


def consume_by_package() -> float:
    watch = Stopwatch()
    for record in client.consume(uuid.uuid4().hex, source):
        watch.add(bool(record.value))
        if watch.count == COUNT:
            return watch.rate()
    raise AssertionError("the source has more")


def consume_by_stub() -> float:
    watch, request = Stopwatch(), message("ReceiveRequest")
    requests: queue.Queue[Any] = queue.Queue()
    requests.put(request(start={"group": uuid.uuid4().hex, "topics": [source]}))
    stub = channel.stream_stream("/mq.v1.GroupService/Receive", request.SerializeToString, message("ReceiveResponse").FromString)
    responses = stub(iter(requests.get, None))
    try:
        for response in responses:
            for record in response.records:
                watch.add(bool(record.value))
                if watch.count == COUNT:
                    return watch.rate()
            requests.put(request(processed={}))
    finally:
        requests.put(None)
        responses.cancel()
    raise AssertionError("the source has more")


def compare(name: str, ours: Callable[[], float], other: Callable[[], float]) -> None:
    turns = [(ours(), other()) for _ in range(TURNS)]
    ratios = sorted(one / two for one, two in turns)
    rates = " and ".join(f"{statistics.median(rates):,.0f}" for rates in zip(*turns))
    print(f"{name}: {statistics.median(ratios):.2f} ({ratios[0]:.2f} to {ratios[-1]:.2f}); {rates} records/s", flush=True)


client = Client(sys.argv[1])
channel = grpc.insecure_channel(sys.argv[1])
source = new_topic()
for _ in range(COUNT // BATCH + 5):
    client.produce(source, VALUES)

compare("copying, atomic calls / Kafka's transactions", copy_atomically, copy_by_transactions)
compare(
    "producing, package / stubs",
    lambda: produce_with(lambda topic: client.produce(topic, VALUES)),
    lambda: produce_with(produce_by_stub),
)
compare("consuming, package / stubs", consume_by_package, consume_by_stub)
