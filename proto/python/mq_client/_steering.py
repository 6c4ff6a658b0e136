"""Keeps the keyless records of `produce` away from unavailable partitions, if this library has made up the call's key. No I/O.

A broker sends such records to the partition that the idempotency key selects, and lets them wait there. Healthy traffic relies
on that, and needs no description of its topic. After a call has failed, the topic is described, and calls name an available
partition until a description shows that the outage is over.
"""

from __future__ import annotations

import random
import time
from dataclasses import dataclass, field
from typing import Any

from . import _calls
from ._errors import Error
from ._lanes import DESCRIPTION_AGE_MAX, unavailable_partitions

#: How long a call that can move waits for one partition, in seconds. An election is shorter.
DIVERT_AFTER = 3.0
#: A larger call never moves. It could need longer on a slow link, or several batches, of which the first may be stored.
_MOVABLE_BYTES_MAX = 900_000
#: The most topics whose outages a client remembers.
_TOPICS_COUNT_MAX = 10_000
#: The ways in which a call to an unavailable partition fails.
_OUTAGE_REASONS = {"NO_LEADER", "OUTCOME_UNKNOWN", "DEADLINE_EXCEEDED"}


@dataclass
class Outage:
    """What is known of a topic to which a call has failed."""

    #: Empty until the topic is described, and while no partition is available.
    available: list[int] = field(default_factory=list)
    describe_at: float = 0.0


class Steering:
    """Chooses the partition for each attempt of one call. `outages` is the client's table, by topic."""

    def __init__(self, outages: dict[str, Outage], call: _calls.ProduceOnce) -> None:
        self._outages = outages
        self._call = call
        #: False once an attempt may have stored records. A refusal proves the opposite only for a call to one partition.
        self.can_move = len(call.request) <= _MOVABLE_BYTES_MAX and not call.has_record_keys()
        self._is_first_attempt = True
        self._needs_description = False

    def lookup(self) -> _calls.Call[Any] | None:
        """The call to make before the next attempt, if any. Its failure does not matter."""
        outage = self._outages.get(self._call.topic)
        if not self._needs_description and (outage is None or time.monotonic() < outage.describe_at):
            return None

        self._needs_description = False
        if outage is not None:
            outage.describe_at = time.monotonic() + DESCRIPTION_AGE_MAX  # other calls use the present description meanwhile
        return _calls.describe_topic(self._call.topic, self._update)

    def choose(self) -> None:
        outage = self._outages.get(self._call.topic)
        if outage is None or not outage.available or not (self.can_move or self._is_first_attempt):
            return
        if self._call.keyless_partition not in outage.available:
            # Programs seed the module's generator, often with the same number in all processes.
            self._call.move_to(random.SystemRandom().choice(outage.available))

    def note_failure(self, error: Error) -> None:
        self._is_first_attempt = False
        if error.outcome_unknown:
            self.can_move = False
        if error.reason in _OUTAGE_REASONS:
            self._needs_description = self.can_move
            self.suspect_outage()

    def suspect_outage(self) -> None:
        """Makes the next call to the topic describe it."""
        if len(self._outages) >= _TOPICS_COUNT_MAX:
            self._outages.clear()
        self._outages.setdefault(self._call.topic, Outage()).describe_at = 0.0

    def _update(self, described: Any) -> None:
        unavailable = unavailable_partitions(described)
        if not unavailable:
            self._outages.pop(self._call.topic, None)
            return

        available = [it for it in range(described.partition_count) if it not in unavailable]
        self._outages[self._call.topic] = Outage(available, time.monotonic() + DESCRIPTION_AGE_MAX)
