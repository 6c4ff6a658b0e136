"""Times each feature of a client library beside plain jobs on the same build.

256 callers each send a record of 200 bytes and wait, while workers or a consumer receive. The rate counts the records that
were received, so `fan-out-20` counts deliveries. The features with one caller are compared with `one-caller`, and their rate
is the inverse of their latency. Each measurement has new brokers with the default configuration.

Needs Linux, and the tools that build the chosen library. The data is kept in target/tmp, which must be on a real disk.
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
from pathlib import Path

from jobs import BUILD_TIME_MAX_S, ROOT, Figures, Side, append_json, running, usage
from jobs import CLIENTS as JOBS_CLIENTS

#: A copy of benches/features. Its builds reach the libraries, which are copied too, by relative paths.
BUILD = ROOT / "target" / "features" / "benches" / "features"
FIRST_PORT = 19600
#: The figure of `usage` that has the brokers' CPU time.
CPU = "CPU, µs per job"

FEATURES = [
    "plain",
    "partitions-48",
    "key-order",
    "key-order-64-keys",
    "key-fair",
    "rate-limit",
    "named",
    "priority",
    "delay",
    "retry",
    "fan-out-20",
    "idempotency-key",
    "atomic-2-topics",
    "pipeline",
    "group",
    "exactly-once",
    "64-kib",
    "one-caller",
    "one-caller-once",
    "round-trip",
    "call",
]

#: The features that only the Go program has. The broker alone implements the first two, and jobs.py has the others for Node.js.
ONLY_IN_GO = {"key-fair", "rate-limit", "named", "call"}

#: For each library, the commands that build its program and the one that runs it, all in BUILD.
CLIENTS: dict[str, tuple[list[str], str]] = {
    "go": (["go build -buildvcs=false -o bin/ ./..."], "bin/features"),
    "node": (JOBS_CLIENTS["node"][0], "node node/build/features.js"),
    "java": (JOBS_CLIENTS["java"][0], "java -cp java/target/classes:java/target/dependency/* Features"),
    "python": (["python3 -m venv venv", "venv/bin/pip install --quiet ../../proto/python"], "venv/bin/python features.py"),
    # Cargo builds the original sources, and shares the target directory with the broker's build.
    "rust": (
        ["cargo build --release --manifest-path ../../../../Cargo.toml --target-dir ../../.. -p mq-benches --example features"],
        "../../../release/examples/features",
    ),
}


def reference_of(feature: str) -> str:
    return "one-caller" if feature.startswith(("one-caller", "round-trip", "call")) else "plain"


def build(client: str) -> None:
    outputs = shutil.ignore_patterns("examples", "node_modules", "target")
    for directory in ("benches/features", "proto"):
        shutil.copytree(ROOT / directory, BUILD.parents[1] / directory, ignore=outputs, dirs_exist_ok=True)
    for command in CLIENTS[client][0]:
        subprocess.run(command.split(), cwd=BUILD, check=True, timeout=BUILD_TIME_MAX_S, stdout=sys.stderr)


def run_program(side: Side, feature: str, options: argparse.Namespace, data: Path) -> Figures | None:
    """Returns None if the library lacks the feature."""
    if feature in ONLY_IN_GO and options.client != "go":
        return None
    command = [*CLIENTS[options.client][1].split(), "-for", f"{options.seconds}s", feature]
    environment = os.environ | {"MQ_BROKERS": f"127.0.0.1:{side.port}"}
    with subprocess.Popen(command, cwd=BUILD, env=environment, stdout=subprocess.PIPE, text=True) as client:
        assert client.stdout
        first_line = client.stdout.readline()  # the warm-up has ended
        before_us = usage(side, data)[CPU]
        line = client.stdout.readline()
        used_us = usage(side, data)[CPU] - before_us
    if client.returncode != 0:
        raise SystemExit(f"the feature {feature} has failed with the exit status {client.returncode}")
    if first_line.strip() == "unsupported":
        return None

    result = json.loads(line)
    return {"rate": result["rate"], "left": result["left"], "cpu": used_us / max(1, result["jobs"])}


def measure(feature: str, options: argparse.Namespace) -> Figures | None:
    side = Side("mq", options.programs.resolve(), FIRST_PORT)
    with tempfile.TemporaryDirectory(dir=ROOT / "target" / "tmp") as data, running(side, options.brokers, Path(data)):
        os.sync()
        time.sleep(0.5 * options.brokers)
        return run_program(side, feature, options, Path(data))


def report(feature: str, rounds: list[dict[str, Figures]]) -> None:
    """Prints the medians. The ratio is taken within each round, so that slow changes of the machine cancel out."""
    if feature not in rounds[0]:
        print(f"{feature}: unsupported")
        return

    reference = reference_of(feature)
    ratio = statistics.median(figures[feature]["rate"] / figures[reference]["rate"] for figures in rounds)
    rate, cpu_us, left = (statistics.median(figures[feature][name] for figures in rounds) for name in ("rate", "cpu", "left"))
    print(f"{feature}: ratio {ratio:.3f} of {reference}, {rate:,.0f}/s, broker CPU {cpu_us:.1f} µs, left over {left:,.0f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path, help="the directory of a release build of mqd")
    parser.add_argument("features", nargs="*", help=f"any of {', '.join(FEATURES)}; default: all")
    parser.add_argument("--client", choices=list(CLIENTS), default="go")
    parser.add_argument("--brokers", type=int, choices=[1, 3], default=1)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=2, help="the length of a round")
    parser.add_argument("--json", type=Path, metavar="FILE", help="also append all rounds to this file")
    options = parser.parse_intermixed_args()
    if unknown := set(options.features) - set(FEATURES):
        parser.error(f"there is no feature {', '.join(sorted(unknown))}")
    chosen = options.features or FEATURES
    features = list(dict.fromkeys([*map(reference_of, chosen), *chosen]))

    build(options.client)
    (ROOT / "target" / "tmp").mkdir(exist_ok=True)
    rounds = [
        {feature: figures for feature in features if (figures := measure(feature, options))} for _ in range(options.rounds)
    ]
    for feature in features:
        report(feature, rounds)
    if options.json:
        append_json(options.json, f"{options.client}, {options.brokers}: features", rounds)


if __name__ == "__main__":
    main()
