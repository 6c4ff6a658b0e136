"""Times one feature of the Python library: features.py -for 2s FEATURE. `main.go` describes the loads.

The callers and handlers are tasks of one event loop. A plain send goes through a background producer without linger.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import random
import time
import traceback
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from mq_client import AsyncClient, Batch, Job, Record

WORKERS_COUNT = 8
CONCURRENCY = 64
WARM_UP_COUNT = 20
WARM_UP_TIME_MAX_S = 20.0

#: Sends the record with this number, and waits.
Send = Callable[[int], Awaitable[object]]
Handler = Callable[[Job], Awaitable[object]]


class Load:
    """The topic, the receivers and the counters of one run."""

    def __init__(self, feature: str) -> None:
        self.feature = feature
        self.client = AsyncClient()
        self.producer = self.client.producer(linger=0)
        self.topic = f"t{time.time_ns()}"
        self.other_topic = self.topic + "b"
        self.value = os.urandom(64 << 10 if feature == "64-kib" else 200)
        self.callers_count = {"64-kib": 64, "one-caller": 1, "one-caller-once": 1, "round-trip": 1}.get(feature, 256)
        #: How often each record is received.
        self.copies_count = 20 if feature == "fan-out-20" else 1
        #: The longest delay of a record, which does not count as time of the run.
        self.slack_s = 1.0 if feature == "delay" else 0.0
        self.sent_count = 0
        self.done_count = 0
        self._tasks: list[asyncio.Task[None]] = []

    def start(self, receiver: Coroutine[Any, Any, None]) -> None:
        async def run() -> None:
            try:
                await receiver
            except Exception:  # noqa: BLE001 - a run without one of its receivers must give no figure
                traceback.print_exc()
                os._exit(1)

        self._tasks.append(asyncio.create_task(run()))

    async def work(
        self,
        handler: Handler,
        *,
        topic: str | None = None,
        group: str = "w",
        workers_count: int = WORKERS_COUNT,
        configs: dict[str, str] | None = None,
    ) -> None:
        """Creates a queue and starts its workers, each of which has its own connection."""
        await self.client.create_queue(group, topic or self.topic, configs)
        for _ in range(workers_count):
            self.start(self.client.work(group, topic or self.topic).run(handler, concurrency=CONCURRENCY))

    async def count(self, _: Job | Record) -> None:
        self.done_count += 1

    async def send(self, *, key: str | None = None, delay: float | None = None, priority: int | None = None) -> None:
        await (await self.producer.send(self.topic, self.value, key=key, delay=delay, priority=priority))

    def left_count(self) -> int:
        return self.copies_count * self.sent_count - self.done_count

    async def drain(self, limit_s: float) -> None:
        deadline = time.monotonic() + limit_s
        while self.left_count() > 0 and time.monotonic() < deadline:
            await asyncio.sleep(0.001)


async def plain(load: Load) -> Send:
    await load.work(load.count)
    return lambda _: load.send()


async def with_keys(load: Load) -> Send:
    keys_count = 64 if load.feature == "key-order-64-keys" else 100_000
    await load.work(load.count, configs=None if load.feature == "partitions-48" else {"key.order": "true"})
    return lambda number: load.send(key=str(number % keys_count))


async def priority(load: Load) -> Send:
    await load.work(load.count, configs={"priority.max": "9"})
    return lambda number: load.send(priority=number % 10)


async def delay(load: Load) -> Send:
    await load.work(load.count)
    return lambda _: load.send(delay=random.random() * load.slack_s)


async def retry(load: Load) -> Send:
    async def handle(job: Job) -> None:
        if job.attempt == 1 and job.record.offset % 10 == 0:
            job.retry(0.01, "busy")
        else:
            load.done_count += 1

    await load.work(handle)
    return lambda _: load.send()


async def fan_out(load: Load) -> Send:
    for number in range(load.copies_count):
        await load.work(load.count, group=f"w{number}", workers_count=1)
    return lambda _: load.send()


async def once(load: Load) -> Send:
    await load.work(load.count)
    return lambda number: load.client.produce(load.topic, load.value, idempotency_key=f"{load.topic}{number}")


async def atomic(load: Load) -> Send:
    await load.work(load.count)
    await load.client.create_topic(load.other_topic, 1)
    return lambda _: load.client.produce_atomic({load.topic: load.value, load.other_topic: load.value})


async def start_forwarding(load: Load) -> None:
    producer = load.client.producer(linger=0)

    async def forward(job: Job) -> None:
        await (await producer.send(load.other_topic, job.record))

    await load.client.create_topic(load.other_topic, 1)
    await load.work(forward, workers_count=4)


async def pipeline(load: Load) -> Send:
    await start_forwarding(load)
    await load.work(load.count, topic=load.other_topic, workers_count=4)
    return lambda _: load.send()


async def round_trip(load: Load) -> Send:
    replies = asyncio.Semaphore(0)

    async def reply(_: Job) -> None:
        load.done_count += 1
        replies.release()

    async def send(_: int) -> None:
        await load.send()
        await replies.acquire()

    await start_forwarding(load)
    await load.work(reply, topic=load.other_topic, workers_count=1)
    return send


async def group(load: Load) -> Send:
    load.start(load.client.consume(load.topic, load.topic).run(load.count))
    return lambda _: load.send()


async def exactly_once(load: Load) -> Send:
    async def copy(batch: Batch) -> dict[str, list[Record]]:
        load.done_count += len(batch.records)
        return {load.other_topic: list(batch.records)}

    await load.client.create_topic(load.other_topic, 1)
    load.start(load.client.process(load.topic, load.topic, copy))
    return lambda _: load.send()


#: Each function starts the receivers of its feature.
FEATURES: dict[str, Callable[[Load], Awaitable[Send]]] = {
    "plain": plain,
    "partitions-48": with_keys,
    "key-order": with_keys,
    "key-order-64-keys": with_keys,
    "priority": priority,
    "delay": delay,
    "retry": retry,
    "fan-out-20": fan_out,
    "idempotency-key": once,
    "atomic-2-topics": atomic,
    "pipeline": pipeline,
    "group": group,
    "exactly-once": exactly_once,
    "64-kib": plain,
    "one-caller": plain,
    "one-caller-once": once,
    "round-trip": round_trip,
}


async def measure(feature: str, length_s: float) -> None:
    load = Load(feature)
    await load.client.create_topic(load.topic, 48 if feature == "partitions-48" else 1)
    send = await FEATURES[feature](load)

    async def send_next() -> None:
        load.sent_count += 1
        await send(load.sent_count)

    for _ in range(WARM_UP_COUNT):
        await send_next()
    await load.drain(WARM_UP_TIME_MAX_S)
    print("started", flush=True)

    began = time.monotonic()
    done_before = load.done_count

    async def call() -> None:
        while time.monotonic() - began < length_s:
            await send_next()

    await asyncio.gather(*(call() for _ in range(load.callers_count)))
    await load.drain(length_s + load.slack_s)

    jobs = load.done_count - done_before
    rate = jobs / (time.monotonic() - began - load.slack_s)
    print(json.dumps({"jobs": jobs, "rate": round(rate), "left": load.left_count()}), flush=True)
    os._exit(0)  # the driver discards the brokers, so the workers need not hand back their jobs


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-for", dest="length_s", type=lambda text: float(text.removesuffix("s")), default=3.0)
    parser.add_argument("feature", choices=list(FEATURES))
    options = parser.parse_args()
    asyncio.run(measure(options.feature, options.length_s))


if __name__ == "__main__":
    main()
