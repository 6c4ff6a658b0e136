"""What the conformance suite leaves out of named jobs: asyncio, the forms of results, and failures that need a script."""

import asyncio
import pickle
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta

import grpc
import pytest
from mq_client import AsyncClient, Client, Error, JobFailed
from mq_client._messages import message

from observe import PATIENCE, wait_until


@pytest.fixture
def queue(client, new_topic):
    topic = new_topic()
    client.create_queue(topic, topic)
    return topic


def test_the_async_client_has_all_calls(broker, queue):
    async def shout(job):
        if job.id == "slow":
            job.progress("é" * 1_000)
            await asyncio.Event().wait()
        return job.record.value.upper()

    async def main():
        async with AsyncClient(broker.address) as client:
            job = await client.enqueue(queue, "a", id="reminder", delay=3600)
            assert (await client.enqueue(queue, "b", id="reminder")).existed
            due_at = datetime.now(UTC) + timedelta(days=1)
            await job.reschedule(at=due_at)
            status = await client.job(queue, "reminder").status()
            assert status.state == "delayed" and abs(status.due_at - due_at) <= timedelta(seconds=1)
            with pytest.raises(TimeoutError, match="reminder"):
                await job.result(0.05)

            worker = client.work(queue, queue)
            working = asyncio.create_task(worker.run(shout, concurrency=8))
            results = await asyncio.gather(*(client.call(queue, f"job {number}") for number in range(1_500)))
            assert results == [f"JOB {number}".encode() for number in range(1_500)]

            slow = await client.enqueue(queue, "", id="slow")
            while (await slow.status()).progress != "é" * 512:
                await asyncio.sleep(0.03)
            assert await slow.cancel()
            assert (await slow.wait()).state == "cancelled"

            worker.stop()
            await working
            waiting = asyncio.create_task(job.wait())
            await asyncio.sleep(0)
        with pytest.raises(Error, match="CLOSED"):
            await waiting

    asyncio.run(main())


def test_a_returned_value_is_the_result_unless_it_cannot_be_encoded(client, queue, caplog):
    with ThreadPoolExecutor() as pool:
        values = {"text": "é", "view": memoryview(b"hi"), "future": pool.submit(str, "later"), "dict": {}, "surrogate": "\ud800"}
        worker = client.work(queue, queue)
        pool.submit(worker.run, lambda job: values[job.id])
        try:
            results = [client.call(queue, "", id=id) for id in values]
        finally:
            worker.stop()

    assert results == ["é".encode(), b"hi", b"later", None, None]
    assert "succeeds without its result" in caplog.text


def test_a_loop_gives_results_that_exceed_a_message_together(client, queue):
    handles = [client.enqueue(queue, "", id=str(number)) for number in range(150)]
    with client.work(queue, queue, prefetch=len(handles), auto_accept=False) as worker:
        jobs = []
        while len(jobs) < len(handles):
            jobs += worker.poll(len(handles))
        with worker._session.lock:  # the worker would otherwise send each result at once
            for job in jobs:
                job.accept(job.id.ljust(65_536))
        worker.commit()

    assert all(handle.result(0) == handle.id.ljust(65_536).encode() for handle in handles)


def test_a_job_without_an_id_is_found_by_its_position(client, queue):
    job = client.enqueue(queue, "a", delay=3600)
    assert client.job(queue, partition=job.partition, offset=job.offset).status().state == "delayed"


def test_the_error_of_a_failed_job_can_be_pickled(client, queue):
    with pytest.raises(JobFailed) as raised:
        client.job(queue, "missing").result()
    copy = pickle.loads(pickle.dumps(raised.value))
    assert (copy.status.state, str(copy)) == ("unknown", str(raised.value))


@pytest.mark.parametrize("arguments", [{"id": ""}, {"id": 42}, {"replace": True}, {"id": "a", "partition": 0}])
def test_contradictory_arguments_are_refused(client, arguments):
    with pytest.raises((TypeError, ValueError), match="id"):
        client.enqueue("unused", "", **arguments)


class ScriptedBroker:
    """Passes each job to `error_of`, and each wait to `answer`."""

    def __init__(self):
        self.requests = []
        self.error_of = lambda job: None
        self.answer = lambda wait: {"status": {"state": "JOB_STATE_SUCCEEDED", "result": wait.job.id.encode()}}
        self.open_stream_count = 0
        handlers = {
            "Enqueue": grpc.unary_unary_rpc_method_handler(self._enqueue, message("EnqueueRequest").FromString),
            "AwaitJobs": grpc.stream_stream_rpc_method_handler(self._await_jobs, message("AwaitJobsRequest").FromString),
        }
        self.server = grpc.server(ThreadPoolExecutor(8), [grpc.method_handlers_generic_handler("mq.v1.JobService", handlers)])
        self.address = f"127.0.0.1:{self.server.add_insecure_port('127.0.0.1:0')}"
        self.server.start()

    def _enqueue(self, request, context):
        self.requests.append(request.jobs)
        if any(job.id == "malformed" for job in request.jobs):
            context.set_trailing_metadata([("mq-reason", "INVALID_REQUEST")])
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, "as scripted")
        return message("EnqueueResponse")(jobs=[{"error": self.error_of(job)} for job in request.jobs]).SerializeToString()

    def _await_jobs(self, requests, _context):
        self.open_stream_count += 1
        try:
            for request in requests:
                answers = [{"correlation_id": wait.correlation_id, **self.answer(wait)} for wait in request.waits]
                yield message("AwaitJobsResponse")(answers=answers).SerializeToString()
        finally:
            self.open_stream_count -= 1


@pytest.fixture
def scripted():
    brokers = [ScriptedBroker(), ScriptedBroker()]
    yield brokers
    for broker in brokers:
        broker.server.stop(None)


def enqueue_behind_busy_requests(broker, jobs):
    """Enqueues pairs of ID and value while the broker holds all requests that may be in flight, so that they share the next."""
    error_of = broker.error_of
    resumed = threading.Event()

    def hold_busy(job):
        resumed.wait(PATIENCE)
        return None if job.id.startswith("busy") else error_of(job)

    broker.error_of = hold_busy

    async def main():
        async with AsyncClient(broker.address) as client:
            busy = []
            for number in range(4):
                busy.append(asyncio.create_task(client.enqueue("t", "", id=f"busy {number}")))
                await asyncio.to_thread(wait_until, lambda: len(broker.requests) == len(busy))
            outcomes = asyncio.gather(*(client.enqueue("t", value, id=id) for id, value in jobs), return_exceptions=True)
            await asyncio.sleep(0)
            resumed.set()
            await asyncio.gather(*busy)
            return await outcomes

    outcomes = asyncio.run(main())
    del broker.requests[:4]
    return outcomes


def test_concurrent_jobs_share_requests(scripted):
    enqueue_behind_busy_requests(scripted[0], [(str(number), "") for number in range(2_500)])
    assert sorted(map(len, scripted[0].requests)) == [500, 1_000, 1_000]


def test_a_job_for_which_a_whole_request_is_refused_fails_alone(scripted):
    outcomes = enqueue_behind_busy_requests(scripted[0], [(id, "") for id in ["a", "b", "malformed", "c"]])
    assert [it.reason if isinstance(it, Error) else it.id for it in outcomes] == ["a", "b", "INVALID_REQUEST", "c"]


def test_retried_jobs_keep_their_keys_and_their_order(scripted):
    broker = scripted[0]
    stored = []
    broker.error_of = lambda job: {"reason": "ERROR_REASON_OUTCOME_UNKNOWN"} if len(broker.requests) <= 6 else stored.append(job)

    enqueue_behind_busy_requests(broker, [("a", str(number)) for number in range(1_200)])
    assert [int(job.record.value) for job in stored] == list(range(1_200))
    assert stored[:1_000] == list(broker.requests[0])


def test_an_unconfirmed_job_fails_with_its_key(scripted):
    scripted[0].error_of = lambda job: {"reason": "ERROR_REASON_OUTCOME_UNKNOWN"}
    with Client(scripted[0].address, timeout=1) as client, pytest.raises(Error) as raised:
        client.enqueue("t", "", id="a")
    assert raised.value.outcome_unknown
    assert {job.idempotency_key for jobs in scripted[0].requests for job in jobs} == {raised.value.idempotency_key}


def test_a_renewed_wait_keeps_the_job_that_it_has_found(scripted):
    def answer(wait):
        is_renewed = wait.job.HasField("offset")
        return {"status": {"state": "JOB_STATE_DEAD" if is_renewed else "JOB_STATE_RUNNING", "offset": wait.job.offset or 3}}

    scripted[0].answer = answer
    with Client(scripted[0].address) as client:
        status = client.job("t", "a").wait()
    assert (status.state, status.offset) == ("dead", 3)


def test_waits_leave_a_broker_that_keeps_refusing_them(scripted):
    scripted[0].answer = lambda wait: {"error": {"reason": "ERROR_REASON_NO_LEADER", "retriable": True}}
    with Client([broker.address for broker in scripted]) as client:
        assert client.job("t", "a").result() == b"a"


def test_an_idle_stream_is_closed_and_opened_again(scripted, monkeypatch):
    monkeypatch.setattr("mq_client._job_waits._IDLE_MAX", 0.05)
    with Client(scripted[0].address) as client:
        assert client.job("t", "a").result() == b"a"
        wait_until(lambda: scripted[0].open_stream_count == 0)
        assert client.job("t", "b").result() == b"b"
