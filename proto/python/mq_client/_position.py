"""Fixes the position of a group that begins at the end, before its consumer is returned.

A broker commits the start of a partition when it first assigns it. A consumer joins only at its first read, and would miss
the records that were sent until then. So another member joins for a moment, and commits nothing itself.
"""

from __future__ import annotations

import time
from typing import Any

from . import _calls
from ._brokers import Brokers
from ._errors import Error
from ._member import Member, RecordMember

_CHECK_INTERVAL = 0.02


def fix_at_end(member: Member[Any], group: str, topics: list[str]) -> None:
    """Raises an error if that fails within the client's timeout, because `member` could then skip records."""
    brokers = member.owner.for_background()
    try:
        counts = _partition_counts(brokers, topics)
        if counts:
            _wait_for_offsets(member.owner, brokers, group, counts)
    finally:
        brokers.disconnect()

    # A missing topic may be created before the first read, and all its records are then new.
    if counts.keys() != set(topics):
        member.start_at_earliest()


def _partition_counts(brokers: Brokers, topics: list[str]) -> dict[str, int]:
    """Leaves out the topics that do not exist."""
    counts = {}
    for topic in topics:
        try:
            counts[topic] = brokers.call(_calls.describe_topic(topic)).partition_count
        except Error as error:
            if error.reason != "UNKNOWN_TOPIC":
                raise
    return counts


def _wait_for_offsets(owner: Brokers, brokers: Brokers, group: str, partition_counts: dict[str, int]) -> None:
    visitor = RecordMember(owner, group, list(partition_counts), True, False, None)
    deadline = time.monotonic() + owner.timeout
    try:
        for topic, count in partition_counts.items():
            while brokers.call(_calls.committed_count(group, topic, count)) < count:
                visitor.raise_failure()
                if time.monotonic() >= deadline or visitor.is_stopped:
                    problem = f"the group has no position in some partitions of {topic}; check that they have leaders"
                    raise Error("DEADLINE_EXCEEDED", problem, may_pass=True)
                visitor.run(visitor.poll(1, _CHECK_INTERVAL, 1, pauses=False))
    finally:
        visitor.close()
