"""The choices for a record on which a consumer's handler has failed."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from ._arguments import deadline_after
from ._errors import Error, describe, reason_text
from ._messages import Batch, Record, replace_headers

#: These headers would delay the dead letter, let it die again, or describe an earlier death.
_REMOVED_HEADERS = ("mq-deliver-at", "mq-ttl-ms", "mq-copy-of", "mq-appended-at", "mq-dead-path")


@dataclass(frozen=True)
class Retry:
    """Calls the handler again after `delay` seconds. A stop or a rebalance ends the wait, and leaves the record uncommitted."""

    delay: float = 0.0

    def __post_init__(self) -> None:
        deadline_after(self.delay)


@dataclass(frozen=True)
class Skip:
    """Commits the record although its handler has failed."""


@dataclass(frozen=True)
class DeadLetter:
    """Stores a copy of the record in `topic`, and then commits the record."""

    topic: str


@dataclass(frozen=True)
class Stop:
    """Ends the consumer with a `HandlerError`, as if there were no error handler."""


ErrorAction = Retry | Skip | DeadLetter | Stop


class HandlerError(Error):
    """A consumer has ended at a record, which stays uncommitted. `__cause__` is the error. For a batch, `offset` is the first."""

    def __init__(self, topic: str, partition: int, offset: int, problem: str) -> None:
        super().__init__("HANDLER_FAILED", f"cannot process offset {offset} of {topic}/{partition}: {problem}")
        self.args = (topic, partition, offset, problem)  # for pickle
        self.topic = topic
        self.partition = partition
        self.offset = offset


def records_of(item: Record | Batch) -> Sequence[Record]:
    return item.records if isinstance(item, Batch) else [item]


def handler_error(item: Record | Batch, problem: str) -> HandlerError:
    return HandlerError(item.topic, item.partition, records_of(item)[0].offset, problem)


def add_place(error: BaseException, item: Record | Batch) -> None:
    """Names the record in an exception that must keep its type, because the program catches it."""
    if isinstance(error, Exception) and not isinstance(error, HandlerError) and (records := records_of(item)):
        error.add_note(f"while processing offset {records[0].offset} of {item.topic}/{item.partition}")


def dead_letters(item: Record | Batch, group: str, error: Exception) -> list[Record]:
    """Copies with the headers that the dead letters of a queue have."""
    letters = []
    for record in records_of(item):
        own = {header.key: header.value for header in record.headers}
        added = {
            "mq-dead-origin": f"{item.topic}/{item.partition}@{record.offset}",
            "mq-dead-group": group,
            "mq-dead-cause": "rejected",
            "mq-dead-reason": reason_text(describe(error)),
            "mq-dead-ttl-ms": own.get("mq-ttl-ms"),
            "mq-dead-deliver-at": own.get("mq-deliver-at"),
        }
        letter = Record()
        letter.MergeFromString(record.SerializeToString())
        replace_headers(letter, dict.fromkeys(_REMOVED_HEADERS) | added)
        letters.append(letter)
    return letters
