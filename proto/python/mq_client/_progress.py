"""Reports the progress of a worker's jobs, without making their handlers wait."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

from ._brokers import Brokers
from ._calls import Call
from ._errors import Error, log
from ._job import Job
from ._messages import message

_TEXT_BYTES_MAX = 1_024
#: The time limit of a report, and the pause after a transient error, in seconds.
_ATTEMPT_LIMIT = 5.0
_RETRY_PAUSE = 0.25


class Progress:
    """One thread makes one call at a time, with the latest text of the job that has waited longest."""

    def __init__(self, brokers: Brokers, group: str, lock: Any, spawn: Callable[[Callable[[], None]], None]) -> None:
        self._brokers = brokers
        self._group = group
        self._lock = lock
        self._spawn = spawn
        self._unsent: dict[Job, str] = {}
        self._is_sending = False
        self._has_warned = False

    def report(self, job: Job, text: object) -> None:
        shortened = str(text).encode(errors="replace")[:_TEXT_BYTES_MAX].decode(errors="ignore")
        with self._lock:
            self._unsent[job] = shortened
            if not self._is_sending and not self._brokers.is_closed:
                self._spawn(self._serve)
                self._is_sending = True

    def _serve(self) -> None:
        while True:
            with self._lock:
                if not self._unsent or self._brokers.is_closed:
                    self._is_sending = False
                    return
                job = next(iter(self._unsent))
                text = self._unsent.pop(job)

            if job._decision is None and job.signal is None and not self._send(job, text):
                with self._lock:
                    self._unsent.setdefault(job, text)
                time.sleep(_RETRY_PAUSE)

    def _send(self, job: Job, text: str) -> bool:
        """Returns False if another attempt may succeed."""
        request = message("ReportProgressRequest")(group=self._group, lock_token=job._token, progress=text)
        try:
            self._brokers.attempt(Call("JobService.ReportProgress", request, lambda _: None), self._brokers.current, _ATTEMPT_LIMIT)
        except ValueError:  # the worker has closed the connection, to end or to reconnect
            return self._brokers.is_closed
        except Error as error:
            if error.may_pass:
                return self._brokers.is_closed
            if error.reason != "LOCK_LOST" and not self._has_warned:
                self._has_warned = True
                log.warning("cannot report the progress of %s: %s", job, error)
        return True
