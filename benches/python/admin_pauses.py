"""Prints the longest pause of one topic while thousands of partitions of another are created, written, added and deleted.

The Kafka requests are encoded by hand, since a client library's own work for so many partitions would be measured too.
"""

import argparse
import multiprocessing
import socket
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from multiprocessing.sharedctypes import Synchronized
from pathlib import Path

PRODUCE, METADATA = 0, 3
PROBED_PARTITIONS_COUNT = 3
PROBE_INTERVAL_S = 0.01
POLL_INTERVAL_S = 0.5
WAIT_MAX_S = 120
# Checkpoints, the closing of idle logs and deletions follow a step by some seconds, and count towards it.
SETTLING_S = 7


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def encode_batch() -> bytes:
    """A batch with one record, whose value is one byte."""
    now_ms = int(time.time() * 1_000)
    checked = struct.pack(">hiqqqhii", 0, 0, now_ms, now_ms, -1, -1, -1, 1) + b"\x0e\0\0\0\x01\x02x\0"
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


class Client:
    """A connection to each broker. `ports` has their Kafka ports, by broker ID."""

    def __init__(self, ports: dict[int, int]) -> None:
        self.batch = encode_batch()
        self.streams = {broker: socket.create_connection(("127.0.0.1", port), WAIT_MAX_S).makefile("rwb") for broker, port in ports.items()}

    def call(self, broker: int, key: int, version: int, body: bytes) -> bytes:
        stream = self.streams[broker]
        stream.write(struct.pack(">ihhih", len(body) + 10, key, version, 0, 0) + body)
        stream.flush()
        return stream.read(int.from_bytes(stream.read(4), "big"))[4:]

    def leaders(self, topic: str) -> dict[int, int]:
        """The leader of each partition that has one."""
        response = self.call(1, METADATA, 1, struct.pack(">i", 1) + string(topic))
        at = response.index(string(topic)) + len(string(topic)) + 5
        leaders = {}
        while at < len(response):
            _, partition, leader, replicas_count = struct.unpack_from(">hiii", response, at)
            at += 14 + 4 * replicas_count
            at += 4 + 4 * struct.unpack_from(">i", response, at)[0]
            if leader in self.streams:
                leaders[partition] = leader
        return leaders

    def produce(self, broker: int, topic: str, partitions: list[int]) -> set[int]:
        """Returns the partitions that have acknowledged their record."""
        head = struct.pack(">hhii", -1, -1, WAIT_MAX_S * 1_000, 1) + string(topic) + struct.pack(">i", len(partitions))
        batches = b"".join(struct.pack(">ii", partition, len(self.batch)) + self.batch for partition in partitions)
        results = self.call(broker, PRODUCE, 3, head + batches)[8 + len(string(topic)) : -4]
        return {partition for partition, error, _, _ in struct.iter_unpack(">ihqq", results) if not error}

    def write_to_each(self, topic: str, partitions: range, retry_interval_s: float) -> None:
        missing = set(partitions)
        deadline = time.monotonic() + WAIT_MAX_S
        while missing:
            leaders = self.leaders(topic)
            for broker in self.streams:
                if led := [partition for partition in missing if leaders.get(partition) == broker]:
                    missing -= self.produce(broker, topic, led)
            if time.monotonic() > deadline:
                raise TimeoutError(f"{len(missing)} partitions of {topic} have accepted no record")
            if missing:
                time.sleep(retry_interval_s)

    def await_leaders(self, topic: str, partitions_count: int) -> None:
        deadline = time.monotonic() + WAIT_MAX_S
        while len(self.leaders(topic)) < partitions_count:
            if time.monotonic() > deadline:
                raise TimeoutError(f"some partitions of {topic} have no leader")
            time.sleep(POLL_INTERVAL_S)


def probe(ports: dict[int, int], partition: int, longest_s: "Synchronized[float]") -> None:
    client = Client(ports)
    while True:
        begun = time.monotonic()
        client.write_to_each("probed", range(partition, partition + 1), PROBE_INTERVAL_S)
        with longest_s.get_lock():
            longest_s.value = max(longest_s.value, time.monotonic() - begun)
        time.sleep(PROBE_INTERVAL_S)


@contextmanager
def new_cluster(programs: Path, brokers_count: int, directory: Path) -> Iterator[tuple[list[str], dict[int, int]]]:
    """Yields the command for mqctl, and the Kafka ports."""
    brokers = range(1, brokers_count + 1)
    names = ("grpc", "kafka", "peer", "admin")
    with ExitStack() as stack:
        sockets = {(broker, name): stack.enter_context(socket.create_server(("127.0.0.1", 0))) for broker in brokers for name in names}
        ports = {key: one.getsockname()[1] for key, one in sockets.items()}
    seeds = ",".join(f"127.0.0.1:{ports[broker, 'peer']}" for broker in brokers)

    with ExitStack() as stack:
        processes = {}
        for broker in brokers:
            command = [f"{programs}/mqd", f"--broker-id={broker}", f"--data-dir={directory}/{broker}"]
            command += [f"--seeds={seeds}"] if brokers_count > 1 else []
            command += [f"--{name}-listen=127.0.0.1:{ports[broker, name]}" for name in names]
            log = stack.enter_context((directory / f"{broker}.log").open("w"))
            processes[broker] = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log))
            stack.callback(processes[broker].kill)

        mqctl = [f"{programs}/mqctl", "-q", "--brokers"]
        for broker in brokers:
            deadline = time.monotonic() + WAIT_MAX_S
            while subprocess.run([*mqctl, f"127.0.0.1:{ports[broker, 'grpc']}", "healthcheck"], capture_output=True, check=False).returncode:
                if time.monotonic() > deadline or processes[broker].poll() is not None:
                    raise RuntimeError((directory / f"{broker}.log").read_text()[-2_000:])
                time.sleep(POLL_INTERVAL_S)

        patience = ["-X", f"request.timeout.ms={WAIT_MAX_S * 1_000}"]
        kafka_ports = {broker: ports[broker, "kafka"] for broker in brokers}
        yield [*mqctl, f"127.0.0.1:{ports[1, 'grpc']}", *patience], kafka_ports


def measure(mqctl: list[str], ports: dict[int, int], count: int) -> None:
    client = Client(ports)

    def change(arguments: str, leaders_count: int) -> None:
        subprocess.run([*mqctl, "topic", *arguments.split()], check=True, stdout=subprocess.DEVNULL)
        if leaders_count:
            client.await_leaders("wide", leaders_count)

    change(f"create probed --partitions {PROBED_PARTITIONS_COUNT}", 0)
    client.write_to_each("probed", range(PROBED_PARTITIONS_COUNT), POLL_INTERVAL_S)
    longest_s = multiprocessing.Value("d", 0.0)
    probes = [multiprocessing.Process(target=probe, args=(ports, n, longest_s), daemon=True) for n in range(PROBED_PARTITIONS_COUNT)]
    for process in probes:
        process.start()

    steps: dict[str, Callable[[], None]] = {
        "nothing": lambda: None,
        f"create {count}": lambda: change(f"create wide --partitions {count}", count),
        "first write": lambda: client.write_to_each("wide", range(count), POLL_INTERVAL_S),
        f"grow by {count // 2}": lambda: change(f"alter wide --partitions {count + count // 2}", count + count // 2),
        "delete": lambda: change("delete wide --purge --yes", 0),
    }
    print(f"{'step':<16}{'took':>10}{'longest pause':>16}")
    for name, step in steps.items():
        longest_s.value = 0.0
        begun = time.monotonic()
        step()
        took_s = time.monotonic() - begun
        time.sleep(SETTLING_S)

        # A pause that still lasts belongs to this step too.
        client.write_to_each("probed", range(PROBED_PARTITIONS_COUNT), PROBE_INTERVAL_S)
        time.sleep(POLL_INTERVAL_S)
        assert all(process.is_alive() for process in probes), "a probe has failed"
        print(f"{name:<16}{took_s:>8.1f} s{longest_s.value * 1_000:>13.0f} ms", flush=True)
    for process in probes:
        process.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory with mqd and mqctl")
    parser.add_argument("--brokers", type=int, default=1)
    parser.add_argument("--partitions", type=int, default=6_000)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory, new_cluster(arguments.programs, arguments.brokers, Path(directory)) as (mqctl, ports):
        measure(mqctl, ports, arguments.partitions)


if __name__ == "__main__":
    main()
