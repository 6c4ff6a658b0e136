"""Gives Kafka and mq the same generated users and ACLs, and compares what each of them allows and shows.

    acls.py --mq HOST:PORT --original HOST:PORT --seeds A..B    compares
    acls.py --original HOST:PORT --seeds A..B                   records Kafka's results
    acls.py --mq HOST:PORT                                      compares with the recording

Each address is a single broker on loopback that enforces ACLs, with the administrator `admin` and the password
`differential`. All its ACLs are deleted. The exit code is 1 if mq allows more than Kafka, or allows less without a row
in docs/reference/permissions.md.
"""

import argparse
import collections
import contextlib
import json
import pathlib
import re
import sys
from collections.abc import Iterable

sys.dont_write_bytecode = True

from acls_client import Client
from acls_probes import OWN_GROUP, OWN_TOPIC, Probes, Results
from acls_scene import CLUSTER, Case, Scene

HERE = pathlib.Path(__file__).resolve().parent
DOCS = HERE.parents[1] / "docs"
BEFORE_LOGIN = {"ApiVersions", "SaslHandshake", "SaslAuthenticate"}
CHANGING_ACCESS = {"CreateAcls", "DeleteAcls", "AlterUserScramCredentials", "AlterClientQuotas"}
# The APIs that look up their topic before they use it.
FINDING_TOPIC = {"Produce", "Fetch", "DeleteRecords", "DescribeProducers", "CreatePartitions", "AddPartitionsToTxn"}
FINDING_TOPIC |= {"TxnOffsetCommit", "OffsetCommit", "OffsetDelete"}
# The APIs that also look up their group.
FINDING_QUEUE = {"ShareFetch", "ShareAcknowledge", "AlterShareGroupOffsets", "DeleteShareGroupOffsets"}


def why_stricter(case: Case, probe: str, original: Results) -> str | None:
    """The name under which the manual explains that mq allows less in this probe."""

    def allows(operation: str, kind: str, name: str) -> bool:
        return case.effects(operation, kind, name) == {True}

    def denies(operation: str, kind: str, name: str) -> bool:
        return False in case.effects(operation, kind, name)

    api = probe.split()[0]
    if api in CHANGING_ACCESS:
        return "admin-role"
    if api in FINDING_TOPIC | FINDING_QUEUE and denies("Describe", "topic", case.topic):
        return "describe-denied"
    if api in FINDING_QUEUE and denies("Describe", "group", OWN_GROUP):
        return "describe-denied"
    if (api == "CreateTopics" or probe == "Metadata that creates") and denies("Create", "topic", OWN_TOPIC):
        return "create-denied"
    if api == "DeleteTopics" and (not allows("Delete", "topic", OWN_TOPIC) or denies("Describe", "topic", OWN_TOPIC)):
        return "cluster-delete"
    if api == "OffsetForLeaderEpoch" and not original["Metadata"]:
        return "cluster-action"
    if api == "WriteTxnMarkers" and not allows("Alter", "cluster", CLUSTER):
        return "cluster-action"
    if api == "ShareGroupHeartbeat" and not allows("Read", "topic", case.topic):
        return "share-subscription"
    return None


def run(scene: Scene, seed: int) -> Results:
    case = Case.of(seed)
    with contextlib.closing(scene.enter(case)) as user:
        return Probes(scene, case, user).run()


def listed(page: str, pattern: str) -> set[str]:
    return set(re.findall(pattern, (DOCS / page).read_text(encoding="utf-8"), re.MULTILINE))


def compare(mq: Scene, originals: Iterable[tuple[int, Results]]) -> bool:
    """Prints each difference that is not documented, and a summary. Returns true if there is none."""
    documented = listed("reference/permissions.md", r"^\| `([a-z-]+)` \|")
    never_allowed = listed("reference/kafka-apis.md", r"^\| \d+ \| (\w+) \|") - BEFORE_LOGIN
    counts = collections.Counter[str]()
    for seed, original in originals:
        case, results = Case.of(seed), run(mq, seed)
        counts["seeds"] += 1
        failures = []
        for probe in original | results:
            expected, found = set(original[probe]), set(results[probe])
            if expected:
                never_allowed.discard(probe.split()[0])
            if found == expected:
                counts["equal and allowed" if found else "equal and denied"] += 1
            elif found < expected and (reason := why_stricter(case, probe, original)) in documented:
                counts[f"stricter: {reason}"] += 1
            else:
                failures.append(f"{probe}: Kafka {original[probe]}, mq {results[probe]}")
        if failures:
            counts["failed seeds"] += 1
            print(f"seed {seed} differs on {case.topic}, {case.group} and {case.transaction}:", *failures, *case.acls, sep="\n  ")

    print(dict(sorted(counts.items())))
    # A single seed is run to reproduce a failure, and cannot cover all APIs.
    if never_allowed and counts["seeds"] != 1:
        print(f"no seed was allowed to use {sorted(never_allowed)}; add probes or seeds")
        return False
    return not counts["failed seeds"]


def main() -> bool:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--mq", metavar="HOST:PORT")
    parser.add_argument("--original", metavar="HOST:PORT")
    parser.add_argument("--seeds", metavar="A..B", type=lambda text: range(*map(int, text.split(".."))))
    parser.add_argument("--recording", type=pathlib.Path, default=HERE / "recorded/acls.jsonl")
    options = parser.parse_args()
    if bool(options.original) != bool(options.seeds) or not (options.mq or options.original):
        parser.error("expected --mq, or --original with --seeds, or all three")

    originals: Iterable[tuple[int, Results]]
    if options.original:
        kafka = Scene(Client(options.original, "admin", "PLAIN"))
        originals = ((seed, run(kafka, seed)) for seed in options.seeds)
    else:
        originals = map(json.loads, options.recording.read_text(encoding="utf-8").splitlines())
    if options.mq:
        return compare(Scene(Client(options.mq, "admin")), originals)
    options.recording.write_text("".join(json.dumps(line, separators=(",", ":")) + "\n" for line in originals), encoding="utf-8")
    return True


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
