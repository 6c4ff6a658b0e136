"""A worker's decisions and renewals, from when they are made until the broker has answered them. No I/O."""

from __future__ import annotations

import time
from collections import defaultdict, deque
from collections.abc import Iterator
from typing import Any, NamedTuple

from ._calls import TOKENS_MAX
from ._errors import Error, of_item
from ._job import RETURN, Decision, Job
from ._senders import Owner
from ._session import RETRY_PAUSE

#: The results in one request.
_RESULTS_BYTES_MAX = 1 << 20


class Renewal:
    """One call of `extend`."""

    def __init__(self, job: Job, hold_ms: int) -> None:
        self.job = job
        self.decision = Decision("RENEW", hold_ms)
        self.is_answered = False
        self.error: Error | None = None


class _Sent(NamedTuple):
    correlation_id: int
    tokens: list[bytes]
    renewal: Renewal | None


class Acks:
    def __init__(self) -> None:
        #: Each of these tokens is in one of `held`, `_unsent` and `_sent`.
        self.decided: dict[bytes, Decision] = {}
        #: The decisions that wait for the records which their handlers had sent until a time.
        self.held: dict[bytes, tuple[Owner, float]] = {}
        #: The earliest time for the next request.
        self.send_at = 0.0
        self._unsent: list[bytes] = []
        self._unsent_renewals: list[Renewal] = []
        self._sent: deque[_Sent] = deque()
        self._last_id = 0

    @property
    def has_unsent(self) -> bool:
        return bool(self._unsent or self._unsent_renewals)

    def add(self, token: bytes, decision: Decision) -> None:
        self.decided[token] = decision
        self._unsent.append(token)

    def hold(self, token: bytes, decision: Decision, owner: Owner) -> None:
        self.decided[token] = decision
        self.held[token] = (owner, time.monotonic())

    def release(self, token: bytes) -> None:
        """Ends the wait of a decision whose sends are settled. A job does not succeed if one of them has failed."""
        owner, decided_at = self.held.pop(token)
        decision = self.decided[token]
        # A rejected job does not run again, so `close` must still report the records that it has lost.
        error = None if decision.action == "REJECT" else owner.claim_error(decided_at)
        self.add(token, Decision.after(error) if error is not None and decision.action == "ACCEPT" else decision)

    def renew(self, renewal: Renewal) -> None:
        self._unsent_renewals.append(renewal)

    def take_requests(self) -> Iterator[dict[str, Any]]:
        """The fields of each mq.v1.StreamingAck to send."""
        for renewal in self._unsent_renewals:
            if renewal.job._decision is None:  # a renewal behind the decision could lock the job again
                yield from self._requests(renewal.decision, [renewal.job._token], renewal)
        self._unsent_renewals = []

        by_decision = defaultdict(list)
        with_results = []
        for token in self._unsent:
            decision = self.decided[token]
            if decision.result is None:
                by_decision[decision].append(token)
            else:
                with_results.append(token)
        self._unsent = []
        for decision, tokens in by_decision.items():
            yield from self._requests(decision, tokens, None)
        yield from self._result_requests(with_results)

    def _result_requests(self, tokens: list[bytes]) -> Iterator[dict[str, Any]]:
        """Each result needs an ack of its own, but these share requests."""
        acks: list[Any] = []
        size_bytes = 0
        for token in tokens:
            decision = self.decided[token]
            acks += decision.acks([token])
            size_bytes += len(decision.result or b"")
            if size_bytes >= _RESULTS_BYTES_MAX or len(acks) == TOKENS_MAX:
                yield self._request(acks, None)
                acks = []
                size_bytes = 0
        if acks:
            yield self._request(acks, None)

    def _requests(self, decision: Decision, tokens: list[bytes], renewal: Renewal | None) -> Iterator[dict[str, Any]]:
        for ack in decision.acks(tokens):
            yield self._request([ack], renewal)

    def _request(self, acks: list[Any], renewal: Renewal | None) -> dict[str, Any]:
        self._last_id += 1
        self._sent.append(_Sent(self._last_id, [token for ack in acks for token in ack.lock_tokens], renewal))
        return {"correlation_id": self._last_id, "acks": acks}

    def note_result(self, result: Any) -> list[Error]:
        """Takes an mq.v1.AckResult. Returns why decisions were refused for good."""
        errors = {token: of_item(failure.error) for failure in result.failures for token in failure.lock_tokens}
        refusals = []
        while self._sent and self._sent[0].correlation_id <= result.correlation_id:
            _, tokens, renewal = self._sent.popleft()
            for token in tokens:
                error = errors.get(token)
                if error is not None and error.may_pass:
                    self._repeat([token], renewal)
                    self.send_at = time.monotonic() + max(RETRY_PAUSE, error.retry_after)
                elif renewal is not None:
                    self._note_renewed(renewal, error)
                elif self.decided.pop(token) != RETURN and error is not None:
                    refusals.append(error)
        return refusals

    def _note_renewed(self, renewal: Renewal, error: Error | None) -> None:
        renewal.is_answered = True
        renewal.error = error
        if error is None:
            renewal.job._jobs.set_expiry(renewal.job, time.monotonic() + (renewal.decision.delay_ms or 0) / 1000)

    def repeat_unanswered(self) -> None:
        """Prepares for a new stream."""
        while self._sent:
            _, tokens, renewal = self._sent.popleft()
            self._repeat(tokens, renewal)

    def _repeat(self, tokens: list[bytes], renewal: Renewal | None) -> None:
        if renewal is None:
            self._unsent += tokens
        else:
            self._unsent_renewals.append(renewal)
