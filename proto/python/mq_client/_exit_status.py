"""Makes a program fail if it has dropped records: sends have failed, and it has never asked for their results.

An `atexit` function cannot set the exit status, and `os._exit` would skip the rest of the shutdown, including the flushing of
open files. But the interpreter exits with 120 if it cannot flush a standard stream at the very end, which is its own way of
reporting lost output. So stderr is replaced with a stream whose last flush fails.
"""

from __future__ import annotations

import os
import sys
from typing import Any

from ._errors import log
from ._failures import FailedSend, Failures

_failures = Failures()


def note_failure(failed: FailedSend) -> None:
    _failures.add(failed)


def fail_if_records_were_dropped() -> None:
    """Called at exit, after all producers were closed."""
    error = _failures.report(lambda failed: not failed.is_reported)
    has_crashed = hasattr(sys, "last_value")
    if error is not None and not has_crashed:
        log.error("exiting with status 120, because records were not sent: %s; to handle this, call flush()", error)
        sys.stderr = _FailsAtExit(sys.stderr)


class _FailsAtExit:
    closed = False

    def __init__(self, stream: Any) -> None:
        self._stream = stream
        # The globals of this module may be gone at the last flush.
        self._is_finalizing = sys.is_finalizing

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def flush(self) -> None:
        self._stream.flush()
        if self._is_finalizing():
            raise OSError("records were not sent")


def _forget_parent() -> None:
    global _failures
    _failures = Failures()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_forget_parent)
