"""A disaster recovery drill: two three-broker clusters and MinIO go through a switchover, the way back, and a failover."""

import argparse
import json
import multiprocessing
import os
import random
import socket
import subprocess
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, TextIO

import pika
from confluent_kafka import (
    Consumer,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)

PARTITIONS_COUNT = 100
TRANSACTION_RECORDS_COUNT = 10
STEPS_MAX_COUNT = 100_000
BACKUP_INTERVAL_S = 10
WAIT_MAX_S = 900
KEY = "the-drill-key"


def free_addresses(count: int) -> list[str]:
    """The IP address is not that of outgoing connections, which could otherwise take these ports."""
    with ExitStack() as stack:
        sockets = [stack.enter_context(socket.create_server(("127.62.0.1", 0))) for _ in range(count)]
        return [f"127.62.0.1:{one.getsockname()[1]}" for one in sockets]


def start(stack: ExitStack, command: list[str], environment: dict[str, str], log: Path) -> subprocess.Popen[bytes]:
    with log.open("w") as output:
        process = stack.enter_context(subprocess.Popen(command, env=os.environ | environment, stdout=output, stderr=output))
    stack.callback(process.kill)
    return process


def wait_until(holds: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_MAX_S
    while not holds():
        assert time.monotonic() < deadline, "waited in vain"
        time.sleep(0.5)


def start_store(stack: ExitStack, directory: Path) -> str:
    [address] = free_addresses(1)
    (directory / "minio/bucket").mkdir(parents=True)
    # By default, MinIO calls its makers and serves a console on all addresses.
    environment = dict.fromkeys(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"], "off")
    environment |= {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": KEY, "HOME": str(directory)}
    start(stack, ["minio", "server", "--address", address, f"{directory}/minio"], environment, directory / "minio.log")
    wait_until(lambda: "API:" in (directory / "minio.log").read_text())
    return f"s3://bucket/mq?endpoint=http://{address}"


class Cluster:
    def __init__(self, stack: ExitStack, programs: Path, directory: Path, store: str) -> None:
        free = iter(free_addresses(15))
        self.ports = {port: [next(free) for _ in range(3)] for port in ("grpc", "peer", "admin", "kafka", "amqp")}
        self.mqctl = [f"{programs}/mqctl", "-q", "-o", "json", "--brokers", ",".join(self.ports["grpc"])]
        self.kafka = {"bootstrap.servers": ",".join(self.ports["kafka"]), "log_level": 0}
        environment = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": KEY, "MQ__LOG__SYNCFS": "false"}
        self.brokers = []
        for number in range(3):
            command = [f"{programs}/mqd", f"--broker-id={number + 1}", f"--data-dir={directory}-{number}", f"--store={store}"]
            command += [f"--{port}-listen={addresses[number]}" for port, addresses in self.ports.items()]
            command += ["--seeds", ",".join(self.ports["peer"])]
            self.brokers.append(start(stack, command, environment, Path(f"{directory}-{number}.log")))
        create = [*self.mqctl, "topic", "create", "probe", "-r", "3", "--dry-run"]
        wait_until(lambda: subprocess.run(create, capture_output=True, check=False).returncode == 0)

    def run(self, line: str) -> dict[str, Any]:
        printed = json.loads(subprocess.check_output([*self.mqctl, *line.split()], timeout=WAIT_MAX_S))
        return dict(printed[0] if isinstance(printed, list) else printed)

    def channel(self) -> pika.adapters.blocking_connection.BlockingChannel:
        return pika.BlockingConnection(pika.URLParameters(f"amqp://{self.ports['amqp'][0]}")).channel()

    def consumer(self) -> Consumer:
        settings = {"auto.offset.reset": "earliest", "enable.auto.commit": False, "enable.partition.eof": True}
        return Consumer(self.kafka | settings | {"group.id": "readers", "isolation.level": "read_committed", "session.timeout.ms": 6_000})


def transact(cluster: Cluster, notes: TextIO) -> None:
    producer = Producer(cluster.kafka | {"transactional.id": str(os.getpid())})
    producer.init_transactions()
    for number in range(STEPS_MAX_COUNT):
        name = f"{os.getpid()}-{number}"
        producer.begin_transaction()
        for partition in random.sample(range(PARTITIONS_COUNT), TRANSACTION_RECORDS_COUNT):
            producer.produce("ledger", name, partition=partition)
        time.sleep(0.1)
        producer.commit_transaction()
        print("acknowledged", name, time.time(), file=notes)


def read_in_group(cluster: Cluster, notes: TextIO) -> None:
    consumer = cluster.consumer()
    consumer.subscribe(["ledger"])
    for _ in range(STEPS_MAX_COUNT):
        records = [record for record in consumer.consume(1_000, 0.5) if not record.error()]
        for record in records:
            print("processed", f"{record.partition()}@{record.offset()}", 0, file=notes)
        if records:
            consumer.commit(asynchronous=False)


def use_queue(cluster: Cluster, notes: TextIO) -> None:
    """Publishes two messages for each one that it consumes, so that the queue has a backlog."""
    channel = cluster.channel()
    channel.queue_declare("jobs", durable=True)
    channel.confirm_delivery()
    for number in range(STEPS_MAX_COUNT):
        name = f"{os.getpid()}-{number}"
        channel.basic_publish("", "jobs", name)
        print("acknowledged", name, time.time(), file=notes)
        if number % 2 and (delivery := channel.basic_get("jobs"))[0]:
            print("processed", delivery[2].decode(), 0, file=notes)
            channel.basic_ack(delivery[0].delivery_tag)
        time.sleep(0.02)


def run_client(client: Callable[[Cluster, TextIO], None], cluster: Cluster, notes: Path) -> None:
    with notes.open("a", buffering=1) as lines, suppress(KafkaException, pika.exceptions.AMQPError):
        client(cluster, lines)


@contextmanager
def under_load(cluster: Cluster, notes: Path) -> Iterator[None]:
    fork = multiprocessing.get_context("fork")
    clients = [fork.Process(target=run_client, args=(it, cluster, notes)) for it in (transact, transact, read_in_group, use_queue)]
    with ExitStack() as stack:
        for client in clients:
            client.start()
            stack.callback(client.kill)
        time.sleep(BACKUP_INTERVAL_S * (1.5 + random.random()))
        assert all(client.is_alive() for client in clients), "a client has failed"
        yield


def read_ledger(cluster: Cluster, processed: set[str]) -> set[str]:
    """Returns the transactions, after checking that each is whole and that the group skips no record."""
    consumer = cluster.consumer()
    partitions = [TopicPartition("ledger", number, 0) for number in range(PARTITIONS_COUNT)]
    committed = {it.partition: it.offset for it in consumer.committed(partitions, WAIT_MAX_S)}
    assert max(committed.values()) > 0, "the group has no offsets"
    consumer.assign(partitions)
    counts: Counter[str] = Counter()
    ended: set[int] = set()
    while len(ended) < PARTITIONS_COUNT:
        record = consumer.poll(WAIT_MAX_S)
        if record.error():
            assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
            ended.add(record.partition())
            continue
        counts[record.value().decode()] += 1
        place = f"{record.partition()}@{record.offset()}"
        assert record.offset() >= committed[record.partition()] or place in processed, f"the group skips {place}"
    consumer.close()
    assert set(counts.values()) == {TRANSACTION_RECORDS_COUNT}, "a transaction is split"
    return set(counts)


def missing_times(cluster: Cluster, notes: Path) -> list[float]:
    """When each transaction or message was acknowledged that the cluster lacks."""
    lines = [line.split() for line in notes.read_text().splitlines()]
    processed = {name for kind, name, _ in lines if kind == "processed"}
    found = read_ledger(cluster, processed) | processed
    channel = cluster.channel()
    for method, _, body in channel.consume("jobs", inactivity_timeout=2):
        if not method:
            break
        found.add(body.decode())
    channel.connection.close()
    acknowledged = {name: float(at) for kind, name, at in lines if kind == "acknowledged"}
    missing = [at for name, at in acknowledged.items() if name not in found]
    print(f"  {len(missing)} of {len(acknowledged)} acknowledged transactions and messages are missing; no transaction is split")
    return missing


def follow(primary: Cluster, standby: Cluster) -> None:
    primary.run(f"backup enable --every {BACKUP_INTERVAL_S}s --keep 1h")
    primary.run("backup create")
    begun = time.monotonic()
    started = standby.run(f"standby start --archive {primary.run('backup status')['archive_id']} --replace --yes")
    print(f"first copy of {started['backup']['size_bytes'] / 1e6:.0f} MB: {time.monotonic() - begun:.1f} s")


def switch_over(primary: Cluster, standby: Cluster, notes: Path) -> None:
    follow(primary, standby)
    with under_load(primary, notes):
        begun = time.monotonic()
        standby.run(f"standby promote --min-backup {primary.run('standby hand-over --yes')['backup']['number']}")
        print(f"switchover: {time.monotonic() - begun:.1f} s")
    assert not missing_times(standby, notes)


def fail_over(primary: Cluster, standby: Cluster, notes: Path) -> None:
    follow(primary, standby)
    with under_load(primary, notes):
        for broker in primary.brokers:
            broker.kill()
        killed_at = time.time()
    standby.run("standby promote")
    print(f"promotion after the primary was killed: {time.time() - killed_at:.1f} s")
    print(f"  the oldest of them is from {killed_at - min(missing_times(standby, notes), default=killed_at):.1f} s before the kill")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory with mqd and mqctl")
    parser.add_argument("--megabytes", type=int, default=500, help="the data before the failover; needs seven times the space")
    arguments = parser.parse_args()
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        store, notes = start_store(stack, directory), directory / "notes"
        first, second = (Cluster(stack, arguments.programs, directory / name, store) for name in ("first", "second"))
        first.run(f"topic create ledger -p {PARTITIONS_COUNT}")
        switch_over(first, second, notes)
        switch_over(second, first, notes)
        first.run(f"bench produce bulk --create -p 12 -n {arguments.megabytes * 1_000_000 // 1_024}")
        fail_over(first, second, notes)


if __name__ == "__main__":
    main()
