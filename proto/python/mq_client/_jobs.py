"""The jobs of a worker on a queue, and their acks. Both clients use this."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import Any

from ._brokers import log
from ._errors import of_item
from ._groups import names
from ._messages import Record, message

METHOD = "QueueService.StreamingPull"


class Job:
    """A record that is locked for this worker. It is accepted when the worker asks for the next one."""

    def __init__(self, topic: str, delivery: Any, send: Callable[[Any], None]) -> None:
        self.topic = topic
        self.record: Record = delivery.record
        #: 1, plus the number of attempts that have failed.
        self.attempt: int = delivery.attempt
        self._token = delivery.lock_token
        self._send = send
        self._is_settled = False

    def accept(self) -> None:
        """The job is done. Needed only before leaving the loop, which otherwise counts as a failure."""
        self._settle(action="ACK_ACTION_ACCEPT")

    def retry(self, delay: float | None = None) -> None:
        """The attempt has failed. The job comes again after `delay` seconds, or as the queue is configured."""
        self._settle(action="ACK_ACTION_RELEASE", delay_ms=None if delay is None else int(delay * 1000))

    def reject(self, reason: str = "") -> None:
        """No attempt can succeed. The job becomes a dead letter."""
        self._settle(action="ACK_ACTION_REJECT", reason=reason)

    def _settle(self, **fields: Any) -> None:
        if not self._is_settled:
            self._is_settled = True
            self._send(message("Ack")(lock_tokens=[self._token], **fields))


class Worker:
    """What a worker keeps from one stream to the next: the acks that have no result yet."""

    def __init__(self, group: str, topics: str | Iterable[str], prefetch: int, lock: float) -> None:
        start = {"group": group, "topics": names(topics), "max_outstanding_records": prefetch, "lock_ms": int(lock * 1000)}
        self._start = message("StreamingPullRequest")(start=start)
        self._send: Callable[[Any], None] = lambda _: None
        self._last_id = 0
        #: The jobs that the program has not got yet.
        self.waiting: deque[Job] = deque()
        #: By correlation id.
        self.unconfirmed: dict[int, Any] = {}

    def begin(self, send: Callable[[Any], None]) -> None:
        """Begins a stream that takes its requests through `send`."""
        self._send = send
        self.waiting.clear()
        send(self._start)

    def handle(self, response: Any) -> None:
        if response.HasField("acked"):
            self._confirm(response.acked)
        topic = response.locked.topic_partition.topic
        self.waiting.extend(Job(topic, delivery, self._acknowledge) for delivery in response.locked.deliveries)

    def stop(self) -> None:
        """Asks for no more jobs. Pass all further responses to `has_stopped`."""
        self._send(message("StreamingPullRequest")(stop={}))

    def has_stopped(self, response: Any) -> bool:
        """Gives back the jobs that the program has not got. At the end of the stream, each would use up an attempt."""
        self.handle(response)
        while self.waiting:
            self.waiting.popleft()._settle(action="ACK_ACTION_RETURN")
        return bool(response.HasField("stopped"))

    def take_unconfirmed(self) -> list[Any]:
        acks = list(self.unconfirmed.values())
        self.unconfirmed.clear()
        return acks

    def _acknowledge(self, ack: Any) -> None:
        self._last_id += 1
        self.unconfirmed[self._last_id] = ack
        self._send(message("StreamingPullRequest")(ack={"correlation_id": self._last_id, "acks": [ack]}))

    def _confirm(self, result: Any) -> None:
        answered = [self.unconfirmed.pop(id_) for id_ in list(self.unconfirmed) if id_ <= result.correlation_id]
        for failure in result.failures:
            error = of_item(failure.error)
            if not error.may_pass:
                warn_of_failed_acks([error.message])
                continue
            for ack in answered:
                if ack.lock_tokens[0] in failure.lock_tokens:
                    self._acknowledge(ack)


def warn_of_failed_acks(reasons: list[str]) -> None:
    for reason in reasons:
        log.warning("a job may run again: %s", reason)
