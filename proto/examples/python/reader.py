import sys

from mq_client import Client

client = Client(sys.argv[1])
offset = int(sys.argv[2]) if len(sys.argv) > 2 else 0
while True:
    batch = client.fetch("hello", offset, partition=0, wait=10)
    for record in batch.records:
        print(record.offset, record.value.decode(), flush=True)
    offset = batch.next_offset
