"""The servers of the drill: MinIO, the clusters, and HAProxy, which leads clients to the cluster that is the primary."""

import json
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .processes import WAIT_MAX_S, Processes, wait_for

BROKERS_COUNT = 3
KEY = "the-drill-key"

PROXY_DEFAULTS = """
defaults
  mode tcp
  timeout connect 1s
  timeout client 10m
  timeout server 10m
  timeout check 5s
  default-server on-marked-down shutdown-sessions
backend primary
  option httpchk GET /primary
  default-server check inter 250ms fall 1 rise 1
"""


@dataclass(frozen=True)
class Endpoints:
    """The addresses of the proxy. Kafka's clients choose their broker, so each broker ID has its own."""

    grpc: str
    amqp: str
    kafka: list[str]


def start_store(processes: Processes) -> str:
    """Returns the URL of the store."""
    [address] = processes.addresses(1)
    (processes.directory / "minio/bucket").mkdir(parents=True)
    # By default, MinIO calls its makers and serves a console on all addresses.
    environment = dict.fromkeys(["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"], "off")
    environment |= {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": KEY, "HOME": str(processes.directory)}
    processes.start("minio", ["minio", "server", "--address", address, f"{processes.directory}/minio"], environment)
    wait_for("MinIO", lambda: "API:" in processes.log("minio").read_text())
    return f"s3://bucket/mq?endpoint=http://{address}"


class Cluster:
    def __init__(self, processes: Processes, programs: Path, name: str, store: str, proxy: Endpoints) -> None:
        self.name = name
        self.ports = {port: processes.addresses(BROKERS_COUNT) for port in ("grpc", "peer", "admin", "kafka", "amqp")}
        self._mqctl = [f"{programs}/mqctl", "-q", "-o", "json", "--brokers", ",".join(self.ports["grpc"])]

        environment = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": KEY, "MQ__LOG__SYNCFS": "false"}
        self._brokers = []
        for index in range(BROKERS_COUNT):
            broker = f"{name}-{index + 1}"
            command = [f"{programs}/mqd", f"--broker-id={index + 1}", f"--data-dir={processes.directory / broker}"]
            command += [f"--{port}-listen={addresses[index]}" for port, addresses in self.ports.items()]
            command += [f"--store={store}", f"--kafka-advertise={proxy.kafka[index]}", "--seeds", ",".join(self.ports["peer"])]
            self._brokers.append(processes.start(broker, command, environment))

        create = [*self._mqctl, "topic", "create", "probe", "-r", str(BROKERS_COUNT), "--dry-run"]
        wait_for(name, lambda: subprocess.run(create, capture_output=True, check=False).returncode == 0)

    def _printed(self, line: str) -> Any:
        return json.loads(subprocess.check_output([*self._mqctl, *line.split()], timeout=WAIT_MAX_S))

    def run(self, line: str) -> dict[str, Any]:
        """Runs mqctl, and returns the first object that it prints."""
        printed = self._printed(line)
        return dict(printed[0] if isinstance(printed, list) else printed)

    def names(self) -> set[str]:
        """The topics, which include the AMQP queues."""
        return {topic["name"] for topic in self._printed("topic list")}

    def kill(self) -> None:
        for broker in self._brokers:
            broker.kill()


def start_proxy(processes: Processes, proxy: Endpoints, clusters: list[Cluster]) -> None:
    """Only one of the clusters may be a primary. Nothing steers the proxy but the brokers' answers to its checks."""

    def section(name: str, address: str, port: str, indexes: range) -> str:
        lines = [f"listen {name}", f"  bind {address}"]
        for cluster in clusters:
            for index in indexes:
                broker = f"{cluster.name}-{index + 1}"
                lines.append(f"  server {broker} {cluster.ports[port][index]} track primary/{broker}")
        return "\n".join(lines) + "\n"

    config = PROXY_DEFAULTS
    for cluster in clusters:
        for index, address in enumerate(cluster.ports["admin"]):
            config += f"  server {cluster.name}-{index + 1} {address}\n"
    config += section("grpc", proxy.grpc, "grpc", range(BROKERS_COUNT))
    config += section("amqp", proxy.amqp, "amqp", range(BROKERS_COUNT))
    for index, address in enumerate(proxy.kafka):
        config += section(f"kafka-{index + 1}", address, "kafka", range(index, index + 1))
    path = processes.directory / "haproxy.cfg"
    path.write_text(config)
    processes.start("haproxy", ["haproxy", "-db", "-f", str(path)], {})

    # HAProxy takes a server for healthy until its first check.
    wait_for("HAProxy", lambda: len(set(re.findall(r"Server primary/(\S+) is DOWN", processes.log("haproxy").read_text()))) >= BROKERS_COUNT)
