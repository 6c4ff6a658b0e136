"""Compares the clients' notes with what the primary has stored."""

import itertools
import math
from collections import Counter, defaultdict
from dataclasses import dataclass, field

from confluent_kafka import Consumer, KafkaError, TopicPartition

from .applications import CONSUMERS, Applications
from .kafka_clients import settings
from .notes import Note, number_of
from .processes import WAIT_MAX_S, holds_within
from .sites import Endpoints
from .workload import (
    COMPACTED,
    DELAY_MS,
    EVENTS,
    JOBS,
    KEYS_COUNT,
    LEDGER,
    TASKS,
    TIERED,
    TRANSACTION_RECORDS_COUNT,
    is_delayed,
)

CATCH_UP_MAX_S = DELAY_MS / 1_000 + 45


@dataclass
class Verdict:
    """Prints each result, and remembers the failures."""

    failures: list[str] = field(default_factory=list)

    def check(self, holds: bool, result: str) -> None:
        print(f"  {'ok    ' if holds else 'FAILED'} {result}", flush=True)
        if not holds:
            self.failures.append(result)


@dataclass(frozen=True)
class Interval:
    """In Unix time, in seconds."""

    start: float
    end: float

    def __contains__(self, note: Note) -> bool:
        return self.start <= note.at <= self.end


NEVER = Interval(math.inf, math.inf)


def longest_pauses(notes: list[Note], kind: str, clients: list[str], interval: Interval) -> dict[str, float]:
    """For each client, the longest time between two notes of this kind, in seconds."""
    pauses = {}
    for client in clients:
        times = [note.at for note in notes if note.client == client and note.kind == kind and note in interval]
        bounded = [interval.start, *sorted(times), interval.end]
        pauses[client] = max(later - earlier for earlier, later in itertools.pairwise(bounded))
    return pauses


def read_topics(proxy: Endpoints, topics: list[str]) -> dict[str, Counter[str]]:
    """How often each value is stored, without aborted transactions."""
    consumer = Consumer(settings(proxy) | {"group.id": "audit", "enable.auto.commit": False, "enable.partition.eof": True})
    described = consumer.list_topics(timeout=WAIT_MAX_S).topics
    unread = {(topic, partition) for topic in topics for partition in described[topic].partitions}
    consumer.assign([TopicPartition(topic, partition, 0) for topic, partition in unread])

    stored: dict[str, Counter[str]] = defaultdict(Counter)
    while unread:
        record = consumer.poll(WAIT_MAX_S)
        if record.error():
            assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
            unread.discard((record.topic(), record.partition()))
        else:
            stored[record.topic()][record.value().decode()] += 1
    consumer.close()
    return stored


def check_names(verdict: Verdict, notes: list[Note], existing: set[str], listed: Interval, lost: Interval) -> None:
    """Checks the topics and queues that come and go. `existing` was read during `listed`."""
    settled = [note for note in notes if note.at < listed.start and note not in lost]
    deleting = {note.subject for note in notes if note.kind == "deleting" and note.at < listed.end}
    missing = {note.subject for note in settled if note.kind == "created"} - deleting - existing
    deleted = {note.subject for note in settled if note.kind == "deleted"}
    wrong = sorted(missing | (deleted & existing))
    verdict.check(not wrong, f"{len(deleted)} topics and queues came and went; missing or back again: {wrong}")


def check_records(verdict: Verdict, applications: Applications, proxy: Endpoints, written: Interval, lost: Interval) -> None:
    """Checks the writes that were acknowledged during `written`. Only those during `lost` may be missing."""
    acknowledged = [note for note in applications.notes() if note.kind == "acknowledged" and note in written]
    stored = read_topics(proxy, [EVENTS, LEDGER, COMPACTED, TIERED, TASKS])
    latest = {number % KEYS_COUNT: number for number in sorted(map(number_of, stored[COMPACTED]))}

    def is_stored(note: Note) -> bool:
        if note.subject == COMPACTED:
            return latest.get(number_of(note.text) % KEYS_COUNT, -1) >= number_of(note.text)
        return note.text in stored[note.subject]

    # An AMQP queue can only be read by consuming it, so its consumer shows what is stored.
    in_logs = [note for note in acknowledged if note.subject != JOBS]
    missing = [note for note in in_logs if not is_stored(note)]
    unexcused = Counter(note.client for note in missing if note not in lost)
    verdict.check(not unexcused, f"{len(in_logs)} records were acknowledged; wrongly missing: {dict(unexcused)}")
    if missing:
        print(f"         {len(missing)} are missing, the oldest from {lost.end - min(it.at for it in missing):.1f} s before the promotion")

    # The markers of the last transaction and of later ones may have been written while the partitions were being read.
    last = max(number_of(note.text) for note in acknowledged if note.subject == LEDGER)
    counts = [count for value, count in stored[LEDGER].items() if number_of(value) < last]
    verdict.check(set(counts) == {TRANSACTION_RECORDS_COUNT}, f"{len(counts)} transactions are stored, and none is split")
    print(f"         stored twice: {sum(count > 1 for topic in (EVENTS, TIERED, TASKS) for count in stored[topic].values())} records")

    due = [note for note in acknowledged if (note not in lost if note.subject == JOBS else is_stored(note))]
    check_consumers(verdict, applications, due)


def check_consumers(verdict: Verdict, applications: Applications, due: list[Note]) -> None:
    def skipped() -> dict[str, int]:
        processed = {(note.client, note.subject, note.text) for note in applications.notes() if note.kind == "processed"}
        readers = [(client, note) for client, subjects in CONSUMERS.items() for note in due if note.subject in subjects]
        return dict(Counter(client for client, note in readers if (client, note.subject, note.text) not in processed))

    holds_within(CATCH_UP_MAX_S, lambda: not skipped())
    verdict.check(not skipped(), f"the consumers have processed all that is stored; skipped: {skipped()}")


def check_delays(verdict: Verdict, notes: list[Note]) -> None:
    """A delay begins before its confirmation, so only a delivery within half of it counts as early."""
    of_jobs = [note for note in notes if note.subject == JOBS]
    confirmed_at = {it.text: it.at for it in of_jobs if it.kind == "acknowledged" and is_delayed(number_of(it.text))}
    waits_s = [it.at - confirmed_at[it.text] for it in of_jobs if it.kind == "processed" and it.text in confirmed_at]
    early_count = sum(wait_s < DELAY_MS / 2_000 for wait_s in waits_s)
    verdict.check(not early_count, f"{len(waits_s)} delayed messages were delivered, {early_count} of them early")


def print_errors(notes: list[Note], interval: Interval) -> None:
    errors = Counter((it.client, it.text) for it in notes if it.kind in ("failed", "recovered") and it in interval)
    for (client, text), count in errors.items():
        print(f"         {client}, {count} times: {text[:200]}")
