"""A member of a consumer group.

The member uses `GroupService.Consume`, on which it outlives a broker's restart and each commit is confirmed. A revoked
partition is released as soon as everything that the program was handed of it is committed, and never earlier.
"""

from __future__ import annotations

import logging
import math
import time
import uuid
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any

from . import _calls
from ._arguments import deadline_after, milliseconds, positive, topic_names
from ._background import Steps
from ._brokers import Brokers
from ._errors import Error, of_item
from ._fetched import Fetched, Partition
from ._messages import Record, message
from ._senders import Handling, Owner
from ._session import RETRY_PAUSE, Session

_Request = message("ConsumeRequest")

#: The least time between commits that nobody waits for, in seconds.
_COMMIT_INTERVAL = 0.02
#: How often the member checks that its topics exist, in seconds. The stream would wait for them in silence.
_TOPIC_CHECK_INTERVAL = 5.0
#: The reasons with which a broker says that the member has lost a partition or its place.
_LOST_REASONS = {"UNKNOWN_MEMBER", "FENCED_EPOCH"}


class Member[Item](Session[Item]):
    METHOD = "GroupService.Consume"
    HEADER = ("mq-leave-on-disconnect", "true")
    HANDS_OUT_GAPS = False

    def __init__(
        self,
        owner: Brokers,
        group: str,
        topics: str | Iterable[str],
        from_end: bool,
        auto_commit: bool,
        rebalance_timeout: float | None,
    ) -> None:
        super().__init__(owner, auto_commit)
        if rebalance_timeout == 0:
            raise ValueError("rebalance_timeout is 0; expected a positive time, or None for the broker's default")
        self._topics = topic_names(topics)
        if not self._topics:
            raise Error("INVALID_REQUEST", "no topic is named; expected at least one")
        self._subscribe = message("Subscribe")(
            group=group,
            topics=self._topics,
            member_id=str(uuid.uuid4()),
            start={"anchor": "ANCHOR_LATEST" if from_end else "ANCHOR_EARLIEST"},
            rebalance_timeout_ms=milliseconds("rebalance_timeout", rebalance_timeout or 0),
            explicit_release=True,
        )
        self.group = group
        self._epoch = 0
        self._partitions: dict[tuple[bytes, int], Partition] = {}
        self._fetched = Fetched(self.HANDS_OUT_GAPS)
        #: How many records the program takes at a time. 0 keeps a removed member from joining: a program that hangs would
        #: take partitions from the others again.
        self._wanted_count = 0
        #: The partitions of which the program was handed records since it last finished all.
        self._in_hand: set[Partition] = set()
        #: The offsets of the one commit that is under way.
        self._committing: dict[Partition, int] = {}
        self._commit_at = 0.0
        #: When the program last finished records.
        self._finished_at = 0.0
        #: A commit that waits for the records which were sent until a time.
        self._held_commit: tuple[dict[Partition, int], float] | None = None
        #: The sends of all the member's handlers, and the handler that has got the latest records.
        self._owner = Owner(self.wake)
        self._handling: Handling | None = None
        #: The error of a handler's send that has ended the member.
        self._failed_send_error: Exception | None = None
        #: Whether the background thread will look at the positions without being woken.
        self._is_commit_planned = False
        #: Whether the member was removed for being slow, and has committed nothing since.
        self._was_too_slow = False

    def start_at_earliest(self) -> None:
        """Reads the partitions in which the group has no offset from their beginning."""
        with self.lock:
            self._subscribe.start.CopyFrom(message("OffsetSpec")(anchor="ANCHOR_EARLIEST"))

    def poll(self, max_records: int, timeout: float | None, min_records: int, pauses: bool) -> Steps[list[Record]]:
        if positive("min_records", min_records) > positive("max_records", max_records):
            raise ValueError(f"min_records is {min_records}; expected at most max_records, which is {max_records}")
        deadline = deadline_after(timeout)

        def take() -> list[Record] | None:
            self._want(max_records)
            is_urgent = self._fetched.is_full or self.commit_requested() or time.monotonic() >= deadline
            if self._fetched.count < min_records and not is_urgent:
                return None
            records: list[Record] = []
            positions = {partition: partition.handed for partition in self._fetched.ready}
            try:
                while self._fetched.ready and len(records) < max_records:
                    records += self._take(max_records - len(records))
            except BaseException:
                # A signal handler has raised, and the records are gone. No commit may cover them, and no read may pass them.
                self.stop()
                for partition, handed in positions.items():
                    partition.handed = handed
                raise
            return records

        return (yield from self.read(take, deadline, pauses)) or []

    def begin(self, handling: Handling, items: Sequence[Any]) -> None:
        handling.items = items
        self._handling = handling

    def is_in_progress(self, handling: Handling) -> bool:
        return handling is self._handling and bool(self._in_hand)

    def owner_of_sends(self, handling: Handling) -> Owner | None:
        if not self.is_in_progress(handling) or self._has_ended:
            return None
        if self._held_commit is None:
            # The records that are already finished get a commit of their own, which this send can neither delay nor fail.
            with self.lock:
                self._held_commit = self._held_commit or (self._uncommitted(), self._finished_at)
        return self._owner

    def raise_failure(self) -> None:
        # A program that has left its loop never gets here, and learns of the failed sends when it closes their producer.
        if self._failed_send_error is not None and self._failure is self._failed_send_error:
            self._owner.claim_error(math.inf)
        super().raise_failure()

    def pause_before_retry(self, delay: float) -> Steps[bool]:
        """False: the record in hand is given back instead, because the member has stopped or its partition is taken away."""
        deadline = deadline_after(delay)
        yield 0.0  # a task that retries without a delay must let the event loop run
        while not self.is_stopped and not any(it.is_revoked or it.is_lost for it in self._in_hand):
            if time.monotonic() >= deadline:
                return True
            yield deadline

        for partition in self._in_hand:
            partition.handed = partition.finished
        self._in_hand.clear()
        self.wake()
        return False

    def commit_requested(self) -> bool:
        with self.lock:
            return any(it.is_revoked and not it.is_lost and it.finished < it.handed for it in self._in_hand)

    def _want(self, count: int) -> None:
        if self._wanted_count != count:
            self._wanted_count = count
            self.wake()

    def _take(self, count_max: int) -> list[Record]:
        self._in_hand.add(self._fetched.ready[0])
        records = self._fetched.take(count_max)
        if self._fetched.due_credit(self._wanted_count):
            self.wake()
        return records

    def finish(self) -> None:
        if self._in_hand:
            for partition in self._in_hand:
                partition.finished = partition.handed
            self._in_hand.clear()
            self._finished_at = time.monotonic()
            if not self._is_commit_planned:
                self.wake()
                self._is_commit_planned = True

    def commit(self, record: Record | None) -> Steps[None]:
        if record is None:
            partitions = {*self._in_hand, *self._partitions.values()}
            self.finish()
        else:
            partitions = self._finish_through(record)
        targets = {partition: partition.finished for partition in partitions}

        self._commit_at = 0.0
        yield from self._until_confirmed(lambda: all(it.is_lost or it.committed >= to for it, to in targets.items()))
        lost = sorted(str(it) for it, to in targets.items() if it.committed < to)
        if lost:
            self.raise_failure()  # a failed send, after which the member gives all its partitions up
            problem = f"the member has lost {', '.join(lost)}, whose uncommitted records are delivered again"
            if self._was_too_slow:
                problem += "; it took longer than rebalance_timeout to finish them"
            raise Error("FENCED_EPOCH", problem)

    def _finish_through(self, record: Record) -> set[Partition]:
        name = f"{record.topic}/{record.partition}"
        assignments = {it for it in (*self._in_hand, *self._partitions.values()) if str(it) == name}
        handed = {it for it in assignments if record.offset < it.handed}
        # Without any assignment, the partition was released, and so all its records are committed.
        if record.topic not in self._topics or (assignments and not handed):
            raise ValueError(f"this consumer has not handed out offset {record.offset} of {name}")

        self._finished_at = time.monotonic()
        for partition in handed:
            if record.offset >= partition.last_offset:
                partition.finished = partition.handed
                self._in_hand.discard(partition)
            else:
                partition.finished = max(partition.finished, record.offset + 1)
        return {it for it in handed if not it.is_lost} or handed

    def _start(self) -> None:
        super()._start()
        self._spawn(self._watch_topics)

    def _watch_topics(self) -> None:
        while not self.is_closing:
            for topic in self._topics:
                try:
                    self._brokers.attempt(_calls.check_topic(topic), self._brokers.current, _TOPIC_CHECK_INTERVAL)
                except Exception as error:  # noqa: BLE001 - the stream reports all other problems
                    if isinstance(error, Error) and error.reason == "UNKNOWN_TOPIC":
                        self._events.put(partial(self.fail, error))
            self.run(self._pause(_TOPIC_CHECK_INTERVAL))

    def _headers(self) -> list[tuple[str, str]]:
        # Positions are valid only while the member stays in its group, because a log's truncation removes the members.
        return [self.HEADER, ("mq-resume-member", "true")] if self._partitions else [self.HEADER]

    def _first_request(self) -> Any:
        if not self._wanted_count:
            return None
        self._subscribe.stream_number += 1
        self._subscribe.credit_bytes = self._fetched.grant(self._wanted_count)
        return _Request(subscribe=self._subscribe)

    def _handle(self, response: Any) -> None:
        event = response.WhichOneof("event")
        if event == "assigned":
            self._assigned(response.assigned)
        elif event == "revoked":
            self._revoked(response.revoked)
        elif event == "committed":
            self._committed(response.committed)
        elif event == "fetched":
            fetched = response.fetched
            if self.is_stopped:
                return
            if not fetched.HasField("error"):
                self._fetched.add(self._partitions.get(_key(fetched.topic_partition)), fetched)
            elif not fetched.error.retriable:
                self.fail(of_item(fetched.error))

    def _assigned(self, assigned: Any) -> None:
        self._epoch = assigned.member_epoch
        added = {_key(it.topic_partition): it for it in assigned.added}
        if not self._is_open:  # the first response lists the partitions that the member has kept
            self._lose([it for key, it in self._partitions.items() if key not in added])

        for key, start in added.items():
            kept = self._partitions.get(key)
            if kept is not None and kept.committed <= start.next_offset <= kept.finished:
                kept.committed = start.next_offset
                kept.is_revoked = False
                continue
            if kept is not None:  # another member or a seek has moved the offset
                self._lose([kept])
            self._partitions[key] = Partition(start.topic_partition, start.next_offset)

    def _revoked(self, revoked: Any) -> None:
        known = [self._partitions[key] for key in map(_key, revoked.partitions) if key in self._partitions]
        if revoked.lost:
            self._check_speed(known)
            self._lose(known)
            return
        for partition in known:
            partition.is_revoked = True
            self._fetched.drop(partition)

    def _committed(self, result: Any) -> None:
        offsets = self._committing
        self._committing = {}
        if not result.HasField("error"):
            self._was_too_slow = False
            for partition, offset in offsets.items():
                partition.committed = offset
            return

        error = of_item(result.error)
        # After a loss, the stream says which partitions are gone, and the next commit leaves them out.
        if not error.may_pass and error.reason not in _LOST_REASONS:
            raise error
        self._commit_at = time.monotonic() + max(RETRY_PAUSE, error.retry_after)

    def _lose(self, partitions: list[Partition]) -> None:
        for partition in partitions:
            partition.is_lost = True
            self._fetched.drop(partition)
            del self._partitions[_key(partition.named)]
            if partition.committed < partition.handed:
                self._log(f"lost {partition}; its records from offset {partition.committed} on may be delivered again")

    def _check_speed(self, lost: list[Partition]) -> None:
        """Slow members that joined again and again would evict each other for ever, so the second time in a row is fatal."""
        late = [str(it) for it in lost if it.is_revoked and it.finished < it.handed]
        if not late:
            return
        problem = (
            f"the member was removed from its group before it finished its records of {', '.join(late)}; increase "
            "rebalance_timeout (by default the broker's groups.rebalance_timeout), or take fewer records at a time"
        )
        self._log(problem, logging.ERROR)
        if self._was_too_slow:
            self.fail(Error("UNKNOWN_MEMBER", problem))
        self._was_too_slow = True

    def _uncommitted(self) -> dict[Partition, int]:
        return {it: it.finished for it in self._partitions.values() if it.committed < it.finished}

    def _send_due(self) -> None:
        offsets = self._uncommitted()
        self._is_commit_planned = bool(offsets)
        if offsets and not self._committing and self._is_due(self._commit_at):
            self._commit(self._behind_sends(offsets))

        released = [key for key, it in self._partitions.items() if it.is_revoked and it.committed == it.handed]
        if released:
            self._send(_Request(release={"partitions": [self._partitions.pop(key).named for key in released]}))

        if self.is_closing and not self._unconfirmed():
            self._leave()
        elif not self.is_stopped and (credit_bytes := self._fetched.grant(self._wanted_count)):
            self._send(_Request(credit={"bytes": credit_bytes}))

    def _commit(self, offsets: dict[Partition, int]) -> None:
        if offsets:
            self._committing = offsets
            self._commit_at = time.monotonic() + _COMMIT_INTERVAL
            committed = [{"topic_partition": it.named, "next_offset": offset} for it, offset in offsets.items()]
            self._send(_Request(commit={"offsets": committed}))

    def _behind_sends(self, finished: dict[Partition, int]) -> dict[Partition, int]:
        """The offsets that may be committed now. They are held until the records that their handlers sent are stored."""
        offsets, finished_at = self._held_commit = self._held_commit or (finished, self._finished_at)
        if not self._are_sends_settled(self._owner, finished_at):
            return {}
        self._held_commit = None

        if failed := self._owner.failures.select(lambda it: it.sent_at <= finished_at):
            self._lose(list(self._partitions.values()))
            self._failed_send_error = failed[0].error
            self.fail(failed[0].error)
            return {}
        self.wake()  # for what was finished meanwhile, should all these partitions be lost
        return {it: offset for it, offset in offsets.items() if it in finished and it.committed < offset}

    def _leave(self) -> None:
        self._has_ended = self.is_closing
        if self._is_open:
            self._send(_Request(leave={}))
        self._half_close()

    def _disconnected(self, error: Error | None) -> None:
        # Nothing is handed out without a stream, since the member would not hear that it has lost a partition.
        for partition in self._partitions.values():
            self._fetched.drop(partition)
        self._fetched = Fetched(self.HANDS_OUT_GAPS)
        self._committing = {}

        if error is not None and error.reason in _LOST_REASONS:
            self._check_speed(list(self._partitions.values()))
            self._become_new_member()
        elif error is not None and not error.may_pass:
            raise error

    def _become_new_member(self) -> None:
        self._lose(list(self._partitions.values()))
        self._subscribe.member_id = str(uuid.uuid4())
        self._wanted_count = 0

    def _unconfirmed(self) -> str:
        behind = [str(it) for it in self._partitions.values() if it.committed < it.finished]
        return f"the commits of {', '.join(behind)}" if behind else ""


class RecordMember(Member[Record]):
    def take_one(self) -> Record | None:
        if not self._fetched.ready:
            self._want(1)
            return None
        self._in_hand.add(self._fetched.ready[0])
        return self._fetched.take_inner() or self._take(1)[0]


def _key(named: Any) -> tuple[bytes, int]:
    return named.topic_id, named.partition
