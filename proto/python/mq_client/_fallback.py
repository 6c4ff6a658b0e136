"""Workers on brokers before 0.15, which have StreamingPull instead of Work.

Without sessions, a lock that is kept through a restart would outlive a killed worker by its whole duration. So the worker
takes its hold time in short pieces, and sends renewals in place of heartbeats.
"""

from __future__ import annotations

import time
from typing import Any

from ._calls import KEEP_LOCKS, STREAMING_PULL
from ._errors import Error, of_item
from ._hold_times import HEARTBEAT_TIMEOUT_DEFAULT_MS
from ._jobs import ABANDON, Decision, Job, Jobs
from ._messages import message
from ._session import RETRY_PAUSE


class JobsWithFallback(Jobs):
    """Tries Work first at every reconnect, since the broker may have been upgraded."""

    _is_fallback = False
    #: The number of the last StreamingPull. A later session may not take over its locks, so their renewals continue.
    _last_fallback_number = 0

    def _method(self) -> str:
        return STREAMING_PULL if self._is_fallback else super()._method()

    def _headers(self) -> list[tuple[str, str]]:
        return [KEEP_LOCKS] if self._is_fallback else []

    def _ended(self, broker: str, error: Error | None) -> None:
        self._is_fallback = not self._is_fallback and error is not None and error.reason == "UNIMPLEMENTED"
        super()._ended(broker, None if self._is_fallback else error)
        if self._is_fallback:
            self._connect_at = 0.0

    def _send(self, request: Any) -> None:
        action = request.WhichOneof("action")
        if action == "heartbeat":
            self._renew()
        elif action == "close":
            self._send_acks(ABANDON, [job._token for job in self._orphans()])

        if not self._is_fallback:
            super()._send(request)
        elif action not in ("heartbeat", "close", "limit"):
            if action == "start":
                self._last_fallback_number = self._stream_number
                start = request.start
                start.max_outstanding_records = self._running_max
                start.concurrency = start.concurrency and self._running_max
                start.hold_ms = min(self._hold_ms, self._times.heartbeat_timeout_ms or self._hold_ms)
            super()._send(message("StreamingPullRequest").FromString(request.SerializeToString()))

    def _locked(self, locked: Any) -> None:
        if self._is_fallback:
            locked.lock_ms = self._hold_ms  # as renewals extend it
        super()._locked(locked)

    def _acked(self, result: Any) -> None:
        super()._acked(result)
        if any(of_item(failure.error).may_pass for failure in result.failures):
            self._heartbeat_at = min(self._heartbeat_at, time.monotonic() + RETRY_PAUSE)

    @property
    def _hold_ms(self) -> int:
        return self._times.hold_ms or self._times.default_hold_ms

    def _orphans(self) -> list[Job]:
        """The running jobs whose locks belong to neither this stream nor the session."""
        last_number = min(self._last_fallback_number, self._stream_number - 1)
        return [job for job in self._running.values() if job._stream_number <= last_number]

    def _renew(self) -> None:
        renews_all = self._is_fallback and not self.is_automatic
        jobs = [*self._running.values(), *self._waiting.values()] if renews_all else self._orphans()
        received_after = time.monotonic() - self._hold_ms / 1000
        lock_ms = min(self._hold_ms, self._times.heartbeat_timeout_ms or HEARTBEAT_TIMEOUT_DEFAULT_MS)
        self._send_acks(Decision("RENEW", lock_ms), [job._token for job in jobs if job._received_at > received_after])

    def _send_acks(self, decision: Decision, tokens: list[bytes]) -> None:
        for ack in decision.acks(tokens):
            self._send_ack(ack)
