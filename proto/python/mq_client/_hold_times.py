"""How long a worker's jobs stay locked, from the arguments of `work` and the way in which the program reads."""

from __future__ import annotations

from typing import NamedTuple

#: The default hold time in a plain loop, and with `run` or explicit decisions.
_PLAIN_HOLD_MS = 30 * 60_000
_LONG_HOLD_MS = 12 * 3_600_000
_HEARTBEAT_TIMEOUT_DEFAULT_MS = 60_000
_HEARTBEATS_PER_TIMEOUT = 3


class HoldTimes(NamedTuple):
    """The fields of mq.v1.WorkStart with these names."""

    hold_ms: int
    default_hold_ms: int
    heartbeat_timeout_ms: int

    @staticmethod
    def choose(is_plain_loop: bool, lock_ms: int | None, hold_max_ms: int | None) -> HoldTimes:
        if is_plain_loop:
            # A job that holds the interpreter lock would stop the heartbeats.
            return HoldTimes(hold_max_ms or lock_ms or 0, _PLAIN_HOLD_MS, 0)

        # Here, `lock` limits only how long a frozen process keeps its jobs, which may run for much longer.
        hold_ms = hold_max_ms or (0 if lock_ms is None else _LONG_HOLD_MS)
        return HoldTimes(hold_ms, _LONG_HOLD_MS, lock_ms or _HEARTBEAT_TIMEOUT_DEFAULT_MS)

    @property
    def heartbeat_interval(self) -> float:
        """In seconds."""
        return (self.heartbeat_timeout_ms or _HEARTBEAT_TIMEOUT_DEFAULT_MS) / 1000 / _HEARTBEATS_PER_TIMEOUT
