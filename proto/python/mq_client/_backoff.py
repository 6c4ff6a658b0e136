"""How long an attempt may take, and how long to wait after it has failed. Calls and the background producer share this."""

from __future__ import annotations

import random

from ._errors import Error

#: The time limit of a first attempt, in seconds. It doubles with each timeout, but only this many times.
_FIRST_ATTEMPT = 10.0
_TIMEOUTS_COUNT_MAX = 3
#: The range of the doubling pauses, and the longest pause that a broker can ask for, in seconds.
PAUSE_MIN = 0.02
_PAUSE_MAX = 0.5
_RETRY_AFTER_MAX = 1.0


def jittered(pause: float) -> float:
    """The pause, lengthened by up to a quarter, so that clients which have failed together do not retry together.

    The system's generator is used because programs seed that of the module, often with the same number in all processes.
    """
    return pause * (1 + random.SystemRandom().random() / 4)


class Backoff:
    """The state of one series of failed attempts."""

    def __init__(self) -> None:
        #: The wait before the next attempt, in seconds.
        self.pause = 0.0
        self.timeouts_count = 0
        self._doubling_pause = PAUSE_MIN

    def time_limit(self, timeout: float, brokers_count: int) -> float:
        """The seconds that the next attempt may take of `timeout`. A broker that hangs must leave time to try another."""
        return min(_FIRST_ATTEMPT * (1 << self.timeouts_count), timeout / min(brokers_count, 2))

    def note_failure(self, error: Error) -> None:
        # An election may end long before the time that the broker suggests.
        retry_after = 0.0 if error.reason == "NO_LEADER" else min(error.retry_after, _RETRY_AFTER_MAX)
        self.pause = jittered(max(self._doubling_pause, retry_after))
        self._doubling_pause = min(2 * self._doubling_pause, _PAUSE_MAX)

        if error.reason == "DEADLINE_EXCEEDED":
            self.timeouts_count = min(self.timeouts_count + 1, _TIMEOUTS_COUNT_MAX)
