"""The topics and queues of the drill, and what its clients agree on."""

import itertools
import time
from collections.abc import Iterator

from .sites import Cluster

#: Every kind of producer writes to this topic, and every kind of consumer reads it.
EVENTS = "events"
EVENTS_PARTITIONS_COUNT = 6
#: Written in transactions.
LEDGER = "ledger"
TRANSACTION_RECORDS_COUNT = 5
COMPACTED = "compacted"
KEYS_COUNT = 20
TIERED = "tiered"
#: An AMQP queue. Every other message is delayed.
JOBS = "jobs"
#: A topic with a queue for gRPC workers. Every other record is delayed.
TASKS = "tasks"
#: Longer than a backup interval, so that each backup has messages that are not due.
DELAY_MS = 15_000
#: The topics and queues that come and go have these prefixes, and so many of each exist at a time.
PASSING_TOPIC = "passing-topic-"
PASSING_QUEUE = "passing-queue-"
PASSING_COUNT = 2
PASSING_PAUSE_MS = 6_000

#: Bounds the precision with which the pause of a switchover is measured.
WRITE_PAUSE_MS = 400


def create_topics(cluster: Cluster, ledger_partitions_count: int) -> None:
    cluster.run(f"topic create {EVENTS} -p {EVENTS_PARTITIONS_COUNT}")
    cluster.run(f"topic create {LEDGER} -p {ledger_partitions_count}")
    cluster.run(f"topic create {TASKS} -p 1")
    cluster.run(f"topic create {COMPACTED} -p 1 -c cleanup.policy=compact -c segment.ms=2000 -c min.cleanable.dirty.ratio=0.01")
    cluster.run(f"topic create {TIERED} -p 1 -c remote.storage.enable=true -c segment.ms=2000 -c local.retention.ms=2000")


def is_delayed(number: int) -> bool:
    return number % 2 == 1


def paced(pause_ms: int = WRITE_PAUSE_MS) -> Iterator[int]:
    for number in itertools.count():
        yield number
        time.sleep(pause_ms / 1_000)
