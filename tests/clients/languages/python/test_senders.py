"""To whom a send belongs: which job or commit waits for it, and who is told of its failure."""

import asyncio
import concurrent.futures
import contextvars
import gc
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from unittest import mock

import pytest
from mq_client import AsyncClient, Client, Error
from mq_client._outbox import Outbox

from observe import PATIENCE, committed, death_reasons, unsettled, wait_until

REFUSED = "INVALID_REQUEST"


@pytest.fixture
def producer(broker):
    """On another client than the workers and consumers."""
    with Client(broker.address) as other:
        made = other.producer()
        yield made
        with suppress(Error):
            made.close()


@pytest.fixture
def jobs(client, new_topic):
    topic = new_topic(count=2)
    client.create_queue("workers", topic, {"attempts.max": "1"})
    return topic


def settled(future):
    """Waits without looking at the outcome."""
    assert concurrent.futures.wait([future], PATIENCE).done
    return future


def test_a_failed_send_fails_only_its_own_job_and_is_not_raised_again(client, producer, jobs, refusing):
    worker = client.work("workers", jobs)
    together = threading.Barrier(2, action=worker.stop)

    def handler(job):
        together.wait(PATIENCE)
        if job.record.offset == 1:
            settled(producer.send(refusing, "a"))
        together.wait(PATIENCE)
        if job.record.offset == 0:
            producer.flush()

    worker.run(handler, concurrency=2)
    assert list(unsettled(client, jobs, "workers")) == [1]
    assert REFUSED in death_reasons(client, jobs, "workers")[0]
    producer.close()


@pytest.mark.parametrize(
    ("observe", "is_handled"),
    [
        (lambda future, _: future.exception(), True),
        (lambda future, _: future.add_done_callback(lambda done: done.exception()), True),
        (lambda _, producer: pytest.raises(Error, producer.flush), True),
        (lambda future, _: future.add_done_callback(lambda done: done.result().offset), False),
        (lambda future, _: future.add_done_callback(lambda _: None), False),
        (lambda future, _: settled(future).done(), False),
    ],
    ids=["waits", "callback", "flush", "success-callback", "blind-callback", "done"],
)
def test_a_failure_is_handled_only_by_receiving_it(client, producer, jobs, refusing, observe, is_handled):
    worker = client.work("workers", jobs, prefetch=1)
    worker.run(lambda _: worker.stop() or observe(producer.send(refusing, "a"), producer))
    assert (0 not in unsettled(client, jobs, "workers")) == is_handled
    producer.close()


@pytest.mark.parametrize("how", ["await", "gather", "callback", "success-callback", "cancel", "forget"])
def test_a_task_handles_a_failure_only_by_receiving_it(client, broker, jobs, refusing, how):
    async def main():
        async with AsyncClient(broker.address) as aio, aio.producer() as producer:

            async def handler(_):
                worker.stop()
                future = await asyncio.wait_for(producer.send(refusing, "a"), PATIENCE)
                if how == "await":
                    with suppress(Error):
                        await future
                elif how == "gather":
                    await asyncio.gather(future, return_exceptions=True)
                elif how == "cancel":
                    future.cancel()
                elif how != "forget":
                    future.add_done_callback(lambda done: done.exception() if how == "callback" else done.result())

            worker = aio.work("workers", jobs, prefetch=1)
            await worker.run(handler)

    asyncio.run(main())
    assert (0 not in unsettled(client, jobs, "workers")) == (how in ("await", "gather", "callback"))


@pytest.mark.parametrize("auto_accept", [None, True, False])
def test_the_body_of_a_loop_is_the_handler_of_its_job(client, producer, jobs, refusing, auto_accept):
    with client.work("workers", jobs, auto_accept=auto_accept) as worker:
        for job in worker:
            if job.record.offset == 0:
                producer.send(refusing, "a")
            else:
                worker.stop()
            if not auto_accept:
                job.accept()
    assert list(unsettled(client, jobs, "workers")) == [0]


def test_the_jobs_of_a_poll_share_their_sends(client, producer, jobs, refusing):
    with client.work("workers", jobs, prefetch=2, auto_accept=False) as worker:
        worker.poll(2, timeout=0)
        wait_until(lambda: len(worker._session._waiting) == 2)
        polled = worker.poll(2)
        producer.send(refusing, "a")
        for job in polled:
            job.accept()
    assert len(death_reasons(client, jobs, "workers")) == 2


@pytest.mark.parametrize("auto_commit", [True, False])
def test_a_failed_send_prevents_the_commit_of_its_record_but_not_of_earlier_ones(client, producer, jobs, refusing, auto_commit):
    with client.consume(jobs, jobs, auto_commit=auto_commit) as consumer:
        next(consumer)
        next(consumer)
        producer.send(refusing, "a")
        with pytest.raises(Error, match=REFUSED):
            next(consumer) if auto_commit else consumer.commit()
    assert committed(client, jobs) == int(auto_commit)
    producer.close()


def test_close_reports_a_failure_that_has_come_after_the_last_read(client, producer, jobs, refusing):
    with client.consume(jobs, jobs) as consumer:
        for _ in consumer:
            producer.send(refusing, "a")
            consumer.stop()
    assert committed(client, jobs) == 0
    with pytest.raises(Error, match=REFUSED):
        producer.close()


@pytest.mark.parametrize("read", [lambda it: it.__anext__(), lambda it: it.poll(1, None)], ids=["next", "poll"])
def test_a_read_in_another_task_still_owns_the_callers_sends(client, broker, jobs, refusing, read):
    async def main():
        async with AsyncClient(broker.address) as aio, aio.producer() as producer, aio.consume(jobs, jobs) as consumer:
            await asyncio.gather(read(consumer))
            await producer.send(refusing, "a")
            with pytest.raises(Error, match=REFUSED):
                await consumer.commit()

    asyncio.run(main())
    assert committed(client, jobs) == 0


def test_a_send_belongs_to_all_loops_that_have_unfinished_records(client, producer, jobs, refusing):
    with client.consume(f"{jobs}-a", jobs) as first, client.consume(f"{jobs}-b", jobs) as second:
        next(first)
        next(second)
        producer.send(refusing, "a")
        for consumer in (first, second):
            with pytest.raises(Error, match=REFUSED):
                consumer.commit()


def test_a_send_after_its_handler_has_ended_has_no_owner(client, producer, jobs, refusing):
    with client.consume(jobs, jobs) as consumer:
        next(consumer)
        survivor = contextvars.copy_context()
        next(consumer)
        survivor.run(producer.send, refusing, "a")
        consumer.commit()
    with pytest.raises(Error, match=REFUSED):
        producer.close()


def test_process_does_not_commit_over_a_failed_send_of_its_handler(client, producer, jobs, refusing):
    with pytest.raises(Error, match=REFUSED):
        client.process(jobs, jobs, lambda _: producer.send(refusing, "a") and {})
    assert committed(client, jobs) == 0


def test_a_stalled_send_delays_only_its_own_job(client, producer, jobs, new_topic):
    results = new_topic()
    producer.send(results, "before the loop").result()
    may_store = threading.Event()
    store = Outbox._store
    held = mock.patch.object(Outbox, "_store", lambda *arguments: may_store.wait(PATIENCE) and store(*arguments))
    with held, client.work("workers", jobs, prefetch=2, auto_accept=False) as worker:
        sender = next(worker)
        producer.send(results, "a")
        sender.accept()

        bystander = next(worker)
        producer.flush(PATIENCE / 2)
        bystander.accept()
        wait_until(lambda: list(unsettled(client, jobs, "workers")) == [0])
        may_store.set()
        worker.commit()
    assert not unsettled(client, jobs, "workers")


def test_flush_raises_the_failures_of_its_own_thread_once(producer, new_topic, refusing):
    with ThreadPoolExecutor(1) as unlucky:
        settled(unlucky.submit(producer.send, refusing, "a").result())
        producer.send(new_topic(), "b")
        producer.flush()
        assert unlucky.submit(producer.flush).exception().reason == REFUSED
        unlucky.submit(producer.flush).result()
    producer.close()


def test_a_thread_that_only_flushes_learns_of_all_failures_and_takes_none_away(producer, refusing):
    with ThreadPoolExecutor(1) as sender, ThreadPoolExecutor(1) as flusher:
        sender.submit(producer.send, refusing, "a").result()
        for told in (flusher, sender):
            assert told.submit(producer.flush).exception().reason == REFUSED
            told.submit(producer.flush).result()


def test_each_flush_after_a_pool_has_sent_raises_its_failure(producer, new_topic, refusing):
    producer.send(new_topic(), "before the pool")
    producer.flush()
    with ThreadPoolExecutor(2) as pool:
        for _ in range(2):
            list(pool.map(producer.send, [refusing] * 4, "abcd"))
            with pytest.raises(Error, match=REFUSED):
                producer.flush()
            producer.flush()
    producer.close()


def test_a_send_on_another_producer_does_not_hide_the_failure_of_a_pool(client, producer, new_topic, refusing):
    with client.producer() as other, ThreadPoolExecutor(1) as pool:
        other.send(new_topic(), "a")
        pool.submit(producer.send, refusing, "b").result()
        with pytest.raises(Error, match=REFUSED):
            producer.flush()


def test_flush_covers_the_tasks_that_a_sender_has_started_and_no_others(broker, new_topic, refusing):
    accepting = new_topic()

    async def main():
        async with AsyncClient(broker.address) as client, client.producer() as producer:

            async def fan_out(topic, depth):
                await producer.send(accepting if depth else topic, "a")
                if depth:
                    await asyncio.gather(fan_out(topic, depth - 1), fan_out(accepting, depth - 1))

            async def request(topic):
                await fan_out(topic, 2)
                await producer.flush()

            return await asyncio.gather(*map(request, [accepting, refusing] * 5), return_exceptions=True)

    assert [error and error.reason for error in asyncio.run(main())] == [None, REFUSED] * 5


def test_flush_tells_tasks_apart(broker, new_topic, refusing):
    topics = [new_topic(), refusing] * 10

    async def main():
        async with AsyncClient(broker.address) as client, client.producer() as producer:

            async def request(topic):
                await asyncio.gather(producer.send(topic, "a"))
                await asyncio.wait_for(producer.flush(), PATIENCE)

            await producer.send(topics[0], "from the parent")
            return await asyncio.gather(*map(request, topics), return_exceptions=True)

    assert [error and error.reason for error in asyncio.run(main())] == [None, REFUSED] * 10


def test_failures_that_nobody_asks_for_do_not_pile_up_and_close_reports_them(producer, refusing):
    for _ in range(60):
        contextvars.Context().run(lambda: settled(producer.send(refusing, "a")))
        gc.collect(0)
    assert len(producer._outbox._failures) < 30
    with pytest.raises(Error, match=REFUSED):
        producer.close()
    producer.close()


def test_context_variables_reach_neither_background_threads_nor_later_jobs(client, broker, jobs, new_topic):
    tenant = contextvars.ContextVar("tenant", default=None)
    seen = []

    def request():
        tenant.set("ada")
        with Client(broker.address, token=lambda: seen.append(tenant.get())) as own, own.producer() as producer:
            producer.send(new_topic(), "a")

    def handler(job):
        seen.append(tenant.get())
        tenant.set("bob")
        if job.record.offset == 1:
            worker.stop()

    contextvars.Context().run(request)
    worker = client.work("workers", jobs)
    worker.run(handler)
    assert len(seen) > 2 and set(seen) == {None}
