"""Notices a broker that has stopped answering. No I/O.

The other brokers end a session about 12 s after its broker hangs, and its jobs then start elsewhere. HTTP/2 pings take nearly
as long, and a proxy answers them itself. So a worker that holds jobs asks for a sign of life after each silent second.
"""

from __future__ import annotations

import math
import time

#: In seconds.
_TICK = 1.0
_SILENT_TICKS_MAX = 3


class Silence:
    """Counts ticks instead of time, so that a stall of this process is not taken for one of the broker."""

    def __init__(self) -> None:
        self.tick_at = math.inf
        self._silent_count = 0

    @property
    def is_too_long(self) -> bool:
        return self._silent_count >= _SILENT_TICKS_MAX

    def reset(self) -> None:
        """Called for each response, and while there is nothing to watch."""
        self.tick_at = math.inf
        self._silent_count = 0

    def watch(self) -> None:
        if self.tick_at == math.inf:
            self.tick_at = time.monotonic() + _TICK

    def tick(self) -> None:
        self._silent_count += 1
        self.tick_at = time.monotonic() + _TICK
