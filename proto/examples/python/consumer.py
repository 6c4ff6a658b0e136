"""Prints the topic hello as a member of a consumer group."""

import signal

from mq_client import Client

with Client() as client, client.consume("readers", "hello") as consumer:
    signal.signal(signal.SIGTERM, lambda *_: consumer.stop())
    for record in consumer:
        print(record.offset, record.value.decode(), flush=True)
