"""Prints partition 0 of the topic hello, without a group."""

from mq_client import Client

client = Client()
offset = 0
while True:
    batch = client.fetch("hello", offset, partition=0, wait=10)
    for record in batch.records:
        print(record.offset, record.value.decode(), flush=True)
    offset = batch.next_offset
