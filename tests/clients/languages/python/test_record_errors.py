"""Records on which a consumer's handler fails."""

import asyncio
import pickle
from concurrent.futures import ThreadPoolExecutor

import pytest
from mq_client import AsyncClient, DeadLetter, HandlerError, Record, Retry, Skip, Stop

from observe import PATIENCE, committed, stored, wait_until


@pytest.fixture(params=["threads", "asyncio"])
def run(request, client, broker):
    """Runs a consumer whose handler fails on each record. `on_error` also gets the consumer."""

    def fail(record):
        raise KeyError(record.value)

    async def fail_async(record):
        fail(record)

    def in_thread(topic, on_error=None):
        consumer = client.consume(topic, topic)
        consumer.run(fail, on_error=on_error and (lambda *arguments: on_error(consumer, *arguments)))

    async def in_task(topic, on_error):
        async def choose(*arguments):
            return on_error(consumer, *arguments)

        async with AsyncClient(broker.address) as aio:
            consumer = aio.consume(topic, topic)
            await consumer.run(fail_async, on_error=on_error and choose)

    return in_thread if request.param == "threads" else lambda topic, on_error=None: asyncio.run(in_task(topic, on_error))


def test_the_error_names_its_record(client, new_topic, run):
    topic = new_topic(partitions=2)
    client.produce(topic, "a", partition=1)
    with pytest.raises(HandlerError, match=f"offset 0 of {topic}/1: KeyError: b'a'") as raised:
        run(topic)
    copy = pickle.loads(pickle.dumps(raised.value))
    assert (copy.topic, copy.partition, copy.offset, type(raised.value.__cause__)) == (topic, 1, 0, KeyError)


def test_an_error_handler_retries_skips_dead_letters_and_stops(client, new_topic, run):
    topic = new_topic(count=1)
    dead = new_topic()
    client.produce(topic, Record(key=b"k", value=b"1", headers=[{"key": "mq-dead-group", "value": b"earlier"}]), ttl=60)
    client.produce(topic, "2")
    actions = {(0, 1): Retry(0.01), (0, 2): Skip(), (1, 1): DeadLetter(dead), (2, 1): Stop()}
    with pytest.raises(HandlerError, match="offset 2"):
        run(topic, lambda _, record, __, count: actions.pop((record.offset, count)))

    (letter,) = stored(client, dead)
    assert (committed(client, topic), actions, letter.key, letter.value) == (2, {}, b"k", b"1")
    assert [(it.key, it.value.decode()) for it in letter.headers] == [
        ("mq-dead-origin", f"{topic}/0@1"),
        ("mq-dead-group", topic),
        ("mq-dead-cause", "rejected"),
        ("mq-dead-reason", "KeyError: b'1'"),
        ("mq-dead-ttl-ms", "60000"),
    ]


@pytest.mark.parametrize(("action", "problem"), [(DeadLetter("mistyped"), "dead letter was not stored"), (None, "returned None")])
def test_an_action_that_fails_commits_nothing(client, new_topic, run, action, problem):
    topic = new_topic(count=1)
    with pytest.raises((HandlerError, TypeError), match=problem):
        run(topic, lambda *_: action)
    assert committed(client, topic) == 0


def test_a_stop_ends_the_delay_without_a_commit(client, new_topic, run):
    topic = new_topic(count=1)
    run(topic, lambda consumer, *_: consumer.stop() or Retry(3600))
    assert committed(client, topic) == 0


def test_a_rebalance_ends_the_delay_and_the_record_moves(client, new_topic, run):
    topic = new_topic(partitions=2)
    with ThreadPoolExecutor() as pool, client.consume(topic, topic) as probe:
        waiting = []
        client.produce(topic, "a", partition=1)
        running = pool.submit(run, topic, lambda consumer, *_: waiting.append(consumer) or Retry(3600))
        try:
            wait_until(lambda: waiting)
            (record,) = probe.poll(1, PATIENCE)
            assert (record.partition, record.offset, committed(client, topic)) == (1, 0, 0)
        finally:
            waiting[0].stop()
        running.result()


def test_a_loop_and_process_keep_the_exception_and_add_the_record(client, new_topic):
    topic = new_topic(count=1)
    with pytest.raises(KeyError) as in_loop, client.consume(topic, topic) as consumer:
        {}[next(consumer).value]
    with pytest.raises(KeyError) as in_process:
        client.process(topic, topic, lambda _: {}["a"])
    assert in_loop.value.__notes__ == in_process.value.__notes__ == [f"while processing offset 0 of {topic}/0"]


def test_a_handler_that_does_not_run_commits_nothing(client, new_topic):
    topic = new_topic(count=1)
    with pytest.raises(TypeError, match="instead of running"):
        client.consume(topic, topic).run(lambda _: (yield), on_error=lambda *_: Skip())
    assert committed(client, topic) == 0
