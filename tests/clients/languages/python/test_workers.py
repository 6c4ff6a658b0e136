"""Workers on queues, and `Queue`: which jobs are settled, and when."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from mq_client import AsyncClient, Client, Error, Queue

from observe import PATIENCE, unsettled, wait_until


def test_explicit_jobs_stay_unsettled_and_the_prefetch_bounds_them(client, new_topic):
    topic = new_topic(count=3)
    with client.work("workers", topic, prefetch=2, auto_accept=False) as worker:
        first = next(worker)
        second = next(worker)
        assert worker.poll(timeout=0.1) == []
        second.accept()
        worker.commit()
        assert list(unsettled(client, topic, "workers")) == [0, 2]
        assert (first.partition, first.record.topic) == (0, topic)
        with pytest.raises(Error, match="ALREADY_SETTLED"):
            second.reject()


@pytest.mark.parametrize(
    "then",
    [next, lambda it: it.poll(), lambda it: it.commit(), lambda it: it.stop() or next(it)],
    ids=["next", "poll", "commit", "stop"],
)
def test_by_default_a_loop_that_leaves_a_job_unsettled_fails_and_accepts_nothing(client, new_topic, then):
    topic = new_topic(count=3)
    with client.work("workers", topic) as worker:
        next(worker).accept()
        next(worker)
        with pytest.raises(RuntimeError, match="offset 1 .* auto_accept=False.* auto_accept=True"):
            then(worker)
    assert list(unsettled(client, topic, "workers")) == [1, 2]


@pytest.mark.parametrize("polls", [False, True])
def test_by_default_jobs_that_are_handed_to_tasks_are_not_accepted(client, broker, new_topic, polls):
    topic = new_topic(count=3)

    async def main():
        async with AsyncClient(broker.address) as aio, aio.work("workers", topic) as worker:
            for _ in range(2):
                await (worker.poll(timeout=None) if polls else worker.__anext__())

    with pytest.raises(RuntimeError, match="auto_accept"):
        asyncio.run(main())
    assert list(unsettled(client, topic, "workers")) == [0, 1, 2]


def test_closing_ends_a_loop_without_accepting_its_job(client, new_topic):
    topic = new_topic(count=1)
    with client.work("workers", topic) as worker:
        for _ in worker:
            worker.close()
    assert list(unsettled(client, topic, "workers")) == [0]


def test_a_job_is_settled_by_the_future_that_its_handler_returns(client, new_topic):
    topic = new_topic(count=2)
    worker = client.work("workers", topic)

    def work(job):
        if job.record.offset == 1:
            worker.stop()
            raise KeyError

    with ThreadPoolExecutor() as pool:
        worker.run(lambda job: pool.submit(work, job))
    assert unsettled(client, topic, "workers") == {1: 1}


def test_a_decision_that_comes_too_late_is_reported(client, new_topic, caplog):
    with client.work("workers", new_topic(count=2), auto_accept=True) as worker:
        first = next(worker)
        second = next(worker)
        with pytest.raises(Error, match="auto_accept=False"):
            first.retry()
        second.reject()
        second.accept()
        assert "already rejected" in caplog.text


def test_a_plain_loop_accepts_a_job_from_before_a_restart(mq_broker, mq_client):
    mq_client.create_topic("jobs", 1)
    mq_client.produce("jobs", ["slow", "next"])
    with mq_client.work("workers", "jobs", auto_accept=True) as worker:
        next(worker)
        mq_broker.restart()
        wait_until(lambda: worker._session._stream_number > 1 and worker._session._is_open)
        assert next(worker).record.value == b"next"
    assert list(unsettled(mq_client, "jobs", "workers")) == [1]


def test_a_decision_after_closing_is_still_sent(client, new_topic):
    topic = new_topic(count=1)
    next(client.work("workers", topic)).accept()
    assert not unsettled(client, topic, "workers")


def test_handlers_run_side_by_side_and_stop_waits_for_them(client, new_topic):
    topic = new_topic(count=6)
    worker = client.work("workers", topic)
    together = threading.Barrier(4, action=worker.stop)

    def handler(job):
        together.wait(PATIENCE)
        if job.record.offset == 1:
            raise KeyError

    worker.run(handler, concurrency=4)
    assert unsettled(client, topic, "workers") == {1: 1, 4: 0, 5: 0}


def test_tasks_run_side_by_side(client, broker, new_topic):
    topic = new_topic(count=6)

    async def main():
        worker = AsyncClient(broker.address).work("workers", topic, prefetch=6)
        begun = []

        async def handler(job):
            begun.append(job)
            while len(begun) < 4:
                await asyncio.sleep(0.01)
            worker.stop()

        await worker.run(handler, concurrency=4)

    asyncio.run(main())
    assert unsettled(client, topic, "workers") == {4: 0, 5: 0}


def test_a_handler_that_catches_its_cancellation_accepts_nothing(client, broker, new_topic):
    topic = new_topic(count=1)

    async def main():
        async def handler(_):
            running.cancel()
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(PATIENCE)

        running = asyncio.create_task(AsyncClient(broker.address).work("workers", topic).run(handler))
        await asyncio.wait([running])

    asyncio.run(main())
    assert list(unsettled(client, topic, "workers")) == [0]


def test_opening_a_queue_leaves_its_backlog_untouched(client, new_topic):
    topic = new_topic(count=2)
    for _ in range(3):
        assert Queue(topic, client).qsize() == 2
    assert unsettled(client, topic, "workers") == {0: 0, 1: 0}
    assert not unsettled(client, topic, "workers", "LOCKED")


def test_a_prefetch_of_zero_is_refused(client):
    with pytest.raises(ValueError, match="prefetch is 0; expected 1 or more"):
        client.work("workers", "jobs", prefetch=0)


def test_an_item_in_progress_survives_a_restart_of_the_broker(mq_broker, mq_client, monkeypatch):
    monkeypatch.setattr("mq_client._durable_queue._LOCK", 3600)
    items = Queue("items", mq_client)
    items.put("slow")
    items.get()
    mq_broker.restart()
    items.put("next")
    assert items.get() == "next"


def test_a_handler_that_does_not_run_its_job_accepts_nothing(client, new_topic):
    topic = new_topic(count=1)
    unstarted = asyncio.sleep(0)
    with pytest.raises(TypeError, match="instead of running"):
        client.work("workers", topic).run(lambda _: unstarted)
    unstarted.close()
    assert list(unsettled(client, topic, "workers")) == [0]


def test_commit_reports_a_lost_lock(client, new_topic):
    topic = new_topic(count=1)
    with client.work("workers", topic, hold_max=1, auto_accept=False) as worker, client.work("workers", topic) as other:
        job = next(worker)
        assert next(other).attempt == 2

        job.accept()
        with pytest.raises(Error, match="LOCK_LOST"):
            worker.commit()


def test_a_job_in_progress_survives_a_restart_of_the_broker(mq_broker, mq_client, caplog):
    mq_client.create_topic("jobs", 1)
    mq_client.produce("jobs", "slow")
    with mq_client.work("workers", "jobs", lock=3600, auto_accept=False) as worker:
        slow = next(worker)
        with worker._session.lock:  # a new stream could take a released job back before the other worker asks
            mq_broker.restart()
            mq_client.produce("jobs", "next")
            assert next(mq_client.work("workers", "jobs")).record.value == b"next"
        slow.accept()
        worker.commit()
    assert list(unsettled(mq_client, "jobs", "workers")) == [1]
    assert "may run again" not in caplog.text


@pytest.mark.parametrize("in_pool", [False, True])
def test_task_done_never_guesses_its_item(client, new_topic, in_pool):
    topic = new_topic()
    items = Queue(topic, client)
    for name in ["long", "short", "named"]:
        items.put(name)
    *_, named = [items.get() for _ in range(3)]

    with ThreadPoolExecutor() as pool:
        for arguments, left in [([], [0, 1, 2]), ([named], [0, 1]), ([], [])]:
            if in_pool:
                pool.submit(items.task_done, *arguments).result()
            else:
                items.task_done(*arguments)
            assert list(unsettled(client, topic, "workers")) == left


def test_a_queue_releases_its_items_although_the_programs_connection_is_unusable(broker, client, new_topic):
    topic = new_topic()
    with Client(broker.address) as interrupted:
        items = Queue(topic, interrupted, group="workers")
        items.put("item")
        items.get()
        assert unsettled(client, topic, "workers", "LOCKED")
        interrupted._brokers._channel(broker.address).close()
    assert not unsettled(client, topic, "workers", "LOCKED")
