"""A disaster recovery drill: two three-broker clusters and MinIO go through a switchover, the way back, and a failover.

The clients reach the primary through HAProxy, and are never restarted.
"""

import argparse
import random
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from drill import audit
from drill.applications import CONSUMERS, PRODUCERS, Applications
from drill.audit import NEVER, Interval, Verdict
from drill.processes import Processes, holds_within, wait_for
from drill.sites import BROKERS_COUNT, Cluster, Endpoints, start_proxy, start_store
from drill.workload import create_topics

BACKUP_INTERVAL_S = 10
LAG_MAX_S = 20
WRITE_PAUSE_MAX_S = 5
RESUME_MAX_S = 60
#: The time between the loss of the primary and the promotion, in which clients note their last acknowledgements.
DETECTION_S = 1
#: The time in which a consumer that has begun to read finds its position in all partitions.
WARM_UP_S = 5
#: A transaction becomes visible shortly after its commit is acknowledged.
MARKERS_WAIT_S = 2


def follow(primary: Cluster, standby: Cluster) -> None:
    primary.run("backup create")
    begun = time.monotonic()
    started = standby.run(f"standby start --archive {primary.run('backup status')['archive_id']} --replace --yes")
    print(f"{standby.name} follows {primary.name}: first copy of {started['backup']['size_bytes'] / 1e6:.0f} MB in {time.monotonic() - begun:.1f} s")


def listed(figures: dict[str, float]) -> str:
    return ", ".join(f"{client} {seconds:.1f} s" for client, seconds in figures.items())


@dataclass
class Drill:
    proxy: Endpoints
    applications: Applications
    #: When all clients were running. Java's consumers begin at the end of the log, and so miss earlier records.
    begun_at: float
    verdict: Verdict = field(default_factory=Verdict)

    def watch_lag(self, standby: Cluster) -> None:
        """Begins with the first step after the first copy, and ends at a random moment between two backups."""
        first_copy = standby.run("standby status")["applied"]
        wait_for("the next backup", lambda: standby.run("standby status")["applied"] != first_copy)

        deadline = time.monotonic() + BACKUP_INTERVAL_S * (1.5 + random.random())
        lag_s = 0.0
        while time.monotonic() < deadline:
            lag_s = max(lag_s, standby.run("standby status")["lag_ms"] / 1_000)
            time.sleep(1)
        self.verdict.check(lag_s < LAG_MAX_S, f"the highest lag is {lag_s:.1f} s")

    def switch_over(self, primary: Cluster, standby: Cluster) -> None:
        self.watch_lag(standby)
        begun_at = time.time()
        last_backup = primary.run("standby hand-over --yes")["backup"]["number"]
        handed_over_at = time.time()
        standby.run(f"standby promote --min-backup {last_backup} --fence --yes")
        print(f"switchover to {standby.name}: hand-over {handed_over_at - begun_at:.1f} s, promotion {time.time() - handed_over_at:.1f} s")

        pauses = self.resume(standby, begun_at, NEVER)
        self.verdict.check(max(pauses.values()) < WRITE_PAUSE_MAX_S, f"writes have paused for: {listed(pauses)}")

    def fail_over(self, primary: Cluster, standby: Cluster) -> Interval:
        """Returns when the writes were acknowledged that may be lost."""
        self.watch_lag(standby)
        killed_at = time.time()
        primary.kill()
        time.sleep(DETECTION_S)
        begun_at = time.time()
        backup_at = standby.run("standby promote --fence --yes")["backup"]["taken_at_ms"] / 1_000
        print(f"failover to {standby.name}: promotion {time.time() - begun_at:.1f} s, with a backup from {killed_at - backup_at:.1f} s before the kill")

        lost = Interval(backup_at, begun_at)
        print(f"         writes have paused for: {listed(self.resume(standby, killed_at, lost))}")
        return lost

    def resume(self, primary: Cluster, begun_at: float, lost: Interval) -> dict[str, float]:
        """Waits until all clients work with the new primary. Returns how long each producer has paused."""
        promoted_at = time.time()
        existing = primary.names()
        audit.check_names(self.verdict, self.applications.notes(), existing, Interval(promoted_at, time.time()), lost)

        holds_within(RESUME_MAX_S, lambda: set(self.applications.idle_since(promoted_at + 1)) <= set(self.applications.ended()))
        idle = self.applications.idle_since(promoted_at + 1)
        self.verdict.check(not idle, f"clients that have not resumed: {idle}")

        change = Interval(begun_at, time.time())
        notes = self.applications.notes()
        audit.print_errors(notes, change)
        print(f"         reads have paused for: {listed(audit.longest_pauses(notes, 'processed', list(CONSUMERS), change))}")
        return audit.longest_pauses(notes, "acknowledged", PRODUCERS, change)

    def finish(self, lost: Interval) -> None:
        # The new primary must reuse the offsets of the lost records, or a consumer could not skip any.
        time.sleep(BACKUP_INTERVAL_S)
        print("at the end:")
        written = Interval(self.begun_at, time.time() - MARKERS_WAIT_S)
        audit.check_records(self.verdict, self.applications, self.proxy, written, lost)

        notes = self.applications.notes()
        audit.check_delays(self.verdict, notes)
        failed = Counter(note.client for note in notes if note.kind == "failed" and note.at < lost.start)
        self.verdict.check(not failed, f"writes that have failed before the failover: {dict(failed)}")
        self.verdict.check(not self.applications.ended(), f"applications that have ended: {self.applications.ended()}")


def run(processes: Processes, arguments: argparse.Namespace) -> Verdict:
    store = start_store(processes)
    [grpc, amqp] = processes.addresses(2)
    proxy = Endpoints(grpc, amqp, processes.addresses(BROKERS_COUNT))
    east, west = (Cluster(processes, arguments.programs, name, store, proxy) for name in ("east", "west"))
    create_topics(east, arguments.partitions)
    east.run(f"backup enable --every {BACKUP_INTERVAL_S}s --keep 1h")
    follow(east, west)

    start_proxy(processes, proxy, [east, west])
    applications = Applications(processes, proxy, arguments.jars)
    wait_for("the clients", lambda: not applications.idle_since(0))
    drill = Drill(proxy, applications, time.time() + WARM_UP_S)

    drill.switch_over(east, west)
    follow(west, east)
    drill.switch_over(west, east)
    east.run(f"bench produce bulk --create -p 12 -n {arguments.megabytes * 1_000_000 // 1_024}")
    follow(east, west)
    drill.finish(drill.fail_over(east, west))
    return drill.verdict


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the directory with mqd and mqctl")
    parser.add_argument("jars", type=Path, help="the directory with the dependencies of drill/pom.xml")
    parser.add_argument("--megabytes", type=int, default=500, help="the data before the failover; needs seven times the space")
    parser.add_argument("--partitions", type=int, default=100, help="the partitions that transactions write to")
    parser.add_argument("--first-port", type=int, default=26_500, help="the first of the 36 loopback ports that are used")
    parser.add_argument("--keep", type=Path, help="a new directory in which the data, the logs and the clients' notes are kept")
    arguments = parser.parse_args()

    with ExitStack() as stack:
        directory = arguments.keep or Path(stack.enter_context(tempfile.TemporaryDirectory())) / "drill"
        directory.mkdir()
        verdict = run(Processes(stack, directory, arguments.first_port), arguments)
    if verdict.failures:
        sys.exit(f"{len(verdict.failures)} checks have failed")
    print("all checks have passed")


if __name__ == "__main__":
    main()
