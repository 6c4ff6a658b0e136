import sys

from mq_client import Client

# What the function returns is stored together with the batch's offset, or not at all.
Client(sys.argv[1]).process("copiers", "hello", lambda batch: {"copies": batch.records})
