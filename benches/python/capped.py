"""Measures brokers whose bandwidth is capped, so that the network limits them and not this machine.

    capped.py scale-out BIN_DIR    one topic's throughput on three brokers, and after growing to six
    capped.py refill BIN_DIR       the time to refill an empty disk beside a producer, at a fixed and an adaptive rate

BIN_DIR contains mqd and mqctl; debug builds suffice. Needs root, iproute2 and util-linux. The script runs in its own network,
mount and process namespaces, so the machine's network is untouched and no broker outlives it.
"""

import json
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

TOPIC = "capped"
PARTITIONS_COUNT = 24
WAIT_MAX_S = 280

SCALE_OUT_CAP_MBIT = 24
SCALE_OUT_RATIO_MIN = 1.7
ROUNDS_COUNT = 3
FULL_SPEED = "--for 8s --batch-size 16KiB --window 2MiB"

REFILL_CAP_MBIT = 80
REFILL_MIB = 400
#: The configured rate is scaled down with the cap, to the key's minimum.
REFILL_RATE = "1MiB"
PACED = f"--for {WAIT_MAX_S}s --rate 100"


def shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True, timeout=WAIT_MAX_S)


def host(broker: int) -> str:
    return f"10.0.0.{broker}"


def create_network(brokers_count: int) -> None:
    """Gives each broker a namespace on one bridge. Clients run at the bridge, without a cap."""
    shell("""mount -t tmpfs tmpfs /run
             ip link add name hub up type bridge
             ip address add 10.0.0.254/24 dev hub""")
    for broker in range(1, brokers_count + 1):
        shell(f"""ip netns add broker{broker}
                  ip link add name port{broker} up master hub type veth peer name eth0 netns broker{broker}
                  ip -n broker{broker} address add {host(broker)}/24 dev eth0
                  ip -n broker{broker} link set eth0 up
                  ip -n broker{broker} link set lo up""")


def cap(brokers_count: int, mbit: int) -> None:
    """Limits what each broker receives, and what it sends."""
    bucket = f"root tbf rate {mbit}mbit burst {max(mbit, 128)}kb latency 50ms"
    for broker in range(1, brokers_count + 1):
        shell(f"""tc qdisc replace dev port{broker} {bucket}
                  tc -n broker{broker} qdisc replace dev eth0 {bucket}""")


class Cluster:
    def __init__(self, programs: Path, directory: Path, settings: dict[str, str]) -> None:
        self.programs = programs
        self.directory = directory
        self.environment = {
            "PATH": os.environ["PATH"],
            "MQ__SECURITY__ALLOW_INSECURE_LISTENERS": "true",
            "MQ__BROKER__SHARDS": "1",
            "MQ__LIMITS__DISK_BALLAST_BYTES": "1MiB",
            "MQ__LOG__SYNCFS": "false",  # the brokers share a file system, and would sync each other's files
            "MQ__TELEMETRY__LEVEL": "error,mq_node::shards::events=off",  # a wiped broker reports each replica
            **settings,
        }
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.start(1, 2, 3)
        self.mqctl(f"topic create {TOPIC} --partitions {PARTITIONS_COUNT} --replication-factor 3")

    def start(self, *brokers: int) -> None:
        """Starts brokers, and prints their progress until they are ready."""
        seeds = ",".join(f"{host(seed)}:9651" for seed in (1, 2, 3))
        for broker in brokers:
            command = ["ip", "netns", "exec", f"broker{broker}", str(self.programs / "mqd")]
            command += ["--broker-id", str(broker), "--data-dir", str(self.directory / str(broker)), "--seeds", seeds]
            command += ["--grpc-listen", f"{host(broker)}:9650", "--peer-listen", f"{host(broker)}:9651"]
            self.processes[broker] = subprocess.Popen(command, env=self.environment, stdout=subprocess.DEVNULL)

        began = time.monotonic()
        while not all(self.mqctl("healthcheck", broker, check=False).returncode == 0 for broker in brokers):
            elapsed = time.monotonic() - began
            if elapsed > WAIT_MAX_S:
                sys.exit(f"brokers {brokers} are not ready after {WAIT_MAX_S} s")
            time.sleep(3)
            for line in self.mqctl("cluster health", check=False).stdout.splitlines():
                if "% done" in line:
                    print(f"{time.monotonic() - began:5.0f} s", *line.split(), file=sys.stderr)

    def wipe(self, *brokers: int) -> None:
        for broker in brokers:
            process = self.processes.pop(broker)
            process.kill()
            process.wait(WAIT_MAX_S)
            shutil.rmtree(self.directory / str(broker))

    def command(self, line: str, broker: int = 1) -> list[str]:
        return [str(self.programs / "mqctl"), "--brokers", f"{host(broker)}:9650", *line.split()]

    def mqctl(self, line: str, broker: int = 1, check: bool = True) -> subprocess.CompletedProcess[str]:
        ran = subprocess.run(self.command(line, broker), capture_output=True, text=True, timeout=WAIT_MAX_S, check=False)
        if check and ran.returncode != 0:
            sys.exit(f"mqctl {line}: {ran.stdout}{ran.stderr}")
        return ran


def throughput(cluster: Cluster) -> float:
    """The median of the rounds, in MB/s."""
    rounds: list[float] = []
    for _ in range(ROUNDS_COUNT):
        time.sleep(3)  # lets followers catch up, and leadership move to the preferred leaders
        report = json.loads(cluster.mqctl(f"bench produce {TOPIC} {FULL_SPEED} -o json").stdout)
        rounds.append(report["bytes_per_second"] / 1e6)
    median = statistics.median(rounds)
    print(f"{len(cluster.processes)} brokers: {median:.2f} MB/s ({min(rounds):.2f} to {max(rounds):.2f})", flush=True)
    return median


def scale_out(programs: Path, directory: Path) -> None:
    create_network(6)
    cap(6, SCALE_OUT_CAP_MBIT)
    cluster = Cluster(programs, directory, {})
    before = throughput(cluster)

    cluster.start(4, 5, 6)
    cluster.mqctl("cluster rebalance")
    ratio = throughput(cluster) / before

    verdict = "ok" if ratio >= SCALE_OUT_RATIO_MIN else "short"
    print(f"ratio at {SCALE_OUT_CAP_MBIT} Mbit/s per broker: {ratio:.2f} (target {SCALE_OUT_RATIO_MIN}: {verdict})")
    cluster.wipe(*cluster.processes)


def refill(programs: Path, directory: Path) -> None:
    create_network(3)
    for adaptive in ("true", "false"):
        settings = {"MQ__PEER__CATCH_UP_BYTES_PER_SECOND": REFILL_RATE, "MQ__PEER__CATCH_UP_ADAPTIVE": adaptive}
        cap(3, 100 * REFILL_CAP_MBIT)
        cluster = Cluster(programs, directory, settings)
        cluster.mqctl(f"bench produce {TOPIC} --records {REFILL_MIB * 16} --record-size 64KiB")
        cap(3, REFILL_CAP_MBIT)
        cluster.wipe(3)
        time.sleep(3)  # keeps the failover out of the producer's latencies

        producer = subprocess.Popen(cluster.command(f"bench produce {TOPIC} {PACED} -q -o json"), stdout=subprocess.PIPE)
        began = time.monotonic()
        cluster.start(3)
        took = time.monotonic() - began
        producer.send_signal(signal.SIGINT)
        latency = json.loads(producer.communicate(timeout=WAIT_MAX_S)[0])["ack_latency"]

        print(
            f"adaptive = {adaptive}: {REFILL_MIB} MiB in {took:.0f} s at {REFILL_CAP_MBIT} Mbit/s;",
            f"producer p50 {latency['p50_us'] / 1e3:.1f} ms, p99 {latency['p99_us'] / 1e3:.1f} ms",
            flush=True,
        )
        cluster.wipe(*cluster.processes)


def main() -> None:
    measurements = {"scale-out": scale_out, "refill": refill}
    match sys.argv[1:]:
        case [name, _] if name in measurements:
            unshare = ["unshare", "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
            with tempfile.TemporaryDirectory() as directory:
                inside = subprocess.run([*unshare, sys.executable, *sys.argv, directory], check=False)
            sys.exit(inside.returncode)
        case [name, programs, directory] if os.getpid() == 1:
            measurements[name](Path(programs), Path(directory))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
