"""Where `produce` sends keyless records while a partition is unavailable. The conformance suite has a real outage."""

import asyncio

import pytest
from mq_client import AsyncClient, Client, Error, Record
from mq_client._brokers import Brokers
from mq_client._messages import message

from observe import stored

PRODUCE = "ProducerService.ProduceOnce"
DESCRIBE = "AdminService.DescribeTopic"


class Outage:
    """Stands between the clients and the broker. Topics have two partitions, and each idempotency key selects partition 0."""

    def __init__(self):
        self.unavailable = {0}
        #: How calls to an unavailable partition fail.
        self.error = Error("NO_LEADER", "no majority", may_pass=True)
        self.methods = []
        self.requests = []

    def unavailable_partitions(self, _described):
        return set(self.unavailable)

    def intercept(self, call):
        self.methods.append(call.method)
        if call.method != PRODUCE:
            return
        request = message("ProduceOnceRequest").FromString(call.request)
        self.requests.append(request)
        if self.unavailable & set(request.partitions or [0]):
            raise self.error.with_outcome(self.error.outcome_unknown)

    def end_after(self, attempts_count):
        """Ends the outage before the next attempt."""
        intercept = self.intercept

        def counting(call):
            if len(self.requests) == attempts_count:
                self.unavailable = set()
            intercept(call)

        self.intercept = counting


@pytest.fixture
def topic(new_topic):
    return new_topic(partitions=2)


@pytest.fixture
def outage(topic, monkeypatch):
    made = Outage()
    # Under load, a real attempt could exceed the limit, and be repeated.
    monkeypatch.setattr("mq_client._brokers.DIVERT_AFTER", 60)
    monkeypatch.setattr("mq_client._steering.DESCRIPTION_AGE_MAX", 3600)
    monkeypatch.setattr("mq_client._steering.unavailable_partitions", made.unavailable_partitions)
    for owner, name in ((Brokers, "attempt"), (AsyncClient, "_attempt")):

        def attempt(this, call, *arguments, original=getattr(owner, name)):  # noqa: B008 - the method before this patch
            made.intercept(call)
            return original(this, call, *arguments)

        monkeypatch.setattr(owner, name, attempt)
    return made


def test_healthy_calls_need_no_description(client, topic, outage):
    outage.unavailable = set()
    for _ in range(3):
        client.produce(topic, "a")
    assert outage.methods == [PRODUCE] * 3


def test_a_refused_call_moves_and_later_calls_avoid_the_partition(client, topic, outage):
    assert client.produce(topic, ["a", "b"]).partitions == [1, 1]
    assert client.produce(topic, [Record(key=b"k"), Record()]).partitions[1] == 1
    assert outage.methods == [PRODUCE, DESCRIBE, PRODUCE, PRODUCE]
    assert outage.requests[-1].partitions == [-1, 1]


def test_a_refused_call_of_asyncio_moves(broker, topic, outage):
    async def main():
        async with AsyncClient(broker.address) as client:
            return await client.produce(topic, "a")

    assert asyncio.run(main()).partitions == [1]
    assert outage.methods == [PRODUCE, DESCRIBE, PRODUCE]


def test_a_cancelled_call_makes_the_next_one_avoid_the_partition(broker, topic, outage):
    async def main():
        async with AsyncClient(broker.address) as client:
            cancelled = asyncio.create_task(client.produce(topic, "a"))
            await asyncio.sleep(0)
            cancelled.cancel()
            await asyncio.wait([cancelled])
            outage.unavailable = {0}
            return await client.produce(topic, "b")

    outage.unavailable = set()
    assert asyncio.run(main()).partitions == [1]
    assert outage.methods == [PRODUCE, DESCRIBE, PRODUCE]


def test_calls_name_no_partition_after_the_outage(client, topic, outage):
    client.produce(topic, "a")
    outage.unavailable = set()
    client._brokers.outages[topic].describe_at = 0
    for _ in range(2):
        client.produce(topic, "b")
    assert outage.methods[3:] == [DESCRIBE, PRODUCE, PRODUCE]
    assert not outage.requests[-1].partitions


@pytest.mark.parametrize(
    ("records", "arguments", "is_in_doubt"),
    [
        ("a", {}, True),
        ("a", {"idempotency_key": "own"}, False),
        ("a", {"partition": 0}, False),
        ([Record(key=b"k"), Record()], {}, False),
        ([bytes(500_000)] * 2, {}, False),
    ],
    ids=["in doubt", "own key", "own partition", "several partitions", "several batches"],
)
def test_a_call_that_must_not_move_is_repeated_unchanged(client, topic, outage, records, arguments, is_in_doubt):
    if is_in_doubt:
        outage.error = Error("OUTCOME_UNKNOWN", "no majority", may_pass=True, outcome_unknown=True)
    outage.end_after(3)
    client.produce(topic, records, **arguments)
    assert outage.requests == [outage.requests[0]] * 4


def test_the_key_of_an_error_leads_another_client_to_the_same_partition(broker, client, topic, outage, monkeypatch):
    attempt = Brokers.attempt

    def losing(brokers, call, *arguments):
        result = attempt(brokers, call, *arguments)
        if call.method == PRODUCE and brokers is client._brokers:
            raise Error("INTERNAL", "lost", outcome_unknown=True)
        return result

    monkeypatch.setattr(Brokers, "attempt", losing)
    with pytest.raises(Error, match="lost") as raised:
        client.produce(topic, "a")
    outage.unavailable = set()
    with Client(broker.address) as other:
        assert other.produce(topic, "a", idempotency_key=raised.value.idempotency_key).is_repeat
    assert outage.requests[-1] == outage.requests[-2]
    assert [len(stored(client, topic, partition)) for partition in (0, 1)] == [0, 1]
