"""Compares the Python package with aiokafka and confluent-kafka on one broker, by turns. See benches/README.md."""

import asyncio
import gc
import os
import statistics
import sys
import time
import uuid
from collections.abc import Callable, Iterator

import aiokafka
import confluent_kafka
from mq_client import AsyncClient, Client

GRPC, KAFKA = sys.argv[1:3]
VALUE = os.urandom(int(sys.argv[3]) if len(sys.argv) > 3 else 100)
TURNS = 5
PARTITIONS = 4
SEND_COUNT = 50_000
READ_COUNT = 300_000
POLL_COUNT = 500
LINGER_MS = 5
#: How long a poll waits, in seconds.
PATIENCE = 30


class Stopwatch:
    """Times the records after the first tenth, which includes joining a group."""

    def __init__(self) -> None:
        self.count = 0
        self.untimed_count = 0
        self.began = 0.0

    def add(self, size_bytes: int) -> None:
        assert size_bytes, "the topic has more"
        self.count += size_bytes // len(VALUE)
        if self.untimed_count < READ_COUNT // 10:
            self.untimed_count = self.count
            self.began = time.monotonic()

    def rate(self) -> float:
        return (self.count - self.untimed_count) / (time.monotonic() - self.began)


def keys() -> Iterator[bytes]:
    return (b"key-%d" % number for number in range(SEND_COUNT))


def send_by_threads(topic: str) -> float:
    with Client(GRPC) as client, client.producer(linger=LINGER_MS / 1000) as producer:
        producer.send(topic, VALUE).result()
        began = time.monotonic()
        for key in keys():
            producer.send(topic, VALUE, key=key)
        producer.flush()
        return SEND_COUNT / (time.monotonic() - began)


async def send_by_asyncio(topic: str) -> float:
    async with AsyncClient(GRPC) as client, client.producer(linger=LINGER_MS / 1000) as producer:
        await (await producer.send(topic, VALUE))
        began = time.monotonic()
        for key in keys():
            await producer.send(topic, VALUE, key=key)
        await producer.flush()
        return SEND_COUNT / (time.monotonic() - began)


async def send_by_aiokafka(topic: str) -> float:
    # The default batches of 16 KiB would make aiokafka wait for the disk more often than the others.
    settings = {"enable_idempotence": True, "linger_ms": LINGER_MS, "max_batch_size": 256 << 10}
    async with aiokafka.AIOKafkaProducer(bootstrap_servers=KAFKA, **settings) as producer:
        await producer.send_and_wait(topic, VALUE)
        began = time.monotonic()
        for key in keys():
            await producer.send(topic, VALUE, key=key)
        await producer.flush()
        return SEND_COUNT / (time.monotonic() - began)


def send_by_confluent(topic: str) -> float:
    producer = confluent_kafka.Producer({"bootstrap.servers": KAFKA, "enable.idempotence": True, "linger.ms": LINGER_MS})
    producer.produce(topic, VALUE)
    producer.flush(PATIENCE)
    began = time.monotonic()
    for key in keys():
        producer.produce(topic, VALUE, key=key)
    assert producer.flush(PATIENCE) == 0
    return SEND_COUNT / (time.monotonic() - began)


def poll_by_threads(topic: str) -> float:
    watch = Stopwatch()
    with Client(GRPC) as client, client.consume(uuid.uuid4().hex, topic) as consumer:
        while watch.count < READ_COUNT:
            watch.add(sum(len(record.value) for record in consumer.poll(POLL_COUNT, PATIENCE)))
        return watch.rate()


async def poll_by_asyncio(topic: str) -> float:
    watch = Stopwatch()
    async with AsyncClient(GRPC) as client, client.consume(uuid.uuid4().hex, topic) as consumer:
        while watch.count < READ_COUNT:
            watch.add(sum(len(record.value) for record in await consumer.poll(POLL_COUNT, PATIENCE)))
        return watch.rate()


async def poll_by_aiokafka(topic: str) -> float:
    watch = Stopwatch()
    # By default, a fetch for a partition that is drained holds up the others for 500 ms.
    settings = {"group_id": uuid.uuid4().hex, "auto_offset_reset": "earliest", "fetch_max_wait_ms": 10}
    async with aiokafka.AIOKafkaConsumer(topic, bootstrap_servers=KAFKA, **settings) as consumer:
        while watch.count < READ_COUNT:
            batches = await consumer.getmany(timeout_ms=PATIENCE * 1000, max_records=POLL_COUNT)
            watch.add(sum(len(record.value) for records in batches.values() for record in records))
        return watch.rate()


def poll_by_confluent(topic: str) -> float:
    watch = Stopwatch()
    # By default librdkafka pauses for a second whenever its queue is full.
    settings = {"group.id": uuid.uuid4().hex, "auto.offset.reset": "earliest", "fetch.queue.backoff.ms": 10}
    consumer = confluent_kafka.Consumer({"bootstrap.servers": KAFKA, "fetch.wait.max.ms": 10, **settings})
    consumer.subscribe([topic])
    while watch.count < READ_COUNT:
        watch.add(sum(len(record.value()) for record in consumer.consume(POLL_COUNT, PATIENCE)))
    rate = watch.rate()
    consumer.close()
    return rate


def new_topic() -> str:
    topic = uuid.uuid4().hex
    with Client(GRPC) as client:
        client.create_topic(topic, PARTITIONS)
    return topic


def compare(title: str, clients: dict[str, Callable[[], float]]) -> None:
    rates: dict[str, list[float]] = {name: [] for name in clients}
    for _ in range(TURNS):
        for name, measure in clients.items():
            gc.collect()
            rates[name].append(measure())

    print(f"{title} of {len(VALUE)} bytes: records/s, and the ratio to aiokafka")
    for name, own in rates.items():
        ratios = sorted(rate / other for rate, other in zip(own, rates["aiokafka"]))
        spread = f"{ratios[0]:.2f} to {ratios[-1]:.2f}"
        print(f"  {name:<16}{statistics.median(own):>10,.0f}  {statistics.median(ratios):.2f} ({spread})", flush=True)


target = new_topic()
compare(
    "single sends",
    {
        "Client": lambda: send_by_threads(target),
        "AsyncClient": lambda: asyncio.run(send_by_asyncio(target)),
        "aiokafka": lambda: asyncio.run(send_by_aiokafka(target)),
        "confluent-kafka": lambda: send_by_confluent(target),
    },
)
compare(
    f"polls for {POLL_COUNT} records",
    {
        "Client": lambda: poll_by_threads(target),
        "AsyncClient": lambda: asyncio.run(poll_by_asyncio(target)),
        "aiokafka": lambda: asyncio.run(poll_by_aiokafka(target)),
        "confluent-kafka": lambda: poll_by_confluent(target),
    },
)
