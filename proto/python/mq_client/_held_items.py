"""The items of a `Queue` between `get` and `task_done`.

The standard library's `task_done` only counts, but here it must settle a particular item. If a call could stand for several
items, none is settled until there have been as many calls as items. A guess could settle an item that is still in progress.
"""

from __future__ import annotations

import threading
import time
from collections import Counter
from contextlib import suppress
from queue import Empty, SimpleQueue
from typing import NamedTuple

from . import _calls
from ._background import Background
from ._brokers import Brokers
from ._errors import log
from ._job import ABANDON, ACCEPT, Decision
from ._jobs import warn_of_failed_acks

#: Stands for a `task_done` that names no item. None is a valid item.
UNNAMED = object()
_RENEWALS_PER_LOCK = 3


class _Held(NamedTuple):
    item: object
    thread: threading.Thread


class HeldItems(Background):
    """A thread renews the locks while there are items, and gives the items back when the client or the program ends."""

    def __init__(self, owner: Brokers, group: str, lock: float) -> None:
        super().__init__(owner)
        self.lock_ms = int(lock * 1000)
        self._renewal_interval = lock / _RENEWALS_PER_LOCK
        self._group = group
        #: By lock token.
        self._held: dict[bytes, _Held] = {}
        #: The items that are done, until the broker has confirmed that. The program's own call may be interrupted.
        self._done: set[bytes] = set()
        #: The calls of `task_done` that have settled nothing yet. Those of threads without items count under None.
        self._unmatched: Counter[threading.Thread | None] = Counter()
        self._wakes: SimpleQueue[None] = SimpleQueue()
        self._is_renewing = False
        self._has_warned = False

    def wake(self) -> None:
        self._wakes.put(None)

    def add(self, token: bytes, item: object) -> None:
        with self.lock:
            self._held[token] = _Held(item, threading.current_thread())
            if not self._is_renewing and not self.is_closing:
                self._spawn(self._renew_while_held)
                self._is_renewing = True

    def task_done(self, item: object) -> None:
        with self.lock:
            if not self._held:
                raise ValueError("task_done() called too many times")
            tokens = []
            if item is UNNAMED:
                thread = threading.current_thread()
                self._unmatched[thread if self._tokens_of(thread) else None] += 1
            else:
                tokens += self._take_named(item)
            tokens += self._take_matched()
        if not tokens and not self._has_warned:
            self._has_warned = True
            log.warning("task_done() cannot tell which item is done, so none is settled until all are; call task_done(item)")
        self._accept(self.owner, tokens)

    def _tokens_of(self, thread: threading.Thread | None) -> list[bytes]:
        return [token for token, held in self._held.items() if held.thread is thread]

    def _take_named(self, item: object) -> list[bytes]:
        # Equal small values may be one object. Either delivery will do then, since the other brings the same item back.
        for token, held in self._held.items():
            if held.item is item:
                return self._take([token])
        raise ValueError("task_done() was given an object that get() has not returned, or that is done already")

    def _take_matched(self) -> list[bytes]:
        if sum(self._unmatched.values()) >= len(self._held):
            self._unmatched.clear()
            return self._take(list(self._held))

        matched = []
        for thread, count in list(self._unmatched.items()):
            tokens = self._tokens_of(thread)
            if count == len(tokens):
                del self._unmatched[thread]
                matched += self._take(tokens)
        return matched

    def _take(self, tokens: list[bytes]) -> list[bytes]:
        self._done.update(tokens)
        for token in tokens:
            del self._held[token]
        return tokens

    def _accept(self, brokers: Brokers, tokens: list[bytes]) -> None:
        warn_of_failed_acks(self.send(brokers, ACCEPT, tokens))
        with self.lock:
            self._done.difference_update(tokens)

    def send(self, brokers: Brokers, decision: Decision, tokens: list[bytes]) -> list[str]:
        """Returns why acknowledgements have failed for good."""
        calls = [_calls.acknowledge(self._group, [ack]) for ack in decision.acks(tokens)]
        return [reason for call in calls for reason in brokers.call(call, self._close_deadline - time.monotonic())]

    def _renew_while_held(self) -> None:
        # An exception from a signal handler can leave grpcio's lock on the program's connection held for ever.
        brokers = self.owner.for_background()
        is_last = False
        while not is_last:
            with suppress(Empty):
                self._wakes.get(timeout=self._renewal_interval)
            with self.lock:
                held = list(self._held)
                done = list(self._done)
                is_last = self.is_closing or self.owner.is_closed or not (held or done)
                self._is_renewing = not is_last

            try:
                self._accept(brokers, done)
                # An item may be done by now. If its lock is lost instead, `task_done` says so.
                self.send(brokers, ABANDON if is_last else Decision("RENEW", self.lock_ms), held)
            except Exception as error:  # noqa: BLE001 - the next round tries again
                log.warning("could not renew or release the locks of items: %s", error)
        brokers.disconnect()
