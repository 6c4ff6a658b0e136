"""The failed sends that somebody has yet to be told of.

Several lists refer to one failure: that of each sender, that of its producer, and that of the process. A failure that nobody
asks for would stay in them for ever. So once the program has dropped its futures, one failure stands for all of a sender's.
"""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Callable, Iterable
from operator import attrgetter

#: Guards all lists. Reentrant, because signal handlers and finalizers run in the middle of other code.
_lock = threading.RLock()


class FailedSend:
    def __init__(
        self, error: Exception, sent_at: float, future: object, outbox: object, senders: Iterable[object], is_owned: bool
    ) -> None:
        self.error = error
        self.sent_at = sent_at
        self.outbox = weakref.ref(outbox)
        #: True if a job or a commit depends on the record.
        self.is_owned = is_owned
        #: True if the sender has received the error, from the future or from `flush`. Nothing raises it again.
        self.is_handled = False
        #: True if a job, a commit or a call has failed with the error, so that closing and exiting need not.
        self.is_reported = False
        #: True if another failure stands for this one.
        self.is_merged = False
        self._parties = [weakref.ref(future), self.outbox, *map(weakref.ref, senders)]

    def parties(self) -> tuple[object, ...]:
        """The objects through which the program can still ask for the error. Failures with the same ones share their fate."""
        return (self.is_reported, self.is_owned, *(party() for party in self._parties))


class Failures:
    """A list of unhandled failures, whose length is bounded by the futures and senders that are alive."""

    def __init__(self) -> None:
        self._failures: list[FailedSend] = []
        self._pruned_count = 0

    def __len__(self) -> int:
        return len(self._failures)

    def add(self, failed: FailedSend) -> None:
        with _lock:
            # Pruning only when the list has doubled takes constant time for each failure.
            if len(self._failures) >= 2 * self._pruned_count:
                self._prune()
            self._failures.append(failed)

    def select(self, is_wanted: Callable[[FailedSend], bool]) -> list[FailedSend]:
        """The wanted failures, in the order of `send`."""
        if not self._failures:
            return []
        with _lock:
            self._prune()
            return list(filter(is_wanted, self._failures))

    def report(self, is_wanted: Callable[[FailedSend], bool]) -> Exception | None:
        """The first error of the wanted failures. The caller must pass it on, since all of them now count as reported."""
        selected = self.select(is_wanted)
        for failed in selected:
            failed.is_reported = True
        return selected[0].error if selected else None

    def _prune(self) -> None:
        kept: dict[tuple[object, ...], FailedSend] = {}
        for failed in sorted(self._failures, key=attrgetter("sent_at")):
            if not failed.is_handled and not failed.is_merged:
                failed.is_merged = kept.setdefault(failed.parties(), failed) is not failed
        self._failures = list(kept.values())
        self._pruned_count = len(kept)


def _replace_lock() -> None:
    """A thread of the parent may have held the lock."""
    global _lock
    _lock = threading.RLock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_replace_lock)
