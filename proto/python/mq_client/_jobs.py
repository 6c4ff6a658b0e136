"""The jobs that a worker holds in its session, and their acknowledgements until the broker has confirmed them."""

from __future__ import annotations

import time
import uuid
from collections import defaultdict, deque
from collections.abc import Iterable
from typing import Any, NamedTuple

from . import _calls
from ._arguments import deadline_after, milliseconds, positive, topic_names
from ._background import CLOSE_WAIT, Steps
from ._brokers import Brokers
from ._deliveries import FailedSends, UnobservedFailures
from ._errors import Error, log, of_item, of_status
from ._hold_times import HoldTimes
from ._messages import Record, message, origin
from ._session import RETRY_PAUSE, Session

_Request = message("WorkRequest")


class Decision(NamedTuple):
    #: An mq.v1.AckAction without its prefix.
    action: str
    delay_ms: int | None = None
    reason: str = ""

    def acks(self, tokens: list[bytes]) -> list[Any]:
        """Messages mq.v1.Ack, each of which fits into a request."""
        fields = {"action": f"ACK_ACTION_{self.action}", "delay_ms": self.delay_ms, "reason": self.reason}
        firsts = range(0, len(tokens), _calls.TOKENS_MAX)
        return [message("Ack")(lock_tokens=tokens[first : first + _calls.TOKENS_MAX], **fields) for first in firsts]


ACCEPT = Decision("ACCEPT")
#: For work that was begun and abandoned.
ABANDON = Decision("RELEASE", delay_ms=0)
_RETURN = Decision("RETURN")
_OUTCOMES = {"ACCEPT": "accepted", "RELEASE": "released for a retry", "REJECT": "rejected"}


class Job:
    """A record that is locked for this worker. Any thread may settle it, once."""

    def __init__(self, locked: Any, delivery: Any, jobs: Jobs) -> None:
        self.topic: str = locked.topic_partition.topic
        self.partition: int = locked.topic_partition.partition
        self.record: Record = delivery.record
        #: 1, plus the number of attempts that have failed.
        self.attempt: int = delivery.attempt
        self._token: bytes = delivery.lock_token
        self._jobs = jobs
        self._received_at = time.monotonic()
        #: The job is returned if it has not begun by then, because its lock would otherwise expire and cost an attempt.
        self._begin_by: float = self._received_at + locked.lock_ms / 1000 / 2
        self._decision: Decision | None = None
        self._is_decided_by_default = False

    def accept(self) -> None:
        """The job is done."""
        self._jobs.decide(self, ACCEPT)

    def retry(self, delay: float | None = None) -> None:
        """The attempt has failed. The job comes again after `delay` seconds, or as the queue is configured."""
        self._jobs.decide(self, Decision("RELEASE", None if delay is None else milliseconds("delay", delay)))

    def reject(self, reason: str = "") -> None:
        """No attempt can succeed. The job becomes a dead letter."""
        checked = message("Ack")(reason=reason)  # a wrong type must fail here, not in the background
        self._jobs.decide(self, Decision("REJECT", reason=checked.reason))

    def __repr__(self) -> str:
        return f"<job at offset {self.record.offset} of {self.topic}/{self.partition}>"


class Jobs(Session[Job]):
    """A job moves from `_waiting` to `_running` to `_decided`, and is forgotten when the broker has answered."""

    METHOD = "QueueService.Work"

    def __init__(
        self,
        owner: Brokers,
        group: str,
        topics: str | Iterable[str],
        prefetch: int | None,
        lock: float | None,
        hold_max: float | None,
        auto_accept: bool | None,
    ) -> None:
        super().__init__(owner, is_automatic=auto_accept is None or auto_accept)
        #: Whether `finish` may accept jobs. If not, a plain loop must have settled them itself.
        self._accepts_unsettled = bool(auto_accept)
        if hold_max == 0:
            raise ValueError("hold_max is 0; expected a positive number of seconds, or None for the default")
        self._start_message = message("WorkStart")(group=group, topics=topic_names(topics), session_id=str(uuid.uuid4()))
        self._stream_number = 0
        #: 0: the broker chooses.
        self._prefetch = 0 if prefetch is None else positive("prefetch", prefetch)
        #: How many jobs the program works on at once, and what the broker was last told. 0 until the first read.
        self._concurrency = 0 if self.is_automatic else self._prefetch
        self._sent_concurrency = 0
        self._hold_max_ms = None if hold_max is None else milliseconds("hold_max", hold_max)
        self._lock_ms = None if lock is None else milliseconds("lock", lock)
        self._waiting: dict[bytes, Job] = {}
        self._running: dict[bytes, Job] = {}
        self._decided: dict[bytes, Decision] = {}
        #: Each token of `_decided` is in one of these two. The second has the correlation ids.
        self._unsent: list[bytes] = []
        self._sent: deque[tuple[int, list[bytes]]] = deque()
        self._waits_for_sends = self.is_automatic
        #: When the last decision was made, and how many of `_unsent` wait for the records that were sent until a time.
        self._decided_at = 0.0
        self._held_acks: tuple[int, float] | None = None
        #: The sends that have failed while a job was running or its acknowledgement was unsent, by its token.
        self._failed_sends: dict[bytes, UnobservedFailures] = {}
        self._last_id = 0
        self._send_at = 0.0
        self._heartbeat_at = 0.0
        self._has_sent_stop = False
        self._has_stopped = False
        self._has_sent_close = False
        self._has_warned_of_late_accept = False
        self._warns_of_stall = not self.is_automatic
        #: The first acknowledgement that has failed since the last `commit`.
        self._refusal: Error | None = None

    @property
    def _times(self) -> HoldTimes:
        return HoldTimes.choose(self.is_automatic, self._lock_ms, self._hold_max_ms)

    @property
    def _running_max(self) -> int:
        return self._prefetch or self._concurrency

    def _ask_for(self, count: int) -> None:
        """Raises the concurrency, up to `prefetch`. Without that argument, the first read sets it for good."""
        count = min(count, self._running_max or count)
        if count > self._concurrency:
            self._concurrency = count
            self.wake()

    def use_handlers(self, concurrency: int) -> None:
        with self.lock:
            if self._is_started:
                raise RuntimeError("run() needs a worker that has not been read from")
            if positive("concurrency", concurrency) > (self._prefetch or concurrency):
                raise ValueError(f"concurrency is {concurrency}; expected at most prefetch, which is {self._prefetch}")
            self._ask_for(concurrency)
            self.is_automatic = False

    def take_one(self) -> Job | None:
        self._concurrency = self._concurrency or 1
        if not self._waiting or len(self._running) >= self._running_max:
            return None
        token = next(iter(self._waiting))
        job = self._running[token] = self._waiting.pop(token)
        return job

    def poll(self, max_records: int, timeout: float | None, pauses: bool) -> Steps[list[Job]]:
        positive("max_records", max_records)
        self._ask_for(max_records)

        def take() -> list[Job] | None:
            return [job for _, job in zip(range(max_records), iter(self.take_one, None))] or None

        return (yield from self.read(take, deadline_after(timeout), pauses)) or []

    def finish(self) -> None:
        if self._running and not self._accepts_unsettled and not self.is_closing:
            # The job may be running in a task or a thread, and a crash would lose it if it were accepted now.
            raise RuntimeError(
                f"{next(iter(self._running.values()))} is not settled: call accept(), retry() or reject() before the next "
                "read or commit(), or use run(). To settle jobs later, pass auto_accept=False to work(); to accept each "
                "job by asking for the next, pass auto_accept=True"
            )
        for job in list(self._running.values()) if self._accepts_unsettled else ():
            self.decide_by_default(job, ACCEPT)

    def commit(self) -> Steps[None]:
        if self.is_automatic:
            if self._running and (self._has_ended or (self.is_closing and not self._accepts_unsettled)):
                self.raise_failure()
                raise ValueError("cannot commit after close()")
            self.finish()
        tokens = list(self._decided)
        yield from self._until_confirmed(lambda: self._decided.keys().isdisjoint(tokens))

        refusal = self._refusal
        self._refusal = None
        if refusal is not None:
            raise refusal

    def decide_by_default(self, job: Job, decision: Decision) -> None:
        with self.lock:
            if self._running.get(job._token) is job and not self._has_ended:
                job._is_decided_by_default = True
                self.decide(job, decision)

    def decide(self, job: Job, decision: Decision) -> None:
        with self.lock:
            first = job._decision
            if first is None:
                job._decision = decision
                is_held = self._running.pop(job._token, None) is not None
                if is_held and not self._has_ended:
                    self._acknowledge(job._token, decision)
                    return

        if first is None:
            self._decide_after_close(job, decision)
        else:
            self._check_repeat(job, first, decision)

    def _check_repeat(self, job: Job, first: Decision, second: Decision) -> None:
        problem = f"{job} was already {_OUTCOMES[first.action]}"
        if job._is_decided_by_default:
            problem += " automatically; to settle jobs later or in other threads, pass auto_accept=False to work()"
        if first == second:
            if job._is_decided_by_default and not self._has_warned_of_late_accept:
                self._has_warned_of_late_accept = True
                log.warning("%s", problem)
            return

        # The exception alone could vanish in a future of a thread pool.
        log.warning("cannot change a decision: %s", problem)
        # A plain loop may end each job with accept(), also after retry(), and rely on the first decision.
        if job._is_decided_by_default or not self.is_automatic:
            raise Error("ALREADY_SETTLED", problem)

    def _decide_after_close(self, job: Job, decision: Decision) -> None:
        """A late acknowledgement still counts, unless another worker has the job by now."""
        log.warning("%s is settled after its worker was closed, and may run again", job)
        brokers = self.owner.for_background()
        try:
            call = _calls.acknowledge(self._start_message.group, decision.acks([job._token]))
            warn_of_failed_acks(brokers.call(call, CLOSE_WAIT))
        except Error as error:
            warn_of_failed_acks([str(error)])
        finally:
            brokers.disconnect()

    def _acknowledge(self, token: bytes, decision: Decision) -> None:
        if not self._unsent:
            self.wake()
        self._decided[token] = decision
        self._decided_at = time.monotonic()
        self._unsent.append(token)

    def note_failed_sends(self, failed: FailedSends) -> None:
        with self.lock:
            for token in [*self._running, *self._unsent] if self._waits_for_sends else ():
                self._failed_sends.setdefault(token, UnobservedFailures()).add(failed)

    def _return_waiting(self) -> None:
        """Gives back the jobs that the program has not seen. No attempt is counted for them."""
        for token in self._waiting:
            self._acknowledge(token, _RETURN)
        self._waiting.clear()

    def _first_request(self) -> Any:
        self._stream_number += 1
        self._sent_concurrency = self._concurrency
        # In a plain loop, each job may take all of `lock`, and would lose a part of that time while it is prefetched.
        records_max = self._running_max if self.is_automatic and self._lock_ms else self._prefetch
        start = message("WorkStart")(
            stream_number=self._stream_number,
            held_lock_tokens=[*self._running, *(token for token, decision in self._decided.items() if decision != _RETURN)],
            concurrency=0 if self.is_stopped else self._concurrency,
            max_outstanding_records=records_max,
            **self._times._asdict(),
        )
        start.MergeFrom(self._start_message)
        return _Request(start=start)

    def _handle(self, response: Any) -> None:
        event = response.WhichOneof("event")
        if event == "locked":
            self._locked(response.locked)
        elif event == "acked":
            self._acked(response.acked)
        elif event == "stopped":
            self._has_stopped = True
        elif event == "reclaim":
            self._return_waiting()

    def _locked(self, locked: Any) -> None:
        source = origin(locked.topic_partition)
        for delivery in locked.deliveries:
            job = Job(locked, delivery, self)
            job.record.MergeFromString(source)
            self._waiting[job._token] = job

    def _acked(self, result: Any) -> None:
        errors = {token: of_item(failure.error) for failure in result.failures for token in failure.lock_tokens}
        while self._sent and self._sent[0][0] <= result.correlation_id:
            for token in self._sent.popleft()[1]:
                error = errors.get(token)
                if error is not None and error.may_pass:
                    self._unsent.append(token)
                    self._send_at = time.monotonic() + max(RETRY_PAUSE, error.retry_after)
                elif self._decided.pop(token) != _RETURN and error is not None:
                    self._refusal = self._refusal or error
                    self._log(f"a job may run again: {error.message}")

    def _send_due(self) -> None:
        if self.is_stopped:
            if not self._has_sent_stop:
                self._has_sent_stop = True
                self._send(_Request(stop={}))
            self._return_waiting()
        elif self._sent_concurrency != self._concurrency:
            self._sent_concurrency = self._concurrency
            self._send(_Request(limit={"concurrency": self._concurrency}))
        if self._waiting and self._is_due(next(iter(self._waiting.values()))._begin_by):
            self._return_waiting()

        if self._unsent and self._is_due(self._send_at):
            self._send_decisions()
        while self._is_due(self._heartbeat_at):
            self._send(_Request(heartbeat={}))
            self._warn_of_stall()
            self._heartbeat_at = time.monotonic() + self._times.heartbeat_interval

        if self.is_closing and self._has_stopped and not self._decided:
            self._has_ended = True
            self._has_sent_close = True
            self._send(_Request(close={}))
            self._half_close()

    def _send_decisions(self) -> None:
        count, decided_at = self._held_acks = self._held_acks or (len(self._unsent), self._decided_at)
        if self._waits_for_sends and not self._are_sends_settled(decided_at):
            return
        self._held_acks = None

        by_decision = defaultdict(list)
        for token in self._unsent[:count]:
            failures = self._failed_sends.pop(token, None)
            has_lost_sends = failures is not None and failures.claim_error(decided_at) is not None
            if has_lost_sends and self._decided[token] == ACCEPT:
                self._decided[token] = Decision("RELEASE")
            by_decision[self._decided[token]].append(token)
        del self._unsent[:count]
        if self._unsent:
            self.wake()

        for decision, tokens in by_decision.items():
            for ack in decision.acks(tokens):
                self._last_id += 1
                self._send(_Request(ack={"correlation_id": self._last_id, "acks": [ack]}))
                self._sent.append((self._last_id, list(ack.lock_tokens)))

    def _warn_of_stall(self) -> None:
        patience = self._times.heartbeat_timeout_ms / 1000
        long_ago = time.monotonic() - patience
        if self._warns_of_stall and sum(job._received_at < long_ago for job in self._running.values()) >= self._running_max:
            self._warns_of_stall = False
            self._log(
                f"all {self._running_max} jobs that prefetch allows have been unsettled for {patience} s; the worker gets no "
                "more until accept(), retry() or reject() is called, which is also needed after an exception"
            )

    def _failed(self, broker: str, status: Any) -> Error:
        error = of_status(broker, status)
        # A restarted container may have a new address. After failed lookups, a channel waits for up to two minutes before the
        # next one, and the session would end long before that.
        if error.reason == "UNAVAILABLE":
            self._brokers.reset(broker)
        return error

    def _disconnected(self, error: Error | None) -> None:
        if self._has_ended:
            return
        self._has_sent_stop = False
        self._has_stopped = False
        self._sent.clear()
        self._unsent = list(self._decided)
        self._held_acks = None
        self._heartbeat_at = 0.0
        self._return_waiting()  # the session may end before the next stream begins
        if error is not None and not error.may_pass:
            raise error

    def _unconfirmed(self) -> str:
        count = len(self._decided) + (0 if self._has_sent_close else len(self._running))
        return f"the acknowledgements of {count} jobs" if count else ""


def warn_of_failed_acks(reasons: list[str]) -> None:
    for reason in reasons:
        log.warning("a job may run again: %s", reason)
