"""What a handler can do with its running job, and what it is told."""

import asyncio
import queue
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress

import pytest
from mq_client import AsyncClient, Client, Error, Signal

from observe import PATIENCE, call, death_reasons, unsettled, wait_until
from proxies import TcpProxy


def release(client, topic):
    call(client, "QueueService.ReleaseLocks", topic=topic, group="workers")


def cancel(client, topic):
    call(client, "QueueService.Cancel", topic=topic, group="workers", offsets=[0])


def test_a_lost_job_is_signalled_and_its_next_delivery_has_a_greater_token(client, new_topic, caplog):
    topic = new_topic(count=1)
    with client.work("workers", topic, prefetch=4, auto_accept=False) as worker:
        stale = next(worker)
        stale.extend(600)
        release(client, topic)
        assert stale.wait_for_signal(PATIENCE) is Signal.LOST
        with pytest.raises(Error, match="LOCK_LOST"):
            stale.extend(600)

        current = next(worker)
        assert stale.fencing_token < current.fencing_token
        stale.retry()
        worker.commit()
        assert current.wait_for_signal(0) is None
    assert "may run again" not in caplog.text


@pytest.mark.parametrize(("act", "signal"), [(release, Signal.LOST), (cancel, Signal.CANCELLED)])
def test_a_signalled_task_is_cancelled_without_an_attempt_or_a_log(client, broker, new_topic, caplog, act, signal):
    topic = new_topic(count=1)
    seen = []

    async def main():
        async def handler(job):
            worker.stop()
            await job.extend_async(600)
            act(client, topic)
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                seen.append(await job.wait_for_signal_async())
                raise ValueError("abandoned") from None

        worker = AsyncClient(broker.address).work("workers", topic)
        await worker.run(handler)

    asyncio.run(main())
    assert seen == [signal]
    assert not any(unsettled(client, topic, "workers").values())
    assert "abandoned" not in caplog.text


def test_a_signalled_handler_that_succeeds_is_accepted(client, new_topic):
    topic = new_topic(count=1)
    worker = client.work("workers", topic, hold_max=2)
    worker.run(lambda job: worker.stop() or job.wait_for_signal(PATIENCE))
    assert not unsettled(client, topic, "workers")


def test_the_workers_own_clock_times_a_job_out_unless_it_was_extended(mq_broker, mq_client, caplog):
    mq_client.create_topic("jobs", 1)
    mq_client.produce("jobs", "extended")
    with mq_client.work("workers", "jobs", prefetch=2, hold_max=5, auto_accept=False) as worker:
        extended = next(worker)
        extended.extend(600)
        mq_client.produce("jobs", "overdue")
        overdue = next(worker)
        mq_broker.close()
        assert overdue.wait_for_signal(PATIENCE) is Signal.TIMED_OUT
        assert extended.signal is None
        worker._session._close_wait = 0
    assert caplog.text.count("hold time") == 1


def test_a_job_that_always_hangs_takes_half_of_the_handlers(client, new_topic):
    topic = new_topic(count=1)
    client.create_queue("workers", topic)
    worker = client.work("workers", topic)
    begun = queue.Queue()
    ended = threading.Event()

    def handler(job):
        begun.put(job.record.offset)
        ended.wait(PATIENCE)

    with ThreadPoolExecutor() as pool:
        running = pool.submit(worker.run, handler, concurrency=4)
        try:
            for _ in range(2):
                assert begun.get(timeout=PATIENCE) == 0
                release(client, topic)
            assert wait_until(lambda: unsettled(client, topic, "workers", "PARKED")) == {0: 0}
            client.produce(topic, "later")
            assert begun.get(timeout=PATIENCE) == 1
        finally:
            worker.stop()
            ended.set()
        running.result()


def test_postponing_uses_no_attempt_and_has_any_length(client, new_topic):
    topic = new_topic(count=1)
    with client.work("workers", topic) as worker:
        for delay in [0] * 6 + [400 * 86_400]:
            next(worker).postpone(delay)
    assert unsettled(client, topic, "workers", "PARKED") == {0: 0}


@pytest.mark.parametrize("how", ["run", "loop", "retry"])
def test_an_exhausted_job_keeps_its_last_error(client, new_topic, how):
    topic = new_topic(count=1)
    client.create_queue("workers", topic, {"attempts.max": "1"})
    text = "no file \udcff" + "é" * 300

    def handler(job):
        worker.stop()
        if how != "retry":
            raise OSError(text)
        job.retry(reason=text)

    with suppress(OSError), client.work("workers", topic) as worker:
        worker.run(handler) if how == "run" else handler(next(worker))
    (reason,) = wait_until(lambda: death_reasons(client, topic, "workers"))
    assert "no file ?éé" in reason and len(reason) == 200


def test_a_stop_with_a_timeout_returns_the_job_of_a_thread_that_hangs(client, new_topic):
    topic = new_topic(count=1)
    worker = client.work("workers", topic)
    jobs = []
    ended = threading.Event()
    worker.run(lambda job: jobs.append(job) or worker.stop(timeout=0.05) or ended.wait(2 * PATIENCE))
    ended.set()
    jobs[0].accept()
    assert jobs[0].signal is Signal.STOPPING
    assert unsettled(client, topic, "workers", "READY") == {0: 0}


def test_a_stop_with_a_timeout_does_not_wait_for_a_task_that_ignores_its_cancellation(client, broker, new_topic):
    topic = new_topic(count=1)
    signals = []

    async def main():
        async def handler(job):
            worker.stop(timeout=0.05)
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            signals.append(job.signal)
            await asyncio.Event().wait()

        worker = AsyncClient(broker.address).work("workers", topic)
        await worker.run(handler)

    asyncio.run(main())
    assert signals == [Signal.STOPPING]
    assert unsettled(client, topic, "workers", "READY") == {0: 0}


def test_a_worker_that_ends_with_an_error_signals_its_jobs(client, new_topic):
    topic = new_topic(count=1)
    with client.work("workers", topic, auto_accept=False) as worker:
        job = next(worker)
        call(client, "QueueService.DeleteQueue", topic=topic, group="workers")
        assert job.wait_for_signal(PATIENCE) is Signal.LOST


def test_a_worker_leaves_a_silent_broker_on_a_new_connection(client, broker, new_topic, caplog, monkeypatch):
    monkeypatch.setattr("mq_client._brokers._CHANNEL_OPTIONS", [("grpc.use_local_subchannel_pool", 1)])  # no pings
    topic = new_topic(count=1)
    with closing(TcpProxy(broker.address)) as proxy, Client(proxy.address).work("workers", topic) as worker:
        job = next(worker)
        proxy.freeze()
        job.extend(600)
        job.accept()
        worker.commit()
    assert "does not answer heartbeats" in caplog.text
    assert not unsettled(client, topic, "workers")
