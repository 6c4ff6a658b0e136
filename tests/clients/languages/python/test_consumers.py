"""Members of consumer groups: batches, commits and rebalances."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest
from mq_client import AsyncClient, Client, Error, Record
from mq_client._batches import BatchSize
from mq_client._outbox import Outbox
from mq_client._senders import Owner
from mq_client.testing import Broker

from observe import PATIENCE, call, committed, members, stored, wait_until


def take(consumer, count):
    return consumer.poll(count, PATIENCE, min_records=count)


def places(records):
    return sorted((record.partition, record.offset) for record in records)


def test_a_poll_gathers_partitions_and_its_records_know_their_origin(client, new_topic):
    topic = new_topic(partitions=2, count=3000)
    with client.consume(topic, topic) as consumer:
        records = take(consumer, 5990)
        assert len(records) == 5990
        records += take(consumer, 10)
        assert consumer.poll(timeout=0) == []
    assert places(records) == [(partition, offset) for partition in range(2) for offset in range(3000)]
    assert {(type(record), record.topic) for record in records} == {(Record, topic)}
    assert committed(client, topic) == 6000


def test_only_commit_commits_without_auto_commit(client, new_topic):
    topic = new_topic(count=10)
    with client.consume(topic, topic, auto_commit=False) as consumer:
        records = take(consumer, 4) + take(consumer, 4)
        consumer.commit(records[2])
        assert committed(client, topic) == 3
        consumer.commit(records[0])
        with pytest.raises(ValueError, match="not handed out"):
            consumer.commit(stored(client, topic)[9])
    with pytest.raises(ValueError, match="after close"):
        consumer.commit()
    assert committed(client, topic) == 3


def test_a_commit_leaves_out_the_records_of_an_interrupted_poll(client, new_topic):
    topic = new_topic(partitions=2, count=1)
    with client.consume(topic, topic) as consumer:
        interrupted = mock.patch("mq_client._fetched.with_origin", side_effect=[[Record()], KeyboardInterrupt])
        with interrupted, pytest.raises(KeyboardInterrupt):
            take(consumer, 2)
        consumer.commit()
    assert committed(client, topic) == 0


def test_a_group_passes_over_transaction_markers(client, new_topic):
    topic = new_topic()
    client.produce_atomic({topic: "a"})
    with client.consume(topic, topic, auto_commit=False) as consumer:
        consumer.commit(next(consumer))
        wait_until(lambda: committed(client, topic) == 2)


def test_a_revoked_partition_moves_after_its_commit_and_no_record_comes_twice(client, new_topic):
    topic = new_topic(partitions=2, count=50)
    with client.consume(topic, topic) as first, client.consume(topic, topic) as second:
        records = take(first, 100)
        for partition in range(2):
            client.produce(topic, ["buffered"] * 10, partition=partition)
        wait_until(lambda: first._session._fetched.count == 20)

        assert second.poll(timeout=0) == []
        wait_until(lambda: first.commit_requested)
        assert second.poll(timeout=0.1) == []
        records += first.poll() + take(second, 10)
    assert places(records) == [(partition, offset) for partition in range(2) for offset in range(60)]


@pytest.mark.parametrize("is_repeat", [False, True])
def test_a_member_that_is_too_slow_is_told_the_setting(client, new_topic, caplog, is_repeat):
    topic = new_topic(partitions=2, count=1)
    with client.consume(topic, topic, rebalance_timeout=2) as slow, client.consume(topic, topic) as other:
        assert len(take(slow, 2)) == 2
        slow._session._was_too_slow = is_repeat  # a real second round would wait for the first member's lease
        other.poll(timeout=0)
        wait_until(lambda: "increase rebalance_timeout" in caplog.text)
        with pytest.raises(Error, match="rebalance_timeout"):
            slow.poll() if is_repeat else slow.commit()
        assert slow._session.is_closing == is_repeat


def test_a_removed_member_cannot_commit_and_joins_again(client, new_topic):
    topic = new_topic(count=3)
    with client.consume(topic, topic) as consumer:
        next(consumer)
        call(client, "GroupService.RemoveMember", group=topic, member_id=members(client, topic)[0].member_id)
        with pytest.raises(Error, match="FENCED_EPOCH"):
            consumer.commit()
        assert next(consumer).offset == 0


def test_a_batch_in_progress_survives_a_restart_of_the_broker():
    with Broker(configs={"groups.session_timeout": "1h"}) as broker, Client(broker.address) as client:
        client.create_topic("rows", 1)
        client.produce("rows", ["a", "b", "c"])
        with client.consume("sink", "rows", auto_commit=False) as consumer:
            take(consumer, 2)
            broker.restart()
            client.produce("rows", "d")
            assert [record.value for record in take(consumer, 2)] == [b"c", b"d"]
            consumer.commit()
        assert committed(client, "sink") == 4


def test_a_deleted_topic_ends_its_consumer(client, new_topic, monkeypatch):
    monkeypatch.setattr("mq_client._member._TOPIC_CHECK_INTERVAL", 0.2)
    topic = new_topic(count=1)
    with client.consume(topic, topic, auto_commit=False) as consumer:
        next(consumer)
        call(client, "AdminService.DeleteTopic", topic=topic)
        with pytest.raises(Error, match="UNKNOWN_TOPIC"):
            next(consumer)


@pytest.mark.parametrize(
    ("per_batch", "per_record", "expected"), [(0.3, 0, 10_000), (5, 0, 10_000), (0, 1 / 64, 64), (0, 40, 1)]
)
def test_the_size_of_batches_follows_their_cost(per_batch, per_record, expected):
    size = BatchSize(None)
    for _ in range(20):
        size.adapt(size.count, per_batch + per_record * size.count)
    assert size.count == expected


def test_results_that_are_too_large_are_made_again_in_smaller_batches(client, broker, new_topic):
    source = new_topic(count=40)
    target = new_topic()

    def handler(batch):
        padding = [bytes(17 << 20)] if len(batch.records) == 40 else []
        return {target: [*batch.records, *padding]}

    with ThreadPoolExecutor() as pool, Client(broker.address) as processing:
        ended = pool.submit(processing.process, source, source, handler, max_records=40)
        wait_until(lambda: ended.done() or len(stored(client, target)) >= 40)
    ended.result()
    assert [int(record.value) for record in stored(client, target)] == list(range(40))


def test_a_cancelled_poll_loses_nothing_and_two_tasks_cannot_commit_for_each_other(broker, new_topic):
    topic = new_topic(count=1)

    async def main():
        async with AsyncClient(broker.address) as client, client.consume(topic, topic) as consumer:
            waiting = asyncio.create_task(take(consumer, 2))
            await asyncio.sleep(0.1)
            with pytest.raises(RuntimeError, match="another thread or task"):
                await consumer.poll()
            waiting.cancel()
            await asyncio.wait([waiting])
            return await take(consumer, 1)

    assert places(asyncio.run(main())) == [(0, 0)]


def test_a_consumer_that_cannot_fix_its_position_at_the_end_fails(broker, new_topic):
    topic = new_topic()
    never_assigned = mock.patch("mq_client._member.Member._first_request", return_value=None)
    with Client(broker.address, timeout=1) as client, never_assigned, pytest.raises(Error, match="no position"):
        client.consume(topic, topic, from_end=True)


def test_a_consumer_from_the_end_misses_nothing_if_a_topic_is_created_before_its_first_read(client, new_topic):
    topic = new_topic(count=1)
    later = f"{topic}-later"
    with client.consume(topic, [later, topic], from_end=True) as consumer:
        client.create_topic(later, 1)
        for name in (topic, later):
            client.produce(name, "new")
        records = consumer.poll(3, 10, min_records=2)
    assert sorted((record.topic, record.value) for record in records) == [(topic, b"new"), (later, b"new")]


def test_failed_sends_that_the_program_has_seen_do_not_pile_up_before_a_commit(client, new_topic):
    topic = new_topic(count=1)
    compacted = new_topic(configs={"cleanup.policy": "compact"})  # refuses records without a key
    with client.consume(topic, topic) as consumer, client.producer(linger=0) as producer:
        next(consumer)
        for _ in range(50):
            assert producer.send(compacted, "a").exception().reason == "INVALID_REQUEST"
        assert len(consumer._session._owner.failures) < 10


def test_a_commit_sleeps_until_the_earlier_sends_are_settled(client, new_topic):
    topic = new_topic(count=1)
    results = new_topic()
    may_store = threading.Event()
    with client.consume(topic, topic) as consumer, client.producer() as producer:
        next(consumer)
        store = Outbox._store
        held = mock.patch.object(Outbox, "_store", lambda *arguments: may_store.wait(PATIENCE) and store(*arguments))
        counted = mock.patch.object(Owner, "awaited", autospec=True, side_effect=Owner.awaited)
        with held, counted as awaited:
            producer.send(results, "a")
            consumer.poll(timeout=0.5)
            checks_count = awaited.call_count
            committed_early = committed(client, topic)
            may_store.set()
        wait_until(lambda: committed(client, topic) == 1)
    assert committed_early == 0
    assert checks_count < 20
