"""The background producer, failing over, and arguments that must not be taken for something else."""

import asyncio
import concurrent.futures
import itertools
import pickle
import socket
import subprocess
import sys

import pytest
from mq_client import AsyncClient, Client, Error, Record
from mq_client._brokers import Brokers

from observe import PATIENCE, call, stored


def values(client, topic):
    return [record.value for record in stored(client, topic)]


def lose_responses(monkeypatch, method, errors):
    """The next calls of `method` are carried out, and then fail with these errors."""
    attempt = Brokers.attempt

    def losing(brokers, call, *arguments):
        result = attempt(brokers, call, *arguments)
        if call.method == method and errors:
            raise errors.pop(0)
        return result

    monkeypatch.setattr(Brokers, "attempt", losing)


def test_keys_go_where_the_broker_puts_them_and_futures_know_the_offsets(client, new_topic):
    topic = new_topic(partitions=5)
    keys = [bytes(range(end - length, end)) for length in range(20) for end in (20, 256, 130)]
    expected = client.produce(topic, [Record(key=key) for key in keys]).partitions

    producer = client.producer(linger=0.1)
    futures = [producer.send(topic, "v", key=key, headers={"h": "1"}) for key in keys]
    assert not concurrent.futures.wait(futures, PATIENCE).not_done
    logs = [stored(client, topic, partition) for partition in range(5)]
    for key, partition, future in zip(keys, expected, futures):
        record = logs[partition][future.result().offset]
        assert (future.result().partition, record.key, record.headers[0].value) == (partition, key, b"1")


def test_null_empty_and_long_keys_and_values_arrive_as_they_were_sent(client, new_topic):
    topic = new_topic()
    pairs = list(itertools.product([None, b"", b"\0", b"x" * 128, bytes(20_000)], repeat=2))
    with client.producer() as producer:
        for key, value in pairs:
            producer.send(topic, value, key=key)
            producer.send(topic, Record(key=key, value=value))
    got = [tuple(getattr(it, name) if it.HasField(name) else None for name in ("key", "value")) for it in stored(client, topic)]
    assert got[::2] == got[1::2] == pairs


def test_records_are_stored_once_and_in_order_although_responses_are_lost(mq_broker, mq_client, monkeypatch):
    lose_responses(monkeypatch, "ProducerService.Produce", [Error("UNAVAILABLE", "lost", True, True)] * 2)
    mq_client.create_topic("numbers", 1)
    with Client() as client, client.producer(buffer_bytes=50_000) as producer:
        futures = [producer.send("numbers", str(number)) for number in range(500)]
        mq_broker.restart()
        futures += [producer.send("numbers", str(number)) for number in range(500, 1000)]
    assert [future.result(0).offset for future in futures] == list(map(int, values(mq_client, "numbers"))) == list(range(1000))


def test_a_record_after_an_abandoned_one_is_not_taken_for_its_repeat(client, new_topic, monkeypatch):
    topic = new_topic()
    producer = client.producer()
    producer.send(topic, "a").result()
    lose_responses(monkeypatch, "ProducerService.Produce", [Error("INTERNAL", "lost", outcome_unknown=True)])
    assert producer.send(topic, "b").exception().outcome_unknown
    producer.send(topic, "c").result()
    assert values(client, topic) == [b"a", b"b", b"c"]


@pytest.mark.parametrize("has_moved", [False, True])
def test_records_in_doubt_get_a_new_producer_id_only_in_another_topic(client, new_topic, monkeypatch, has_moved):
    topic = new_topic()
    producer = client.producer()
    producer.send(topic, "a").result()
    if has_moved:  # as after a promotion, the name has a new id, and the partition knows no producer
        call(client, "AdminService.DeleteTopic", topic=topic)
        client.create_topic(topic, 1)

    errors = [Error("UNAVAILABLE", "lost", True, True), Error("OUT_OF_ORDER_SEQUENCE", "0 is next")]
    attempt = Brokers.attempt

    def refusing(brokers, attempted, *arguments):
        if attempted.method == "ProducerService.Produce" and errors:
            raise errors.pop(0)
        return attempt(brokers, attempted, *arguments)

    monkeypatch.setattr(Brokers, "attempt", refusing)
    assert (producer.send(topic, "b").exception() is None) == has_moved
    assert values(client, topic) == [b"b" if has_moved else b"a"]


def test_a_record_that_is_too_large_fails_alone_and_flush_says_so_once(client, new_topic):
    topic = new_topic(configs={"max.message.bytes": "1000"})
    with client.producer(linger=3600) as producer:
        futures = [producer.send(topic, bytes(size)) for size in (600, 601, 2000, 602)]
        with pytest.raises(Error, match="BATCH_TOO_LARGE"):
            producer.flush()
    assert [future.exception(0) is None for future in futures] == [True, True, False, True]
    assert list(map(len, values(client, topic))) == [600, 601, 602]
    with pytest.raises(ValueError, match="closed"):
        producer.send(topic, "late")


def test_futures_of_asyncio(broker, new_topic):
    topic = new_topic()

    async def main():
        async with AsyncClient(broker.address) as client, client.producer(buffer_bytes=1) as producer:
            (await producer.send(topic, "cancelled")).cancel()
            lost = await producer.send("mistyped", "a")
            tombstone = await producer.send(topic, None, key="k")
            with pytest.raises(Error, match="UNKNOWN_TOPIC"):
                await producer.flush()
            assert (lost.exception().reason, tombstone.result()) == ("UNKNOWN_TOPIC", (topic, 0, 1))

    asyncio.run(main())


def test_tasks_that_wait_to_send_keep_their_order(client, broker, new_topic, monkeypatch):
    monkeypatch.setattr("mq_client._producer._SENDS_PER_TURN", 7)
    topic = new_topic()

    async def main():
        async with AsyncClient(broker.address).producer(buffer_bytes=10_000) as producer:
            await asyncio.gather(*(producer.send(topic, str(number)) for number in range(100)))

    asyncio.run(main())
    assert list(map(int, values(client, topic))) == list(range(100))


def test_a_child_of_multiprocessing_sends_its_records_before_it_ends(client, broker, new_topic):
    topic = new_topic()
    program = f"""
import multiprocessing, mq_client
producer = mq_client.Client({broker.address!r}).producer(linger=3600)
multiprocessing.get_context("fork").Process(target=producer.send, args=[{topic!r}, "a"]).start()
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=PATIENCE)
    assert values(client, topic) == [b"a"]


def test_a_record_does_not_fail_with_the_batch_before_it(client, new_topic, monkeypatch):
    topic = new_topic()
    producer = client.producer(linger=3600)

    class Errors(list):
        def pop(self, index):
            producer.send(topic, "behind")
            return super().pop(index)

    lose_responses(monkeypatch, "ProducerService.Produce", Errors([Error("INTERNAL", "lost", outcome_unknown=True)]))
    producer.send(topic, "a")
    with pytest.raises(Error, match="lost"):
        producer.flush()
    producer.flush()
    assert values(client, topic) == [b"a", b"behind"]


def test_an_error_carries_the_key_with_which_to_repeat_the_call(client, new_topic, monkeypatch):
    topic = new_topic()
    lose_responses(monkeypatch, "ProducerService.ProduceOnce", [Error("INTERNAL", "lost", outcome_unknown=True)])
    with pytest.raises(Error, match="idempotency_key=") as raised:
        client.produce(topic, "a")
    key = pickle.loads(pickle.dumps(raised.value)).idempotency_key
    assert client.produce(topic, "a", idempotency_key=key).is_repeat


@pytest.mark.parametrize(
    ("program", "status"),
    [
        ("producer.send(topic, 'a')", 0),
        ("producer.send('mistyped', 'a')", 120),
        ("producer.send('mistyped', 'a'); client.close(); sys.exit(0)", 120),
        ("producer.send('mistyped', 'a'); raise KeyError", 1),
        ("producer.send('mistyped', 'a').exception()", 0),
        ("producer.send('mistyped', 'a')\nwith contextlib.suppress(mq_client.Error): producer.flush()", 0),
        ("worker = client.work('g', topic); worker.run(lambda _: worker.stop() or producer.send('mistyped', 'a'))", 0),
    ],
)
def test_a_program_that_has_dropped_records_does_not_exit_with_0(broker, new_topic, program, status):
    start = (
        "import contextlib, sys, mq_client; _, address, topic = sys.argv\n"
        "client = mq_client.Client(address); producer = client.producer()\n"
    )
    command = [sys.executable, "-c", start + program, broker.address, new_topic(count=1)]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert ended.returncode == status, ended.stderr
    assert ("call flush()" in ended.stderr) == (status == 120)


def test_a_timeout_moves_on_to_the_next_broker(broker):
    with socket.create_server(("127.0.0.1", 0)) as hung:
        # The time suffices for only one attempt.
        client = Client([f"127.0.0.1:{hung.getsockname()[1]}", broker.address], timeout=0.01)
        with client, pytest.raises(Error, match="DEADLINE_EXCEEDED"):
            client.produce("unused", "a")
    assert client._brokers.current == broker.address


@pytest.mark.parametrize(
    ("call", "problem"),
    [
        (lambda client: client.produce("t", {"customer": "ada"}), "json.dumps"),
        (lambda client: client.produce("t", [{"value": b"a"}]), "json.dumps"),
        (lambda client: client.produce_atomic({"t": {"customer": "ada"}}), "json.dumps"),
        (lambda client: client.producer().send("t", ["a", "b"]), "type list"),
        (lambda client: client.producer().send("t", "a", key=5), "type int"),
        (lambda client: client.producer().send("t", "a", headers=[{"key": "k", "value": b"v"}]), "a header"),
        (lambda client: client.producer().send("t", "a", partition=-1), "partition"),
        (lambda client: client.consume("g", "t").poll(0), "max_records"),
        (lambda client: client.consume("g", "t").poll(1.0), "max_records"),
        (lambda client: client.consume("g", "t").poll(timeout=-1), "timeout"),
        (lambda client: client.work("g", "t", prefetch=1).run(print, concurrency=2), "prefetch"),
        (lambda client: client.work("g", "t").run(asyncio.sleep), "AsyncClient"),
        (lambda _: Record(partition=1), "partition"),
    ],
)
def test_a_wrong_argument_is_refused(client, call, problem):
    with pytest.raises((TypeError, ValueError), match=problem):
        call(client)


def test_an_argument_takes_effect_or_is_reported(client, new_topic, caplog):
    topic = new_topic()
    client.produce(topic, Record(value=b"a"), key="k")
    client.produce(topic, bytearray(b"bc"))
    assert [(it.key, it.value) for it in stored(client, topic)] == [(b"k", b"a"), (b"", b"bc")]

    client.produce(topic, Record(key=b"a"), key="b")
    assert "`key` has no effect" in caplog.text
    with pytest.raises(Error, match="the partition count is 1, not 2"):
        client.create_topic(topic, partitions=2)
    client.produce_atomic({topic: "d"}, group="g")
    assert "no effect without offsets" in caplog.text
