"""`Queue`: the standard library's, on a queue of mq."""

from __future__ import annotations

import math
import time
from collections.abc import Iterable
from queue import Empty
from typing import Any, cast

from . import _calls
from ._client import Client
from ._errors import Error, log, of_item
from ._held_items import UNNAMED, HeldItems
from ._job import Decision
from ._jobs import warn_of_failed_acks
from ._messages import message
from ._pickling import Pickling

#: How long an item stays locked after its process has died, in seconds.
_LOCK = 15.0
#: How long one pull waits at most, and how often `join` looks, in seconds.
_PULL_WAIT = 5.0
_JOIN_INTERVAL = 0.05


class Queue[T]:
    """A durable `queue.Queue`, which threads and processes share. Its topic is created if need be.

    An item stays until `task_done`. If its process ends before that, it comes again: call `task_done` for every item, also
    for one that tells a worker to stop. Items are pickled, and those of your own `classes` must be named.
    """

    def __init__(self, topic: str, client: Client | None = None, *, group: str = "workers", classes: Iterable[type] = ()) -> None:
        if client is not None and not isinstance(client, Client):
            raise TypeError(f"client has the type {type(client).__name__}; expected a Client")
        self._topic = topic
        self._group = group
        self._client = client or Client()
        self._pickling = Pickling(classes)
        self._held = HeldItems(self._client._brokers, group, _LOCK)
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
        """Work creates its queue, and locks nothing at a concurrency of 0. With one message each way, it is a unary call."""
        request = message("WorkRequest")(start={"group": self._group, "topics": [self._topic], "concurrency": 0})
        self._client._brokers.call(_calls.Call("QueueService.Work", request, lambda _: None))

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
                warn_of_failed_acks(
                    self._held.send(self._client._brokers, Decision("REJECT", reason=repr(error)), [delivery.lock_token])
                )
                continue
            self._held.add(delivery.lock_token, item)
            return cast(T, item)

    def get_nowait(self) -> T:
        return self.get(block=False)

    def task_done(self, item: object = UNNAMED) -> None:
        """Settles `item`, which is an object that `get` has returned, or else the one item that this thread holds.

        If the call could stand for several items, they are settled together when all of them are done.
        """
        self._held.task_done(item)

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
            group=self._group, topics=[self._topic], max_records=1, max_wait_ms=int(wait * 1000), lock_ms=self._held.lock_ms
        )
        pull = _calls.Call("QueueService.Pull", request, lambda response: response.locked, wait)
        pull.headers.append(_calls.KEEP_LOCKS)
        try:
            locked = self._client._brokers.call(pull)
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
        return self._client._brokers.call(_calls.Call("QueueService.DescribeQueue", request, partitions))
