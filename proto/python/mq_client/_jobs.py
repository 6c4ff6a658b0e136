"""The jobs that a worker holds in its session, and their acknowledgements until the broker has confirmed them."""

from __future__ import annotations

import math
import time
import uuid
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from . import _calls
from ._acks import Acks, Renewal
from ._arguments import deadline_after, milliseconds, positive, topic_names
from ._background import CLOSE_WAIT, Steps
from ._brokers import Brokers
from ._errors import Error, log, of_status
from ._hold_times import HoldTimes
from ._job import ABANDON, ACCEPT, RETURN, Decision, Job, Signal
from ._messages import POOL, message, origin
from ._progress import Progress
from ._senders import Handling, Owner
from ._session import Session
from ._silence import Silence

_Request = message("WorkRequest")

_OUTCOMES = {"ACCEPT": "accepted", "RELEASE": "released for a retry", "REJECT": "rejected", "POSTPONE": "postponed"}
_LOSS_CAUSES = POOL.FindEnumTypeByName("mq.v1.LossCause").values_by_name
_SIGNALS = {
    _LOSS_CAUSES["LOSS_CAUSE_TIMED_OUT"].number: Signal.TIMED_OUT,
    _LOSS_CAUSES["LOSS_CAUSE_CANCELLED"].number: Signal.CANCELLED,
}
#: For a job that already occupies its share of the handlers.
_MAKE_ROOM = Decision("POSTPONE", postpone_ms=1_000)


class Jobs(Session[Job]):
    """A job moves from `_waiting` to `_running` to `_acks`, and is forgotten when the broker has answered."""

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
        #: The jobs whose handlers `run` has called and that have not returned, whether they are settled or not.
        self.handled: set[Job] = set()
        #: Called under the lock when a job is signalled.
        self.on_signal: Callable[[Job], object] = lambda _: None
        self._acks = Acks()
        #: Whether a held acknowledgement may have become free to send.
        self._checks_held = False
        #: No hold time ends before this time.
        self._expiry_check_at = math.inf
        self._stop_deadline = math.inf
        #: Whether the stop's deadline has passed, and the running jobs were returned.
        self.has_given_up = False
        self._silence = Silence()
        #: Whether the worker has cancelled its stream because the broker is silent.
        self._is_leaving_broker = False
        #: How a loop's unsettled jobs are released when the worker closes, if an exception has ended the loop.
        self._interruption: Decision | None = None
        self._heartbeat_at = 0.0
        self._has_sent_stop = False
        self._has_stopped = False
        self._has_sent_close = False
        self._has_warned_of_late_accept = False
        self._warns_of_stall = not self.is_automatic
        #: The first acknowledgement that has failed since the last `commit`.
        self._refusal: Error | None = None
        self.progress = Progress(self._brokers, group, self.lock, self._spawn)
        self._dropped_result_types: set[type] = set()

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

    def stop_within(self, timeout: float | None) -> None:
        self._stop_deadline = min(self._stop_deadline, deadline_after(timeout))
        self.stop()

    def time_to_stop_deadline(self) -> float | None:
        return None if self._stop_deadline == math.inf else max(self._stop_deadline - time.monotonic(), 0.0)

    def take_one(self) -> Job | None:
        self._concurrency = self._concurrency or 1
        while self._waiting and len(self._running) < self._running_max:
            token = next(iter(self._waiting))
            job = self._waiting.pop(token)
            if job._delivery.redelivered and self._has_its_share(job):
                self._acknowledge(token, _MAKE_ROOM)
                continue
            self._running[token] = job
            return job
        return None

    def _has_its_share(self, job: Job) -> bool:
        """Whether earlier deliveries occupy half of the handlers. A job that hangs in every attempt would take them all."""
        offset = job.record.offset
        busy = {*self.handled, *self._running.values()}
        count = sum(it.record.offset == offset and it.partition == job.partition and it.topic == job.topic for it in busy)
        return count >= max(self._concurrency // 2, 1)

    def begin(self, handling: Handling, items: Sequence[Job]) -> None:
        handling.items = items
        for job in items:
            job._handling = handling

    def owner_of_sends(self, handling: Handling) -> Owner | None:
        # The jobs of one poll share their sends, since a program may send the results of all before it accepts any.
        if self._has_ended or all(job._decision is not None for job in reversed(handling.items)):
            return None
        if handling.owner is None:
            with self.lock:
                handling.owner = handling.owner or Owner(self._note_settled_sends)
        return handling.owner

    def _note_settled_sends(self) -> None:
        self._checks_held = True
        self.wake()

    def note_interruption(self, error: BaseException) -> None:
        self._interruption = Decision.after(error, ABANDON.delay_ms)

    def extend(self, job: Job, hold: float) -> Steps[None]:
        hold_ms = milliseconds("hold", hold)
        if not hold_ms:
            raise ValueError("hold is 0; expected a positive number of seconds")
        deadline = time.monotonic() + self._brokers.timeout
        renewal = Renewal(job, hold_ms)
        self._check_extendable(job)
        self._acks.renew(renewal)
        self.wake()

        while not renewal.is_answered:
            self._check_extendable(job)
            if time.monotonic() >= deadline:
                problem = f"the extension of {job} is unconfirmed after {self._brokers.timeout} s"
                raise Error("DEADLINE_EXCEEDED", problem, may_pass=True, outcome_unknown=True)
            yield deadline
        if renewal.error is not None:
            raise renewal.error

    def _check_extendable(self, job: Job) -> None:
        if job.signal is not None:
            raise Error("LOCK_LOST", f"cannot extend {job}, which has the signal {job.signal.value}")
        if job._decision is not None:
            raise Error("ALREADY_SETTLED", f"cannot extend {job}, which is settled")

    def set_expiry(self, job: Job, expires_at: float) -> None:
        job._expires_at = expires_at
        self._expiry_check_at = min(self._expiry_check_at, expires_at)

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
        tokens = list(self._acks.decided)
        yield from self._until_confirmed(lambda: self._acks.decided.keys().isdisjoint(tokens))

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
                    self._acknowledge_job(job, decision)
                    return

        if first is None:
            self._decide_after_close(job, decision)
        elif first != RETURN:  # the handler cannot know when the worker gives its job back
            self._check_repeat(job, first, decision)

    def warn_of_dropped_result(self, job: Job, kind: type, error: Exception) -> None:
        """Logs once for each type, since a handler that returns such a value usually does so for every job."""
        if kind not in self._dropped_result_types:
            self._dropped_result_types.add(kind)
            log.warning("%s succeeds without its result: %s", job, error)

    def _check_repeat(self, job: Job, first: Decision, second: Decision) -> None:
        problem = f"{job} was already {_OUTCOMES[first.action]}"
        if job._is_decided_by_default:
            problem += " automatically; to settle jobs later or in other threads, pass auto_accept=False to work()"
        if second in (first, first._replace(result=None)):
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
        owner = job._owner
        now = time.monotonic()
        if decision.action == "ACCEPT" and owner is not None and (owner.awaited(now) or owner.claim_error(now) is not None):
            return

        brokers = self.owner.for_background()
        try:
            call = _calls.acknowledge(self._start_message.group, decision.acks([job._token]))
            warn_of_failed_acks(brokers.call(call, CLOSE_WAIT))
        except Error as error:
            warn_of_failed_acks([str(error)])
        finally:
            brokers.disconnect()

    def _acknowledge_job(self, job: Job, decision: Decision) -> None:
        if decision.action == "RELEASE" and is_excused(job):
            decision = RETURN
        owner = job._owner
        job._handling = None  # the cycle would leave each job to the garbage collector
        if owner is None or decision == RETURN:
            self._acknowledge(job._token, decision)
        else:
            self._acks.hold(job._token, decision, owner)
            self._note_settled_sends()

    def _acknowledge(self, token: bytes, decision: Decision) -> None:
        if not self._acks.has_unsent:
            self.wake()
        self._acks.add(token, decision)

    def _return_waiting(self) -> None:
        """Gives back the jobs that the program has not seen. No attempt is counted for them."""
        for token in self._waiting:
            self._acknowledge(token, RETURN)
        self._waiting.clear()

    def _first_request(self) -> Any:
        self._stream_number += 1
        self._sent_concurrency = self._concurrency
        # In a plain loop, each job may take all of `lock`, and would lose a part of that time while it is prefetched.
        records_max = self._running_max if self.is_automatic and self._lock_ms else self._prefetch
        start = message("WorkStart")(
            stream_number=self._stream_number,
            held_lock_tokens=[*self._running, *(token for token, decision in self._acks.decided.items() if decision != RETURN)],
            concurrency=0 if self.is_stopped else self._concurrency,
            max_outstanding_records=records_max,
            **self._times._asdict(),
        )
        start.MergeFrom(self._start_message)
        return _Request(start=start)

    def _handle(self, response: Any) -> None:
        self._silence.reset()
        event = response.WhichOneof("event")
        if event == "locked":
            self._locked(response.locked)
        elif event == "acked":
            self._acked(response.acked)
        elif event == "stopped":
            self._has_stopped = True
        elif event == "reclaim":
            self._return_waiting()
        elif event == "lost":
            self._lost(response.lost)

    def _locked(self, locked: Any) -> None:
        source = origin(locked.topic_partition)
        for delivery in locked.deliveries:
            job = Job(locked, delivery, self)
            job.record.MergeFromString(source)
            self._waiting[job._token] = job
            self._expiry_check_at = min(self._expiry_check_at, job._expires_at)

    def _acked(self, result: Any) -> None:
        for error in self._acks.note_result(result):
            self._refusal = self._refusal or error
            self._log(f"a job may run again: {error.message}")

    def _lost(self, lost: Any) -> None:
        signal = _SIGNALS.get(lost.cause, Signal.LOST)
        for token in lost.lock_tokens:
            if self._waiting.pop(token, None) is not None:
                self._acknowledge(token, RETURN)
            elif (job := self._running.get(token)) is not None:
                if signal is Signal.TIMED_OUT:
                    self._time_out(job)
                job._tell(signal)

    def _time_out(self, job: Job) -> None:
        if job._expires_at != math.inf:
            job._expires_at = math.inf
            job._tell(Signal.TIMED_OUT)
            self._log(f"{job} is still running after its hold time, and may run again; call job.extend(), or raise hold_max")

    def _check_timers(self) -> None:
        if self._is_due(self._stop_deadline):
            self.has_given_up = True
            for job in list(self._running.values()):
                job._tell(Signal.STOPPING)
                self.decide_by_default(job, RETURN)
        if self.is_closing:
            for job in self._running.values():
                job._tell(Signal.STOPPING if self._failure is None else Signal.LOST)

        while self._is_due(self._expiry_check_at):
            self._check_hold_times()
        if self._checks_held:
            self._release_held()
        self._watch_broker()

    def _check_hold_times(self) -> None:
        now = time.monotonic()
        for job in self._running.values():
            if job._expires_at <= now:
                self._time_out(job)
        if any(job._expires_at <= now for job in self._waiting.values()):
            self._return_waiting()
        self._expiry_check_at = min((it._expires_at for it in (*self._running.values(), *self._waiting.values())), default=math.inf)

    def _release_held(self) -> None:
        self._checks_held = False
        for token, (owner, decided_at) in list(self._acks.held.items()):
            if self._are_sends_settled(owner, decided_at):
                self._acks.release(token)

    def _watch_broker(self) -> None:
        holds_jobs = self._running or self._waiting or self._acks.decided
        if not holds_jobs or self._call is None or self._is_half_closed or self._is_leaving_broker:
            self._silence.reset()
            return

        self._silence.watch()
        while self._is_due(self._silence.tick_at):
            self._silence.tick()
            if self._silence.is_too_long:
                self._is_leaving_broker = True
                self._deferred.append(self._call.cancel)
                return
            self._send(_Request(heartbeat={}))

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

        if self._acks.has_unsent and self._is_due(self._acks.send_at):
            self._send_acks()
        while self._is_due(self._heartbeat_at):
            self._send(_Request(heartbeat={}))
            self._warn_of_stall()
            self._heartbeat_at = time.monotonic() + self._times.heartbeat_interval

        if self.is_closing and self._has_stopped and not self._acks.decided:
            if self._interruption is not None:
                for token in self._running:
                    self._acks.add(token, self._interruption)
                self._send_acks()
                self._acks = Acks()  # closing releases these jobs anyway, so nothing waits for the result
            self._has_ended = True
            self._has_sent_close = True
            self._send(_Request(close={}))
            self._half_close()

    def _send_acks(self) -> None:
        for ack in self._acks.take_requests():
            self._send(_Request(ack=ack))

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
        if self._is_leaving_broker:
            self._brokers.reset(broker)  # behind one address, a new connection may reach another broker
            return Error("UNAVAILABLE", f"{broker} does not answer heartbeats", may_pass=True)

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
        self._is_leaving_broker = False
        self._acks.repeat_unanswered()
        self._heartbeat_at = 0.0
        self._return_waiting()  # the session may end before the next stream begins
        if error is not None and not error.may_pass:
            raise error

    def _unconfirmed(self) -> str:
        count = len(self._acks.decided) + (0 if self._has_sent_close else len(self._running))
        return f"the acknowledgements of {count} jobs" if count else ""


def is_excused(job: Job) -> bool:
    """Whether a failure of the handler only obeys its signal, and so counts as no attempt and is not logged."""
    return job.signal is not None and job.signal is not Signal.TIMED_OUT


def warn_of_failed_acks(reasons: list[str]) -> None:
    for reason in reasons:
        log.warning("a job may run again: %s", reason)
