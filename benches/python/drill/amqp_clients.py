"""The applications that use pika, which leaves reconnecting to the application."""

import time
from collections.abc import Callable
from typing import Any

import pika

from .notes import Notebook
from .sites import Endpoints
from .workload import (
    DELAY_MS,
    JOBS,
    PASSING_COUNT,
    PASSING_PAUSE_MS,
    PASSING_QUEUE,
    is_delayed,
    paced,
)

EXCHANGE = "later"
RECONNECT_PAUSE_S = 0.2


def connect(proxy: Endpoints) -> Any:
    return pika.BlockingConnection(pika.URLParameters(f"amqp://{proxy.amqp}")).channel()


def declare_jobs(proxy: Endpoints) -> None:
    """Runs only once, so the clients depend on the standby's copy of the exchange and the binding."""
    channel = connect(proxy)
    channel.exchange_declare(EXCHANGE, "x-delayed-message", durable=True, arguments={"x-delayed-type": "direct"})
    channel.queue_declare(JOBS, durable=True)
    channel.queue_bind(JOBS, EXCHANGE, JOBS)
    channel.connection.close()


def reconnecting(proxy: Endpoints, notes: Notebook, use: Callable[[Any], None]) -> None:
    while True:
        try:
            use(connect(proxy))
        except pika.exceptions.AMQPError as error:
            notes.add("recovered", JOBS, type(error).__name__)
            time.sleep(RECONNECT_PAUSE_S)


def publish(proxy: Endpoints, notes: Notebook) -> None:
    numbers = paced()

    def use(channel: Any) -> None:
        channel.confirm_delivery()
        for number in numbers:
            properties = pika.BasicProperties(delivery_mode=2, headers={"x-delay": DELAY_MS} if is_delayed(number) else {})
            channel.basic_publish(EXCHANGE, JOBS, notes.value(number), properties, mandatory=True)
            notes.add("acknowledged", JOBS, notes.value(number))

    reconnecting(proxy, notes, use)


def consume(proxy: Endpoints, notes: Notebook) -> None:
    def use(channel: Any) -> None:
        channel.basic_qos(prefetch_count=20)
        for method, _, body in channel.consume(JOBS):
            notes.add("processed", JOBS, body.decode())
            channel.basic_ack(method.delivery_tag)

    reconnecting(proxy, notes, use)


def replace_queues(proxy: Endpoints, notes: Notebook) -> None:
    numbers = paced(PASSING_PAUSE_MS)

    def use(channel: Any) -> None:
        channel.confirm_delivery()
        for number in numbers:
            queue = f"{PASSING_QUEUE}{number}"
            channel.queue_declare(queue, durable=True)
            notes.add("created", queue)
            channel.basic_publish("", queue, notes.value(number), mandatory=True)

            if number >= PASSING_COUNT:
                oldest = f"{PASSING_QUEUE}{number - PASSING_COUNT}"
                notes.add("deleting", oldest)
                channel.queue_delete(oldest)
                notes.add("deleted", oldest)

    reconnecting(proxy, notes, use)
