"""Measures single jobs through mq's gRPC API and through NATS JetStream, in alternating rounds.

Each request handler enqueues one job of 200 bytes with an idempotency key and waits for the confirmation, and workers
acknowledge each job separately. The clients are in benches/jobs: generated Go stubs, or a library against NATS's client in the
same language. mq has its default configuration, and so syncs before each confirmation.
NATS runs twice: with its defaults, which do not sync, and with `sync_interval: always`. With one broker, the Node.js library is also
compared with BullMQ on a default Redis, which does not sync; in the loads with results, only with that.

Needs Linux and Go, and Node.js with redis-server or Maven for those clients. The data is kept in target/tmp, which must be on a real disk.
"""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
#: A copy of benches/jobs. Its builds reach the libraries, which are copied too, by relative paths.
BUILD = ROOT / "target" / "jobs" / "benches" / "jobs"
FIRST_PORT = 19700
BUILD_TIME_MAX_S = 900

LOADS = {
    "single": "-rate 200 -callers 1 -workers 1 -prefetch 1",
    "paced": "-rate 2000",
    "idle-workers": "-rate 1000 -workers 500 -prefetch 1",
    "many-queues": "-rate 1000 -queues 200 -workers 1 -prefetch 8",
    "full": "-callers 256",
    "full-no-keys": "-callers 256 -dedup=false",
    "results": "-callers 256 -named",
    "results-awaited": "-callers 256 -await",
}

#: For each client, the commands that build it and the one that runs it. Those for Node.js and Java have only the full loads.
CLIENTS = {
    "stubs": ([], "bin/jobs"),
    "go": ([], "bin/jobs"),
    "node": (
        [
            "npm ci --prefix ../../proto/node --ignore-scripts",
            "npm pack ../../proto/node --pack-destination node",
            "npm install --prefix node --no-save ./node/mq-client-0.1.16.tgz",
            "npm run --prefix node build",
        ],
        "node node/build/jobs.js",
    ),
    "java": (
        ["mvn --quiet --file ../../proto/java install", "mvn --quiet --file java compile dependency:copy-dependencies"],
        "java -cp java/target/classes:java/target/dependency/* Jobs",
    ),
}

#: The fields of a block device's `stat`.
WRITES_FIELD = 4
FLUSHES_FIELD = 15

Figures = dict[str, float]


@dataclass
class Side:
    """The servers of one system."""

    name: str
    #: The directory of mqd; None: the side is NATS, or BullMQ on Redis.
    programs: Path | None
    port: int
    servers: list[subprocess.Popen[bytes]] = field(default_factory=list)


def build(client: str) -> None:
    outputs = shutil.ignore_patterns("examples", "node_modules", "target")
    for directory in ("benches/jobs", "proto"):
        shutil.copytree(ROOT / directory, BUILD.parents[1] / directory, ignore=outputs, dirs_exist_ok=True)
    for command in ["go build -buildvcs=false -o bin/ . tool", *CLIENTS[client][0]]:
        subprocess.run(command.split(), cwd=BUILD, check=True, timeout=BUILD_TIME_MAX_S, stdout=sys.stderr)


def server_command(side: Side, index: int, brokers_count: int, data: Path) -> list[str]:
    port = side.port + 10 * index
    peers = [f"127.0.0.1:{side.port + 10 * other + 1}" for other in range(brokers_count)]
    if side.programs:
        command = [str(side.programs / "mqd"), "--broker-id", str(index + 1), "--data-dir", str(data / str(port))]
        command += ["--grpc-listen", f"127.0.0.1:{port}", "--peer-listen", peers[index]]
        command += ["--admin-listen", f"127.0.0.1:{port + 2}"]
        return command + (["--seeds", ",".join(peers)] if brokers_count > 1 else [])

    if side.name == "bullmq":
        return ["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--dir", str(data)]

    jetstream = {"store_dir": str(data / str(port))}
    if side.name == "nats-synced":
        jetstream["sync_interval"] = "always"
    config = {"server_name": f"n{port}", "listen": f"127.0.0.1:{port}", "jetstream": jetstream}
    if brokers_count > 1:
        config["cluster"] = {"name": side.name, "listen": peers[index], "routes": [f"nats://{peer}" for peer in peers]}
    path = data / f"{port}.conf"
    path.write_text(json.dumps(config))
    return [str(BUILD / "bin" / "nats-server"), "-c", str(path)]


@contextmanager
def running(side: Side, brokers_count: int, data: Path) -> Iterator[None]:
    try:
        for index in range(brokers_count):
            command = server_command(side, index, brokers_count, data)
            side.servers.append(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        yield
    finally:
        while side.servers:
            server = side.servers.pop()
            server.kill()
            server.wait()


def device_of(directory: Path) -> Path:
    device = directory.stat().st_dev
    return Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}")


@contextmanager
def write_limit(data: Path, writes_per_second: int) -> Iterator[Path]:
    """A cgroup that limits the writes to the disk of `data`. Yields the file that adds a process to it."""
    device = device_of(data)
    disk = (device / ".." if (device / "partition").exists() else device) / "dev"
    number = disk.read_text().strip()
    is_v1 = Path("/sys/fs/cgroup/blkio").exists()
    group = Path("/sys/fs/cgroup/blkio" if is_v1 else "/sys/fs/cgroup") / f"mq-jobs-{os.getpid()}"
    group.mkdir()
    try:
        if is_v1:
            (group / "blkio.throttle.write_iops_device").write_text(f"{number} {writes_per_second}")
        else:
            (group / "io.max").write_text(f"{number} wiops={writes_per_second}")
        yield group / "cgroup.procs"
    finally:
        group.rmdir()


def usage(side: Side, data: Path) -> Figures:
    """The CPU time of a side's servers, and what the disk has done for all processes, for each server."""
    stats = [Path(f"/proc/{server.pid}/stat").read_text().rsplit(")")[-1].split() for server in side.servers]
    ticks = sum(int(stat[11]) + int(stat[12]) for stat in stats)
    disk = (device_of(data) / "stat").read_text().split()
    return {
        "CPU, µs per job": ticks * 1e6 / os.sysconf("SC_CLK_TCK"),
        "disk writes per job": int(disk[WRITES_FIELD]) / len(side.servers),
        "disk flushes per job": int(disk[FLUSHES_FIELD]) / len(side.servers),
    }


def run_round(side: Side, load: str, options: argparse.Namespace, data: Path) -> Figures:
    flags = LOADS[load].split()
    mq = "mq" if options.client == "stubs" else "mq-library"
    peer = "bullmq" if side.name == "bullmq" else "nats"
    command = [*CLIENTS[options.client][1].split(), "-server", mq if side.programs else peer, "-for", f"{options.seconds}s", *flags]
    command += ["-address", f"127.0.0.1:{side.port}", "-replicas", str(len(side.servers))]
    os.sync()
    with subprocess.Popen(command, cwd=BUILD, stdout=subprocess.PIPE) as client:
        assert client.stdout
        client.stdout.readline()  # the warm-up has ended
        before = usage(side, data)
        line = client.stdout.readline()
        after = usage(side, data)
    if client.returncode != 0:
        raise SystemExit(f"the load {load} has failed on {side.name}")

    result = json.loads(line)
    figures = {"p50, ms": result["p50"], "p99, ms": result["p99"]} if "-rate" in flags else {"jobs/s": result["rate"]}
    return figures | {name: (after[name] - before[name]) / result["jobs"] for name in after}


def measure(load: str, sides: list[Side], options: argparse.Namespace) -> list[dict[str, Figures]]:
    with ExitStack() as stack:
        data = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=ROOT / "target" / "tmp")))
        limited = stack.enter_context(write_limit(data, options.iops)) if options.iops else None
        for side in sides:
            stack.enter_context(running(side, options.brokers, data))
            for server in side.servers if limited else []:
                assert limited
                limited.write_text(str(server.pid))

        time.sleep(2 * options.brokers)
        return [{side.name: run_round(side, load, options, data) for side in sides} for _ in range(options.rounds)]


def report(load: str, rounds: list[dict[str, Figures]]) -> None:
    """Prints each figure's median for each side, and for the other sides the ratio of mq to them."""
    for name in rounds[0]["mq"]:
        medians = {side: statistics.median(figures[side][name] for figures in rounds) for side in rounds[0]}
        cells = []
        for side, median in medians.items():
            has_ratio = side != "mq" and median > 0 and not name.startswith("disk")
            cells.append(f"{side} {median:,.2f}" + (f" (mq / this {medians['mq'] / median:.2f})" if has_ratio else ""))
        print(f"{load}, {name}: {', '.join(cells)}", flush=True)


def append_json(path: Path, name: str, rounds: list[dict[str, Figures]]) -> None:
    """Appends one line, with the members of the Rust benchmarks' reports that hold the samples."""
    rows = [
        {"what": side, "unit": unit, "samples": [figures[side][unit] for figures in rounds]}
        for side in rounds[0]
        for unit in rounds[0][side]
    ]
    with path.open("a") as file:
        print(json.dumps({"bench": "jobs", "entries": [{"name": name, "rows": rows, "notes": []}]}), file=file)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path, help="the directory of a release build of mqd")
    parser.add_argument("loads", nargs="*", help=f"any of {', '.join(LOADS)}; default: all")
    parser.add_argument("--other", type=Path, help="the directory of another build, to compare with")
    parser.add_argument("--client", choices=list(CLIENTS), default="stubs")
    parser.add_argument("--brokers", type=int, choices=[1, 3], default=1)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=3, help="the length of a round")
    parser.add_argument("--iops", type=int, help="limit the servers to so many disk writes a second; needs root")
    parser.add_argument("--without-nats", action="store_true")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also append all rounds to this file")
    options = parser.parse_intermixed_args()
    known = [load for load in LOADS if options.client in ("stubs", "go") or load.startswith("full")]
    known = [load for load in known if not load.startswith("results")]
    known += ["results", "results-awaited"] if options.client == "node" else []
    if unknown := set(options.loads) - set(known):
        parser.error(f"the client {options.client} has no load {', '.join(sorted(unknown))}")

    systems: dict[str, Path | None] = {"mq": options.programs}
    systems |= {"other": options.other} if options.other else {}
    systems |= {} if options.without_nats else {"nats": None, "nats-synced": None}
    systems |= {"bullmq": None} if options.client == "node" and options.brokers == 1 else {}
    sides = [Side(name, programs, FIRST_PORT + 50 * at) for at, (name, programs) in enumerate(systems.items())]

    build(options.client)
    (ROOT / "target" / "tmp").mkdir(exist_ok=True)
    for load in options.loads or known:
        able = [side for side in sides if not (load.startswith("results") and side.name.startswith("nats"))]
        rounds = measure(load, able, options)
        report(load, rounds)
        if options.json:
            append_json(options.json, f"{options.client}, {options.brokers}: {load}", rounds)


if __name__ == "__main__":
    main()
