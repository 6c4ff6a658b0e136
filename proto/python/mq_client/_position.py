"""Fixes the position of a group that begins at the end, before its consumer is returned.

A broker commits the start of a partition when it first assigns it. A consumer joins only at its first read, and would miss
the records that were sent until then. So another member joins for a moment, and commits nothing itself.
"""

from __future__ import annotations

import time

from . import _calls
from ._brokers import Brokers
from ._errors import Error, log
from ._member import RecordMember

_CHECK_INTERVAL = 0.02


def fix_at_end(owner: Brokers, group: str, topics: list[str]) -> None:
    """Only warns of a failure, since the topic may be created or the broker started before the first read."""
    brokers = owner.for_background()
    member = RecordMember(owner, group, topics, True, False, None)
    deadline = time.monotonic() + owner.timeout
    try:
        for topic in topics:
            count = brokers.call(_calls.describe_topic(topic)).partition_count
            while brokers.call(_calls.committed_count(group, topic, count)) < count:
                if time.monotonic() >= deadline or member.is_stopped:
                    raise Error("DEADLINE_EXCEEDED", f"some partitions of {topic} were not assigned")
                member.run(member.poll(1, _CHECK_INTERVAL, 1, pauses=False))
    except Error as error:
        log.warning("%s has no position yet, and will begin where its topics end at the first read: %s", group, error)
    finally:
        member.close()
        brokers.disconnect()
