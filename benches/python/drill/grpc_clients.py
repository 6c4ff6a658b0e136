"""The applications that use mq's Python package."""

import time
from concurrent.futures import Future
from functools import partial
from typing import Any

from mq_client import Client

from .notes import Notebook
from .sites import Endpoints
from .workload import DELAY_MS, EVENTS, TASKS, is_delayed, paced


def produce(proxy: Endpoints, notes: Notebook) -> None:
    def note_outcome(topic: str, value: str, sent: Future[Any]) -> None:
        error = sent.exception()
        notes.add("failed" if error else "acknowledged", topic, error or value)

    producer = Client(proxy.grpc).producer()
    for number in paced():
        value = notes.value(number)
        producer.send(EVENTS, value).add_done_callback(partial(note_outcome, EVENTS, value))
        headers = {"mq-deliver-at": str(int(time.time() * 1_000) + DELAY_MS)} if is_delayed(number) else {}
        producer.send(TASKS, value, headers=headers).add_done_callback(partial(note_outcome, TASKS, value))


def consume(proxy: Endpoints, notes: Notebook) -> None:
    for record in Client(proxy.grpc).consume(notes.client, EVENTS):
        notes.add("processed", EVENTS, record.value.decode())


def work(proxy: Endpoints, notes: Notebook) -> None:
    for job in Client(proxy.grpc).work(notes.client, TASKS):
        notes.add("processed", TASKS, job.record.value.decode())
        job.accept()
