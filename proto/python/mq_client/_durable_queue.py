"""`Queue`: the standard library's, on a queue of mq."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Iterable
from queue import Empty
from typing import Any, Generic, TypeVar, cast

from . import _calls, _jobs
from ._brokers import log
from ._client import Client
from ._errors import Error, of_item
from ._messages import message
from ._pickling import Pickling

T = TypeVar("T")

#: How long an item stays locked after its process has died, in seconds. A thread renews the locks three times as often.
_LOCK = 15.0
#: How long one pull waits at most, and how often `join` looks, in seconds.
_PULL_WAIT = 5.0
_JOIN_INTERVAL = 0.05
#: The broker's limit for one request.
_TOKENS_MAX = 10_000


class Queue(Generic[T]):
    """A durable `queue.Queue`, which threads and processes share. Its topic is created if need be.

    An item stays until `task_done`. If its process ends before that, it comes again: call `task_done` for every item, also
    for one that tells a worker to stop. Items are pickled, and those of your own `classes` must be named.
    """

    def __init__(
        self, topic: str, client: Client | None = None, *, group: str = "workers", classes: Iterable[type] = ()
    ) -> None:
        self._topic = topic
        self._group = group
        self._client = client or Client()
        self._pickling = Pickling(classes)
        self._mutex = threading.Lock()
        #: The thread that has got each item, by lock token, the oldest first.
        self._held: dict[bytes, int] = {}
        self._is_renewing = False
        self._open()

    def _open(self) -> None:
        """Creates the topic only if it is missing, since that needs a permission of its own."""
        try:
            self._open_queue()
        except Error as error:
            if error.reason != "UNKNOWN_TOPIC":
                raise
            self._client.create_topic(self._topic, partitions=1)
            self._open_queue()

    def _open_queue(self) -> None:
        """A stream creates its queue, and with a limit of 0 it locks nothing."""
        start = {"group": self._group, "topics": [self._topic], "first_limit": 0}
        deadline = time.monotonic() + self._client._brokers.timeout
        while time.monotonic() < deadline:
            with self._client._stream(_jobs.METHOD) as (send, responses):
                send(message("StreamingPullRequest")(start=start))
                if next(responses, None) is not None:
                    return
        raise Error("UNAVAILABLE", f"no broker has opened the queue of {self._topic!r}", may_pass=True)

    def put(self, item: T, block: bool = True, timeout: float | None = None) -> None:
        """Returns when the item is durable. The queue is never full, so `block` and `timeout` have no effect."""
        self._client.produce(self._topic, self._pickling.dumps(item))

    def put_nowait(self, item: T) -> None:
        self.put(item)

    def get(self, block: bool = True, timeout: float | None = None) -> T:
        """Raises `Empty` as the standard library does. A record that is no valid item becomes a dead letter."""
        if timeout is not None and timeout < 0:
            raise ValueError("'timeout' must be a non-negative number")
        wait = (math.inf if timeout is None else timeout) if block else 0.0
        deadline = time.monotonic() + wait

        while True:
            delivery = self._pull(min(max(deadline - time.monotonic(), 0.0), _PULL_WAIT), is_patient=wait == math.inf)
            if delivery is None:
                if time.monotonic() >= deadline:
                    raise Empty
                continue

            try:
                item = self._pickling.loads(delivery.record.value)
            except Exception as error:  # noqa: BLE001 - bytes that are no pickle raise nearly anything
                log.warning("offset %d of %s becomes a dead letter: %r", delivery.record.offset, self._topic, error)
                self._acknowledge([delivery.lock_token], action="ACK_ACTION_REJECT", reason=repr(error))
                continue
            self._hold(delivery.lock_token)
            return cast(T, item)

    def get_nowait(self) -> T:
        return self.get(block=False)

    def task_done(self) -> None:
        """Settles the oldest item that this thread has got, or else the oldest of any thread."""
        with self._mutex:
            own = (token for token, thread in self._held.items() if thread == threading.get_ident())
            token = next(own, None) or next(iter(self._held), None)
            if token is None:
                raise ValueError("task_done() called too many times")
            del self._held[token]
        self._acknowledge([token], action="ACK_ACTION_ACCEPT")

    def join(self) -> None:
        """Waits until each item is done or a dead letter, whichever process has put it."""
        while any(part.ready_count + part.locked_count + part.parked_count for part in self._partitions()):
            time.sleep(_JOIN_INTERVAL)

    def qsize(self) -> int:
        """About how many items wait for `get`."""
        return sum(part.ready_count + part.parked_count for part in self._partitions())

    def empty(self) -> bool:
        return self.qsize() == 0

    def full(self) -> bool:
        return False

    def _pull(self, wait: float, is_patient: bool) -> Any:
        """The next delivery, or None. A patient caller waits for a cluster that is down."""
        request = message("PullRequest")(
            group=self._group, topics=[self._topic], max_records=1, max_wait_ms=int(wait * 1000), lock_ms=int(_LOCK * 1000)
        )
        try:
            locked = self._client._call(_calls.Call("QueueService.Pull", request, lambda response: response.locked, wait))
        except Error as error:
            if not (is_patient and error.may_pass):
                raise
            log.warning("still waiting for an item: %s", error)
            return None
        return locked[0].deliveries[0] if locked else None

    def _partitions(self) -> list[Any]:
        def partitions(response: Any) -> list[Any]:
            for part in response.partitions:
                if part.HasField("error"):
                    raise of_item(part.error)
            return list(response.partitions)

        request = message("DescribeQueueRequest")(topic=self._topic, group=self._group)
        return self._client._call(_calls.Call("QueueService.DescribeQueue", request, partitions))

    def _acknowledge(self, tokens: list[bytes], **fields: Any) -> None:
        ack = message("Ack")(lock_tokens=tokens, **fields)
        _jobs.warn_of_failed_acks(self._client._call(_calls.acknowledge(self._group, [ack])))

    def _hold(self, token: bytes) -> None:
        with self._mutex:
            self._held[token] = threading.get_ident()
            if not self._is_renewing:
                self._is_renewing = True
                threading.Thread(target=self._renew_while_held, name="mq-locks", daemon=True).start()

    def _renew_while_held(self) -> None:
        while True:
            time.sleep(_LOCK / 3)
            with self._mutex:
                tokens = list(self._held)
                self._is_renewing = bool(tokens) and not self._client._brokers.is_closed
                if not self._is_renewing:
                    return

            for first in range(0, len(tokens), _TOKENS_MAX):
                ack = message("Ack")(
                    lock_tokens=tokens[first : first + _TOKENS_MAX], action="ACK_ACTION_RENEW", delay_ms=int(_LOCK * 1000)
                )
                try:
                    # An item may be done by now. If its lock is lost instead, `task_done` says so.
                    self._client._call(_calls.acknowledge(self._group, [ack]))
                except Error as error:
                    log.warning("could not renew the locks of items: %s", error)
