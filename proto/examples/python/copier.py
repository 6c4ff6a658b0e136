"""Copies the topic hello to the topic copies, exactly once."""

from mq_client import Client

# What the function returns is stored together with the batch's offset, or not at all.
Client().process("copiers", "hello", lambda batch: {"copies": batch.records})
