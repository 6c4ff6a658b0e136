"""The calls for recurring schedules, which both clients send, and the types in which programs get their results."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from ._arguments import exact_milliseconds
from ._calls import Call
from ._deliveries import Sent
from ._messages import Record, Sendable, message, optional_time
from ._producer import Headers, encode_record

#: The largest page that the API allows.
_PAGE_SIZE = 1_000


@dataclass(frozen=True)
class ScheduleChange:
    """What `schedule` has done. After a retry, the flags describe only the last attempt."""

    created: bool
    #: Whether the definition is new or differs.
    changed: bool
    #: None while the schedule is paused.
    next_time: datetime | None


@dataclass(frozen=True)
class ScheduleRun:
    """A tick whose record was appended."""

    time: datetime
    offset: int


@dataclass(frozen=True)
class ScheduleInfo:
    """A schedule with its state."""

    name: str
    cron: str | None
    #: The interval, in seconds.
    every: float | None
    zone: str | None
    topic: str
    #: None if the caller may not read the topic, and has not set the schedule.
    record: Record | None
    skip_missed: bool
    skip_if_unfinished: bool
    partition: int
    paused: bool
    #: The user whose permissions each tick needs.
    user: str | None
    last_run: ScheduleRun | None
    #: The time of the latest tick, if `skip_if_unfinished` has skipped it.
    last_skip_time: datetime | None
    #: None while the schedule is paused, and in the past if a tick is overdue.
    next_time: datetime | None
    #: Why the schedule cannot fire, and what to do.
    problem: str | None


def define(
    name: str,
    cron: str | None,
    every: float | None,
    zone: str | None,
    topic: str,
    value: Sendable | None,
    key: bytes | str | None,
    headers: Headers | None,
    skip_missed: bool,
    skip_if_unfinished: bool,
) -> Call[ScheduleChange]:
    encoded, _ = encode_record(value, key, headers, partition=None)
    record = message("Record").FromString(encoded)
    schedule = message("Schedule")(
        name=name,
        cron=cron,
        every_ms=None if every is None else exact_milliseconds("every", every),
        zone=zone,
        topic=topic,
        **_contents(record),
        skip_missed=skip_missed,
        skip_if_unfinished=skip_if_unfinished,
    )

    def change(response: Any) -> ScheduleChange:
        return ScheduleChange(response.created, response.changed, optional_time(response, "next_time"))

    return Call("ScheduleService.SetSchedule", message("SetScheduleRequest")(schedule=schedule), change)


def pages(topic: str | None) -> Iterator[Call[list[ScheduleInfo]]]:
    """The call for each page of the list. Each must have succeeded before the next is taken, which needs its token."""
    request = message("ListSchedulesRequest")(page_size=_PAGE_SIZE, topic=topic)

    def schedules(response: Any) -> list[ScheduleInfo]:
        request.page_token = response.next_page_token
        return [_info(listed) for listed in response.schedules]

    while True:
        yield Call("ScheduleService.ListSchedules", request, schedules)
        if not request.page_token:
            return


def pause(name: str, *, paused: bool) -> Call[None]:
    return Call("ScheduleService.PauseSchedule", message("PauseScheduleRequest")(name=name, paused=paused), lambda _: None)


def run(name: str) -> Call[Sent]:
    def position(response: Any) -> Sent:
        return Sent(response.topic_partition.topic, response.topic_partition.partition, response.offset)

    return Call("ScheduleService.RunSchedule", message("RunScheduleRequest")(name=name), position, is_idempotent=False)


def delete(name: str) -> Call[bool]:
    return Call("ScheduleService.DeleteSchedule", message("DeleteScheduleRequest")(name=name), lambda response: response.existed)


def _contents(source: Any) -> dict[str, Any]:
    """The fields that mq.v1.Record and mq.v1.Schedule share. A null key or value stays null."""
    return {
        "key": source.key if source.HasField("key") else None,
        "value": source.value if source.HasField("value") else None,
        "headers": source.headers,
    }


def _info(listed: Any) -> ScheduleInfo:
    schedule = listed.schedule
    last_run = listed.last_run
    return ScheduleInfo(
        name=schedule.name,
        cron=schedule.cron or None,
        every=schedule.every_ms / 1000 or None,
        zone=schedule.zone or None,
        topic=schedule.topic,
        record=None if listed.record_hidden else Record(**_contents(schedule)),
        skip_missed=schedule.skip_missed,
        skip_if_unfinished=schedule.skip_if_unfinished,
        partition=listed.partition,
        paused=listed.paused,
        user=listed.user or None,
        last_run=ScheduleRun(last_run.time.ToDatetime(UTC), last_run.offset) if listed.HasField("last_run") else None,
        last_skip_time=optional_time(listed, "last_skip_time"),
        next_time=optional_time(listed, "next_time"),
        problem=listed.problem or None,
    )
