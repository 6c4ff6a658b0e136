"""The command `schedules` of the Python driver."""

import sys
from datetime import datetime
from typing import Any

from mq_client import Client, Error, ScheduleInfo


def manage_schedules(client: Client, topic: str) -> None:
    for line in sys.stdin:
        try:
            print(perform(client, topic, line.strip().split(" ", 3)))
        except Error as error:
            print("error", error.reason)
        except ValueError:
            print("error INVALID_REQUEST")


def perform(client: Client, topic: str, words: list[str]) -> str:
    record: dict[str, Any] = {"topic": topic, "key": "k", "value": b"tick", "headers": {"origin": "driver"}}
    match words:
        case ["cron", name, zone, cron]:
            change = client.schedule(name, cron, zone=zone, skip_missed=True, **record)
            return text(change.created, change.changed, epoch_ms(change.next_time))
        case ["every", name, interval]:
            change = client.schedule(name, every=float(interval) / 1000, skip_if_unfinished=True, **record)
            return text(change.created, change.changed, epoch_ms(change.next_time))
        case ["list"]:
            return ", ".join(map(describe, client.list_schedules(topic)))
        case ["pause", name]:
            client.pause_schedule(name)
            return "ok"
        case ["resume", name]:
            client.resume_schedule(name)
            return "ok"
        case ["run", name]:
            return text(*client.run_schedule(name))
        case ["delete", name]:
            return text(client.delete_schedule(name))
    raise AssertionError(f"there is no step {words}")


def describe(info: ScheduleInfo) -> str:
    value = info.record.value.decode() if info.record else ""
    last_run = (epoch_ms(info.last_run.time), info.last_run.offset) if info.last_run else (0, 0)
    return text(info.name, info.paused, round((info.every or 0) * 1000), value, epoch_ms(info.next_time), *last_run)


def text(*words: object) -> str:
    return " ".join(str(word).lower() for word in words)


def epoch_ms(time: datetime | None) -> int:
    return round(time.timestamp() * 1000) if time else 0
