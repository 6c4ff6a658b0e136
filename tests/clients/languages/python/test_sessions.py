"""The sessions of workers: interruptions, hold times and the prefetch."""

import base64
import json
import os
import subprocess
import sys
import time
from contextlib import closing

import pytest
from mq_client import Client
from mq_client.testing import Broker

from observe import PATIENCE, call, unsettled, wait_until
from proxies import TcpProxy

ISSUER = "https://127.0.0.1"


def locked(client, topic):
    return unsettled(client, topic, "workers", "LOCKED")


def set_lock(client, topic, lock_ms):
    call(client, "QueueService.ConfigureQueue", topic=topic, group="workers", set={"lock.ms": str(lock_ms)})


def wait_for_new_stream(worker, number):
    wait_until(lambda: worker._session._stream_number > number and worker._session._is_open)


def output(*command, stdin=b""):
    return subprocess.check_output(command, input=stdin, timeout=PATIENCE)


def base64url(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def signed_token(key, lifetime):
    claims = {"iss": ISSUER, "aud": "mq", "sub": "shop", "roles": ["admin"], "exp": int(time.time()) + lifetime}
    text = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "key"}, claims))
    return text + "." + base64url(output("openssl", "dgst", "-sha256", "-sign", key, stdin=text.encode()))


def test_a_job_outlasts_the_token_of_its_stream(tmp_path):
    key = tmp_path / "key.pem"
    output("openssl", "genrsa", "-out", key, "2048")
    modulus = bytes.fromhex(output("openssl", "rsa", "-in", key, "-noout", "-modulus").decode().split("=")[1])
    keys = tmp_path / "keys.json"
    keys.write_text(json.dumps({"keys": [{"kty": "RSA", "alg": "RS256", "kid": "key", "e": "AQAB", "n": base64url(modulus)}]}))
    configs = {"oidc.issuer": ISSUER, "oidc.audience": "mq", "oidc.roles_claim": "roles", "oidc.keys": str(keys)}

    with Broker(configs=configs) as broker, Client(broker.address, token=signed_token(key, 3600)) as client:
        client.create_topic("jobs", 1)
        client.produce("jobs", "long")

        with Client(broker.address, token=lambda: signed_token(key, 4)).work("workers", "jobs", auto_accept=True) as worker:
            next(worker)
            wait_for_new_stream(worker, worker._session._stream_number)
            assert client.work("workers", "jobs").poll(timeout=0.3) == []
            assert locked(client, "jobs") == {0: 0}
            worker.commit()


def test_a_cut_connection_keeps_the_running_job_and_costs_no_attempt(broker, client, new_topic):
    topic = new_topic(count=3)
    with closing(TcpProxy(broker.address)) as proxy:
        with Client(proxy.address).work("workers", topic, prefetch=3, auto_accept=False) as worker:
            running = next(worker)
            for _ in range(3):
                wait_until(lambda: len(worker._session._waiting) == 2)
                number = worker._session._stream_number
                proxy.cut()
                wait_for_new_stream(worker, number)
            others = [next(worker), next(worker)]
            assert [(job.record.offset, job.attempt) for job in others] == [(1, 1), (2, 1)]

            proxy.cut()
            for job in [running, *others]:
                job.accept()
            worker.commit()
        assert not unsettled(client, topic, "workers")


def test_a_job_comes_again_soon_if_its_broker_and_its_worker_restart_together(mq_broker, mq_client):
    mq_client.create_topic("jobs", 1)
    mq_client.produce("jobs", "interrupted")
    program = "import mq_client, os, signal\nfor _ in mq_client.Client().work('workers', 'jobs'): os.kill(os.getpid(), signal.SIGSTOP)"
    with subprocess.Popen([sys.executable, "-c", program]) as process:
        try:
            assert os.WIFSTOPPED(os.waitpid(process.pid, os.WUNTRACED)[1])
            mq_broker.restart()
        finally:
            process.kill()
    assert [job.attempt for job in mq_client.work("workers", "jobs").poll(timeout=30)] == [1]


@pytest.mark.parametrize(
    ("queue_lock", "arguments", "hold"),
    [
        (None, {}, 1800),
        (None, {"auto_accept": False}, 43200),
        (100, {}, 100),
        (100, {"auto_accept": False}, 100),
        (100, {"lock": 200}, 200),
        (100, {"lock": 200, "auto_accept": False}, 43200),
        (100, {"lock": 200, "hold_max": 300}, 300),
        (100, {"lock": 200, "hold_max": 300, "auto_accept": False}, 300),
    ],
)
def test_the_queues_lock_applies_unless_the_program_sets_its_own(client, new_topic, queue_lock, arguments, hold):
    topic = new_topic(count=1)
    if queue_lock:
        set_lock(client, topic, queue_lock * 1000)
    job = next(client.work("workers", topic, **arguments))
    assert job._begin_by - job._received_at == pytest.approx(hold / 2)


def test_a_hung_worker_loses_its_job_and_is_sent_no_other(client, new_topic):
    topic = new_topic(count=3)
    set_lock(client, topic, 500)
    with client.work("workers", topic) as hung:
        next(hung)
        wait_until(lambda: unsettled(client, topic, "workers")[0])
        time.sleep(0.7)
        assert unsettled(client, topic, "workers") == {0: 1, 1: 0, 2: 0}
        assert not locked(client, topic)


def test_a_worker_that_stalls_returns_its_prefetched_jobs_without_an_attempt(client, new_topic):
    topic = new_topic(count=90)
    with client.work("workers", topic, hold_max=3600, auto_accept=True) as worker:
        stalled = next(job for job in worker if worker._session._waiting)
        wait_until(lambda: list(locked(client, topic)) == [stalled.record.offset])
        assert set(unsettled(client, topic, "workers").values()) == {0}


def test_a_job_is_returned_before_it_expires_unread(client, new_topic):
    topic = new_topic(count=2)
    with client.work("workers", topic, prefetch=2, hold_max=3, auto_accept=False) as worker:
        next(worker)
        wait_until(lambda: unsettled(client, topic, "workers")[0])
    assert unsettled(client, topic, "workers") == {0: 1, 1: 0}


def test_a_larger_poll_raises_the_concurrency_up_to_the_prefetch(client, new_topic):
    topic = new_topic(count=20)
    with client.work("workers", topic, prefetch=8, auto_accept=True) as worker:
        next(worker)
        worker.poll(10, timeout=None)
        wait_until(lambda: list(locked(client, topic)) == list(range(1, 9)))


def test_only_a_frozen_process_loses_its_stream_after_lock(client, new_topic, caplog):
    with client.work("workers", new_topic(count=1), lock=2, auto_accept=False) as worker:
        job = next(worker)
        time.sleep(2.5)
        assert "heartbeat_timeout_ms" not in caplog.text
        with worker._session.lock:
            time.sleep(3)
        wait_until(lambda: "heartbeat_timeout_ms" in caplog.text)
        job.accept()
        worker.commit()
