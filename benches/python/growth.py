"""Shows whether the cost of a job depends on the shape of its queue.

500 jobs a second go to queues of a usual shape, and then to those in which one or two dimensions are ten times as large. The
script prints the broker's CPU time for a job, and its ratio to that of the usual shape.

Needs Linux and Go. The data is kept in target/tmp, which must be on a real disk.
"""

import argparse
import itertools
import json
import os
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from features import BUILD, CPU, FIRST_PORT, build
from jobs import ROOT, Side, running, usage

USUAL = {"workers": 8, "partitions": 4, "queues": 2, "keys": 1_000, "delayed": 20_000, "dead": 10_000}
FACTOR = 10


def measure(grown: tuple[str, ...], options: argparse.Namespace) -> float:
    """Returns the CPU time for a job in microseconds."""
    flags = [f"-{name}={count * FACTOR if name in grown else count}" for name, count in USUAL.items()]
    command = ["bin/growth", f"-for={options.seconds}s", *flags]
    environment = os.environ | {"MQ_BROKERS": f"127.0.0.1:{FIRST_PORT}"}
    side = Side("mq", options.programs.resolve(), FIRST_PORT)
    with tempfile.TemporaryDirectory(dir=ROOT / "target" / "tmp") as data, running(side, 1, Path(data)):
        time.sleep(0.5)
        with subprocess.Popen(command, cwd=BUILD, env=environment, stdout=subprocess.PIPE, text=True) as client:
            assert client.stdout
            client.stdout.readline()  # the queues have their shape
            before_us = usage(side, Path(data))[CPU]
            line = client.stdout.readline()
            used_us = usage(side, Path(data))[CPU] - before_us
    if client.returncode != 0:
        raise SystemExit(f"the load {' '.join(flags)} has failed with the exit status {client.returncode}")
    return used_us / int(json.loads(line)["jobs"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path, help="the directory of a release build of mqd")
    parser.add_argument("dimensions", nargs="*", help=f"any of {', '.join(USUAL)}; default: all")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--seconds", type=int, default=2, help="the length of a round")
    options = parser.parse_intermixed_args()
    if unknown := set(options.dimensions) - set(USUAL):
        parser.error(f"there is no dimension {', '.join(sorted(unknown))}")

    build("go")
    (ROOT / "target" / "tmp").mkdir(exist_ok=True)
    for count in (1, 2):
        for grown in itertools.combinations(options.dimensions or USUAL, count):
            # The speed of a machine drifts by more than the ratios differ, so each round has its own reference.
            rounds = [(measure((), options), measure(grown, options)) for _ in range(options.rounds)]
            cpu_us = statistics.median(grown_us for _, grown_us in rounds)
            ratio = statistics.median(grown_us / usual_us for usual_us, grown_us in rounds)
            print(f"{' and '.join(grown)}: {cpu_us:.0f} µs, ratio {ratio:.2f}", flush=True)


if __name__ == "__main__":
    main()
