"""RocketMQ's clients for the endpoints in ROCKETMQ, with the access key in KEY and SECRET."""

import asyncio
import os
import time

from rocketmq import (
    ClientConfiguration,
    ConsumeResult,
    Credentials,
    FilterExpression,
    Message,
    MessageListener,
    Producer,
    PushConsumer,
    SimpleConsumer,
    TransactionChecker,
)
from rocketmq.v5.util import Misc

Misc._Misc__LOCAL_IP = "127.0.0.1"  # or the client aims a socket at a public address to learn its own
CONFIG = ClientConfiguration(
    os.environ["ROCKETMQ"], Credentials(os.environ.get("KEY", ""), os.environ.get("SECRET", "")), request_timeout=10
)


def message(topic, text, properties=(), **fields):
    result = Message()
    result.topic, result.body = topic, text.encode()
    for name, value in fields.items():
        setattr(result, name, value)
    for name, value in dict(properties).items():
        result.add_property(name, value)
    return result


def started(client):
    # If a route comes before the client has begun to wait for it, the client handles it on this thread.
    asyncio.set_event_loop(client.rpc_client.get_channel_io_loop())
    client.startup()
    return client


def producer(topic, decide=None):
    class Checker(TransactionChecker):
        def check(self, half):
            return decide(half.body.decode())

    return started(Producer(CONFIG, [topic], checker=decide and Checker()))


def push_consumer(topic, group, succeeds):
    class Listener(MessageListener):
        def consume(self, received):
            return ConsumeResult.SUCCESS if succeeds(received) else ConsumeResult.FAILURE

    return started(PushConsumer(CONFIG, group, Listener(), {topic: FilterExpression()}))


def receive(topic, group, count, expression=None):
    """Acknowledges so many messages, and any that come within a further poll."""
    consumer = started(SimpleConsumer(CONFIG, group, {topic: expression or FilterExpression()}, await_duration=5))
    time.sleep(float(os.environ.get("SETTINGS_SECONDS", "0")))  # RocketMQ fails a poll that overtakes the settings
    got = []
    for _ in range(20):
        batch = consumer.receive(16, 30)
        if not batch and len(got) >= count:
            break
        for received in batch:
            consumer.ack(received)
        got += batch
    consumer.shutdown()
    return got


def wait_until(holds, seconds=90):
    deadline = time.time() + seconds
    while not holds() and time.time() < deadline:
        time.sleep(0.05)
