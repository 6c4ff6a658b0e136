"""Runs the benchmarks of docs/benchmarks.md, and rewrites the tables of that page with their results.

Needs Linux, Go, Node.js, a JDK, Maven, micromamba, redis-server, 40 GB of disk and an otherwise idle machine.
"""

import argparse
import json
import os
import re
import shlex
import statistics
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from features import FEATURES, reference_of

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs" / "benchmarks.md"
RESULTS = ROOT / "target" / "benchmarks.jsonl"
COMMAND_TIME_MAX_S = 3600

#: These benchmarks' loads come from other programs or are light, so the debug build of the tests can drive them.
CARGO = "cargo bench --workspace --profile dev --bench"
JOBS = "python3 benches/python/jobs.py {programs} --seconds 4"
PACED = ["steady", "busy", "services", "fanout"]
COMMANDS = [
    # A single stall of the disk decides the p99 of a round unless the round is a hundred times as long.
    f"{CARGO} originals -- --rounds 3 --seconds 60 '1 broker: workload steady|1 broker: workload busy'",
    f"{CARGO} originals -- --rounds 3 --seconds 20 '1 broker: workload services|1 broker: workload fanout'",
    f"{CARGO} originals -- --rounds 5 --seconds 4 '1 broker: workload full|1 broker: workload small'",
    f"{CARGO} originals -- --rounds 3 'mqctl produces 1 KiB|mqctl consumes|s defaults|Java consumes|AMQP'",
    f"{JOBS} full full-no-keys paced single",
    f"{JOBS} full full-no-keys --client go",
    f"{JOBS} full full-no-keys --client go --brokers 3",
    f"{JOBS} full full-no-keys --client java",
    f"{JOBS} full full-no-keys results results-awaited --client node",
    "python3 benches/python/features.py {programs} --rounds 5",
    f"{CARGO} replicate -- --rounds 3 'failover|sleep'",
    f"{CARGO} http -- search",
]


@dataclass(frozen=True)
class Line:
    """A line of a table. `sides` are the beginnings of the names of the entry's rows; the first is mq."""

    label: str
    entry: str
    unit: str
    sides: tuple[str, ...]


def beside(other: str, label: str, entry: str, unit: str) -> Line:
    return Line(label, entry, unit, ("mq", other))


def everyday(workload: str, metric: str, unit: str) -> Line:
    return beside("Kafka", f"`{workload}`, {metric}", f"everyday, 1 broker: workload {workload}", unit)


def job(label: str, entry: str, unit: str = "jobs/s") -> Line:
    return Line(label, entry, unit, ("mq", "nats", "nats-synced"))


def at_scale(label: str, row: str, unit: str) -> Line:
    return Line(label, "sleep of 100,000 partitions × 3", unit, (row,))


def probe(workload: str) -> Line:
    sides = ("mq, fdatasync beside it", "Kafka, fdatasync beside it")
    return Line(f"`{workload}`, p99 latency of the disk probe, ms", f"everyday, 1 broker: workload {workload}", "ms p99", sides)


CPU = ("CPU time, ms per MB", "ms CPU/MB")
LATENCIES = [("median latency, ms", "ms p50"), ("p99 latency, ms", "ms p99")]

#: For each marker in the page, the column headings and the lines.
TABLES = {
    "libraries": (
        ["Client", "mq", "NATS", "NATS with fsync"],
        [
            job(f"{label}, {keys}", f"{client}: {load}")
            for keys, load in [("with keys", "full"), ("without keys", "full-no-keys")]
            for label, client in [("Go", "go, 1"), ("Go on three brokers", "go, 3"), ("Java", "java, 1"), ("Node.js", "node, 1")]
        ],
    ),
    "bullmq": (
        ["Jobs per second", "mq", "BullMQ"],
        [
            beside("bullmq", "Plain jobs", "node, 1: full-no-keys", "jobs/s"),
            beside("bullmq", "With IDs and results", "node, 1: results", "jobs/s"),
            beside("bullmq", "The same, and each caller waits for its result", "node, 1: results-awaited", "jobs/s"),
        ],
    ),
    "features": (
        ["Feature", "Records/s", "Reference"],
        [Line(f"`{name}`", "go, 1: features", "rate", (name, reference_of(name))) for name in FEATURES if name != reference_of(name)],
    ),
    "stubs": (
        ["Load and metric", "mq", "NATS", "NATS with fsync"],
        [
            job("`full`, jobs/s", "stubs, 1: full"),
            job("`full`, CPU time, µs per job", "stubs, 1: full", "CPU, µs per job"),
            job("`full-no-keys`, jobs/s", "stubs, 1: full-no-keys"),
            job("`full-no-keys`, CPU time, µs per job", "stubs, 1: full-no-keys", "CPU, µs per job"),
            job("`paced`, median latency, ms", "stubs, 1: paced", "p50, ms"),
            job("`single`, median latency, ms", "stubs, 1: single", "p50, ms"),
        ],
    ),
    "paced": (
        ["Workload and metric", "mq", "Kafka"],
        [everyday(workload, *metric) for workload in PACED for metric in [*LATENCIES, CPU]] + list(map(probe, PACED[1:])),
    ),
    "maximum": (
        ["Workload and metric", "mq", "Kafka"],
        [everyday(workload, *metric) for workload in ["full", "small"] for metric in [("records/s", "records/s"), CPU]],
    ),
    "fsync": (
        ["Workload, records/s", "mq", "Kafka or RabbitMQ"],
        [
            beside("Kafka", "Producing: `mqctl` on mq, Java on Kafka", "one broker: mqctl produces 1 KiB", "records/s"),
            beside("Kafka", "Consuming: `mqctl` on mq, Java on Kafka", "one broker: mqctl consumes", "records/s"),
            beside("Kafka", "Java producer with default settings", "one broker: Java's defaults", "records/s"),
            beside("Kafka", "The same on three brokers", "three brokers: Java's defaults", "records/s"),
            beside("Kafka", "Java consumer, reading from disk", "one broker: Java consumes from the disk", "records/s"),
            beside("RabbitMQ", "AMQP, against a RabbitMQ quorum queue", "AMQP: publish to ack", "records/s"),
        ],
    ),
    "disk": (
        ["Workload, records/s", "mq", "Plain writes"],
        [
            beside("write +", "`mqctl bench produce`", "one broker: mqctl produces 1 KiB", "records/s"),
            beside("write +", "`full`, with a consumer group", "everyday, 1 broker: workload full", "records/s"),
        ],
    ),
    "failover": (
        ["Event", "Longest pause of writes, ms"],
        [
            Line("The leader is killed with `kill -9`", "failover after kill -9", "ms p50", ("gap",)),
            Line("The leader shuts down on SIGTERM", "failover after SIGTERM", "ms p50", ("gap",)),
            Line("The leader hangs (SIGSTOP)", "failover after a pause", "ms p50", ("gap",)),
        ],
    ),
    "partitions": (
        ["Measurement", "Result"],
        [
            at_scale("CPU usage of an idle broker, % of a core", "CPU of a broker", "% of a core"),
            at_scale("Memory usage of an idle broker, MiB", "resident in a broker", "MiB"),
            at_scale("Latency of the record that wakes a partition, µs", "a record to a sleeping partition", "µs"),
            at_scale("Latency of the next record, µs", "the record after it", "µs"),
            at_scale("From `kill -9` of a broker until a busy partition resumes, ms", "gap", "ms p50"),
            at_scale("From `kill -9` until all partitions are asleep again, s", "from kill -9", "s"),
            at_scale("From restarting that broker until it is ready, s", "from the restart", "s"),
        ],
    ),
    "search": (
        ["Search", "Scan rate, MB/s"],
        [
            Line("Text, forward", "search", "MB/s", ("text",)),
            Line("Text, backward", "search", "MB/s", ("text, backward",)),
            Line("JSON field", "search", "MB/s", ("a field",)),
            Line("Regular expression", "search", "MB/s", ("a regular expression",)),
        ],
    ),
}


def run(programs: Path) -> None:
    RESULTS.unlink(missing_ok=True)
    for number, template in enumerate(COMMANDS, start=1):
        command = [word.format(programs=programs) for word in shlex.split(template)] + ["--json", str(RESULTS)]
        print(f"{time.strftime('%T')} step {number} of {len(COMMANDS)}: {shlex.join(command)}", file=sys.stderr, flush=True)
        environment = os.environ | {"MQ_BIN_DIR": str(programs)}
        subprocess.run(command, cwd=ROOT, env=environment, check=True, timeout=COMMAND_TIME_MAX_S)


def digits(number: float) -> str:
    """Three significant digits."""
    rounded = float(f"{number:.3g}")
    return f"{rounded:,.0f}" if rounded >= 100 else f"{rounded:#.3g}"


def spread(samples: list[float]) -> str:
    median = digits(statistics.median(samples))
    return median if len(samples) == 1 else f"{median} ({digits(min(samples))}–{digits(max(samples))})"


def cells(line: Line, entries: dict[str, Any]) -> list[str]:
    def samples_of(side: str) -> list[float]:
        rows = [row for row in entries[line.entry]["rows"] if row["unit"] == line.unit and row["what"].startswith(side)]
        if not rows:
            raise SystemExit(f"'{line.entry}' has no result for {side} in {line.unit}: {entries[line.entry]['notes']}")
        return list(min(rows, key=lambda row: len(row["what"]))["samples"])

    ours, *others = map(samples_of, line.sides)
    found = [line.label, spread(ours)]
    for theirs in others:
        ratio = statistics.median(our / their for our, their in zip(ours, theirs, strict=True))
        found += [spread(theirs), f"{ratio:.2f}"]
    return found


def table(headings: list[str], lines: list[Line], entries: dict[str, Any]) -> str:
    headings = headings[:2] + [heading for other in headings[2:] for heading in (other, "Ratio")]
    rule = "|---|" + "---:|" * (len(headings) - 1)
    heading, *body = [f"| {' | '.join(row)} |" for row in [headings, *(cells(line, entries) for line in lines)]]
    return "\n".join([heading, rule, *body])


def machine_table(machine: dict[str, Any]) -> str:
    facts = [machine["date"][:10], f"{machine['processor']}, {machine['cores']} cores", f"{machine['memory_bytes'] / 2**30:.0f} GiB"]
    facts += [machine["kernel"], machine["file_system"]]
    return f"| Date | Processor | Memory | Kernel | File system |\n|---|---|---|---|---|\n| {' | '.join(facts)} |"


def rewrite_page() -> None:
    reports = [json.loads(line) for line in RESULTS.read_text().splitlines()]
    entries = {entry["name"]: entry for report in reports for entry in report["entries"]}
    tables = {name: table(headings, lines, entries) for name, (headings, lines) in TABLES.items()}
    tables["machine"] = machine_table(reports[0]["machine"])

    marked_table = re.compile(r"(<!-- table: (\w+) -->\n)(?:\|.*\n)*")
    PAGE.write_text(marked_table.sub(lambda found: f"{found[1]}{tables[found[2]]}\n", PAGE.read_text()))
    print(f"rewrote {PAGE.relative_to(ROOT)}; now update the figures in README.md", file=sys.stderr)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("programs", type=Path, nargs="?", help="the directory of a release build; default: reuse the last results")
    programs = parser.parse_args().programs
    if programs:
        run(programs.resolve())
    elif not RESULTS.exists():
        parser.error("there are no earlier results; name the directory of a release build")
    rewrite_page()


if __name__ == "__main__":
    main()
