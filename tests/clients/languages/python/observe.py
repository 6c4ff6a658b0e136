"""The broker's view of a group or a queue, for the tests of the Python package."""

import time

from mq_client._calls import Call
from mq_client._messages import message

#: Ends a test that hangs, in seconds.
PATIENCE = 60


def call(client, method, **fields):
    request = message(method.split(".")[1] + "Request")(**fields)
    return client._brokers.call(Call(method, request, lambda response: response))


def committed(client, group):
    return sum(it.next_offset for it in call(client, "GroupService.FetchOffsets", group=group).offsets)


def members(client, group):
    return call(client, "GroupService.DescribeGroup", group=group).members


def unsettled(client, topic, group, state="UNSPECIFIED"):
    """The failed attempts of each record, by offset."""
    peeked = call(client, "QueueService.Peek", topic=topic, group=group, state=f"RECORD_STATE_{state}")
    return {it.offset: it.failed_attempts for it in peeked.records}


def death_reasons(client, topic, group):
    return [it.death_reason for it in call(client, "QueueService.Peek", topic=topic, group=group, state="RECORD_STATE_DEAD").records]


def stored(client, topic, partition=0):
    records = []
    offset = 0
    while (batch := client.fetch(topic, offset, partition=partition, wait=0)).next_offset > offset:
        records += batch.records
        offset = batch.next_offset
    return records


def wait_until(condition):
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition has not come true"
        time.sleep(0.03)
    return result
