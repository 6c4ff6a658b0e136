"""Compares the rate of `mqctl mirror` with MirrorMaker 2's, and times an idle pass over many partitions."""

import argparse
import json
import random
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from confluent_kafka import Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

PARTITIONS_COUNT = 8
VALUE_BYTES = 1_000
WAIT_MAX_S = 100
POLL_PAUSE_S = 0.05
# With its default batches of 16 KiB, MirrorMaker would mostly wait for acknowledgements.
MIRROR_MAKER_SETTINGS = """
clusters = kafka, mq
kafka->mq.enabled = true
kafka.consumer.isolation.level = read_committed
mq.producer.batch.size = 524288
mq.producer.max.request.size = 8388608
emit.heartbeats.enabled = false
emit.checkpoints.enabled = false
sync.topic.acls.enabled = false
offset-syncs.topic.location = target
replication.factor = 1
checkpoints.topic.replication.factor = 1
heartbeats.topic.replication.factor = 1
offset-syncs.topic.replication.factor = 1
config.storage.replication.factor = 1
offset.storage.replication.factor = 1
status.storage.replication.factor = 1
"""


@dataclass
class Broker:
    mqctl: list[str]
    kafka_address: str
    directory: Path


@contextmanager
def running(command: list[str], log: Path) -> Iterator[None]:
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            yield
        except Exception:
            print(log.read_text()[-2_000:])
            raise
        finally:
            process.kill()


@contextmanager
def new_broker(programs: Path) -> Iterator[Broker]:
    with ExitStack() as stack:
        sockets = {port: stack.enter_context(socket.create_server(("127.0.0.1", 0))) for port in ("grpc", "kafka", "peer", "admin")}
        addresses = {port: f"127.0.0.1:{one.getsockname()[1]}" for port, one in sockets.items()}
    listeners = [f"--{port}-listen={address}" for port, address in addresses.items()]
    with (
        tempfile.TemporaryDirectory() as directory,
        running([f"{programs}/mqd", f"--data-dir={directory}/data", *listeners], Path(directory, "mqd.log")),
    ):
        connect(addresses["kafka"]).list_topics(timeout=WAIT_MAX_S)
        yield Broker([f"{programs}/mqctl", "--brokers", addresses["grpc"]], addresses["kafka"], Path(directory))


def connect(address: str) -> AdminClient:
    return AdminClient({"bootstrap.servers": address, "log_level": 0})


def create(admin: AdminClient, topic: str, partitions_count: int) -> None:
    admin.create_topics([NewTopic(topic, partitions_count)])[topic].result(WAIT_MAX_S)


def fill(address: str, topic: str, partitions_count: int, records_count: int, codec: str) -> None:
    """Half of each value is random, so it compresses to about half its size."""
    producer = Producer({"bootstrap.servers": address, "compression.type": codec, "enable.idempotence": True, "linger.ms": 50})
    for number in range(records_count):
        producer.produce(topic, random.randbytes(VALUE_BYTES // 2).ljust(VALUE_BYTES), partition=number % partitions_count)
        if (records_count - number) % 50_000 == 1 and producer.flush(WAIT_MAX_S):
            raise TimeoutError(f"could not fill {topic}")


def time_mirror(source: str, target: Broker, topic: str, records_count: int) -> float:
    """The seconds from the start of mqctl to its exit."""
    begun = time.monotonic()
    printed = subprocess.check_output([*target.mqctl, "-q", "mirror", f"--from=kafka://{source}", topic, "-o", "json"], timeout=WAIT_MAX_S)
    elapsed_s = time.monotonic() - begun
    assert sum(partition["copied_records"] for partition in json.loads(printed)["partitions"]) == records_count
    return elapsed_s


def mirror_maker_rate(jars: Path, source: str, target: Broker, topic: str, codec: str, records_count: int) -> float:
    """Records per second, from the first ones that arrive in mq."""
    config = target.directory / "mm2.properties"
    config.write_text(
        f"{MIRROR_MAKER_SETTINGS}kafka.bootstrap.servers = {source}\nmq.bootstrap.servers = {target.kafka_address}\n"
        f"kafka->mq.topics = {topic}\nmq.producer.compression.type = {codec}\n"
    )
    admin = connect(target.kafka_address)
    create(admin, f"kafka.{topic}", PARTITIONS_COUNT)
    ends = {TopicPartition(f"kafka.{topic}", index): OffsetSpec.latest() for index in range(PARTITIONS_COUNT)}

    def wait_for(count_min: int) -> tuple[int, float]:
        deadline = time.monotonic() + WAIT_MAX_S
        while time.monotonic() < deadline:
            time.sleep(POLL_PAUSE_S)
            count = sum(end.result(WAIT_MAX_S).offset for end in admin.list_offsets(ends).values())
            if count >= count_min:
                return count, time.monotonic()
        raise TimeoutError(f"MirrorMaker has not copied {count_min} records")

    java = ["java", "-Xms1g", "-Xmx1g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", f"{jars}/*"]
    with running([*java, "org.apache.kafka.connect.mirror.MirrorMaker", str(config)], target.directory / "mm2.log"):
        first_count, begun = wait_for(1)
        last_count, ended = wait_for(records_count)
    assert first_count < last_count == records_count, f"cannot measure from {first_count} to {last_count} records"
    return (last_count - first_count) / (ended - begun)


def compare(programs: Path, jars: Path, kafka: str, codec: str, megabytes: int) -> None:
    topic, records_count = f"mirror-{codec}-{time.time_ns()}", megabytes * 1_000_000 // VALUE_BYTES
    admin = connect(kafka)
    create(admin, topic, PARTITIONS_COUNT)
    try:
        fill(kafka, topic, PARTITIONS_COUNT, records_count, codec)
        with new_broker(programs) as target:
            ours = megabytes / time_mirror(kafka, target, topic, records_count)
            theirs = mirror_maker_rate(jars, kafka, target, topic, codec, records_count) * VALUE_BYTES / 1e6
    finally:
        admin.delete_topics([topic])[topic].result(WAIT_MAX_S)
    print(f"compression {codec:4}   mirror {ours:6.1f} MB/s   MirrorMaker 2 {theirs:6.1f} MB/s   ratio {ours / theirs:.2f}", flush=True)


def time_idle_pass(programs: Path, partitions_count: int) -> None:
    """Each partition has one record, so that the mirror has a checkpoint to resume from."""
    with new_broker(programs) as source, new_broker(programs) as target:
        create(connect(source.kafka_address), "wide", partitions_count)
        fill(source.kafka_address, "wide", partitions_count, partitions_count, "none")
        first_s = time_mirror(source.kafka_address, target, "wide", partitions_count)
        idle_s = time_mirror(source.kafka_address, target, "wide", 0)
        print(f"{partitions_count} partitions   first pass {first_s:.2f} s   idle pass {idle_s:.2f} s", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory of mqd and mqctl")
    parser.add_argument("jars", type=Path, help="the directory of MirrorMaker's jars")
    parser.add_argument("kafka", help="HOST:PORT of a Kafka broker that you have started")
    parser.add_argument("--megabytes", type=int, default=300, help="for each codec, before compression")
    parser.add_argument("--partitions", type=int, default=10_000, help="for the idle pass")
    arguments = parser.parse_args()
    for codec in ("none", "lz4"):
        compare(arguments.programs, arguments.jars, arguments.kafka, codec, arguments.megabytes)
    time_idle_pass(arguments.programs, arguments.partitions)


if __name__ == "__main__":
    main()
