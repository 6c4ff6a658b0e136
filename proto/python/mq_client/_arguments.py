"""Checks of arguments, so that a wrong one is refused where it is passed instead of being taken for something else."""

from __future__ import annotations

import math
import time
from collections.abc import Iterable

_MILLISECONDS_MAX = 2**31 - 1


def topic_names(topics: str | Iterable[str]) -> list[str]:
    return [topics] if isinstance(topics, str) else list(topics)


def positive(name: str, count: int) -> int:
    if not isinstance(count, int):
        raise TypeError(f"{name} is {count!r}; expected an int")
    if count < 1:
        raise ValueError(f"{name} is {count}; expected 1 or more")
    return count


def milliseconds(name: str, seconds: float) -> int:
    """A positive time never becomes 0, which the broker would take for its default."""
    if not 0 <= seconds * 1000 <= _MILLISECONDS_MAX:
        raise ValueError(f"{name} is {seconds}; expected 0 to {_MILLISECONDS_MAX // 1000} seconds")
    return max(round(seconds * 1000), 1) if seconds else 0


def long_milliseconds(name: str, seconds: float) -> int:
    """For a field of 64 bits."""
    if not 0 <= seconds * 1000 < 2**63:
        raise ValueError(f"{name} is {seconds}; expected 0 or more seconds, but not infinity")
    return math.ceil(seconds * 1000)


def exact_milliseconds(name: str, seconds: float) -> int:
    """For an interval, which would drift if it were rounded. Only the error of floating-point arithmetic is dropped."""
    if not isinstance(seconds, (int, float)):
        raise TypeError(f"{name} is {seconds!r}; expected a number of seconds")
    count = seconds * 1000
    if not 0 < count < 2**63 or abs(count - round(count)) > 4 * math.ulp(count):
        raise ValueError(f"{name} is {seconds} seconds; expected a positive whole number of milliseconds")
    return round(count)


def deadline_after(timeout: float | None) -> float:
    if timeout is None:
        return math.inf
    if not timeout >= 0:
        raise ValueError(f"timeout is {timeout}; expected 0 or more seconds, or None for no limit")
    return time.monotonic() + timeout
