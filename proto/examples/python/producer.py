"""Appends a record to the topic hello."""

from mq_client import Client

with Client() as client:
    stored = client.produce("hello", "from Python", key="greeting")
    print("stored at offset", stored.offsets[0])
