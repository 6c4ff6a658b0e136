"""Runs the code of docs/use/recipes.md, and checks what each recipe promises. A test supplies the names that its recipe leaves open."""

import os
import re
import sqlite3
import subprocess
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime
from pathlib import Path
from unittest import mock
from zoneinfo import ZoneInfo

import mq_client
import pytest
from mq_client import JobFailed
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

from observe import PATIENCE, stored, wait_until

PAGE = Path(__file__).parents[4] / "docs/use/recipes.md"
SECTIONS = PAGE.read_text().split("\n## ")[1:]
#: The code blocks of each recipe, by the name of its test.
BLOCKS = {
    "test_" + "_".join(re.findall(r"\w+", section.splitlines()[0].lower())): re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
    for section in SECTIONS
}


@pytest.fixture
def blocks(request):
    return BLOCKS[request.function.__name__]


@pytest.fixture
def in_background(client):
    """Starts a function that lasts until the client is closed. What it raises fails the test."""
    futures = []
    with ThreadPoolExecutor() as pool:
        yield lambda function, *arguments, **names: futures.append(pool.submit(function, *arguments, **names))
        client.close()
    for future in futures:
        future.result()


def run(code, **names):
    """Returns the names that the code has defined."""
    exec(compile(code, PAGE, "exec"), names)  # noqa: S102
    return names


def values(client, topic):
    return [record.value for record in stored(client, topic)]


def test_every_recipe_has_a_test():
    assert BLOCKS
    assert [name for name in BLOCKS if name not in globals()] == []


def test_retries(client, blocks, in_background):
    [worker] = blocks
    times = []

    def send(value):
        if value == b"invalid":
            raise ValueError("no such address")
        times.append(time.monotonic())
        if len(times) < 3:
            raise ConnectionError("the server is down")

    client.create_topic("mails")
    flaky = client.enqueue("mails", "valid", id="flaky")
    invalid = client.enqueue("mails", "invalid", id="invalid")
    spy = mock.Mock(wraps=send)
    in_background(run, worker, client=client, send=spy)

    assert flaky.wait().state == "succeeded"
    assert len(times) == 3
    assert times[2] - times[0] >= 0.2

    status = invalid.wait()
    assert (status.state, status.error) == ("dead", "no such address")
    assert spy.call_args_list.count(mock.call(b"invalid")) == 1


def test_rate_limit(client, blocks, in_background):
    [setup] = blocks
    client.create_topic("calls")
    run(setup, client=client)

    times = []
    for _ in range(2):
        in_background(client.work("callers", "calls").run, lambda _: times.append(time.monotonic()))

    began = time.monotonic()
    client.produce("calls", ["call"] * 11)
    wait_until(lambda: len(times) == 11)
    assert max(times) - began >= 1


def test_schedule(client, blocks):
    [startup] = blocks
    client.create_topic("reports")
    for _ in range(2):
        run(startup, client=client)

    [schedule] = client.list_schedules("reports")
    tick = schedule.next_time.astimezone(ZoneInfo("Europe/Berlin"))
    # The night in which summer time begins has no 02:00.
    is_gap = tick.month == 3 and tick.day >= 25 and tick.isoweekday() == 7
    assert (tick.hour, tick.minute) == (3 if is_gap else 2, 0)

    client.run_schedule(schedule.name)
    assert values(client, "reports")[-1] == b"sales"
    client.delete_schedule(schedule.name)


def test_unique_job(client, blocks, in_background):
    [producer] = blocks
    client.create_topic("imports")
    first = run(producer, client=client)["job"]
    second = run(producer, client=client)["job"]
    assert (first.existed, second.existed) == (False, True)
    assert values(client, "imports") == [b"shop-7"]

    in_background(client.work("importers", "imports").run, lambda _: None)
    assert second.wait().state == "succeeded"
    assert not run(producer, client=client)["job"].existed


def test_moving_a_reminder(client, blocks):
    [code] = blocks
    enqueue, replace, reschedule, cancel = code.splitlines()
    client.create_topic("reminders")
    client.create_queue("senders", "reminders")
    job = client.job("reminders", "invoice:42")

    for line, delay, value in [(enqueue, 3600, b"pay 20"), (replace, 7200, b"pay 30"), (reschedule, 60, b"pay 30")]:
        began = datetime.now(UTC)
        run(line, client=client)
        status = job.status()
        assert status.state == "delayed"
        assert delay - 1 < (status.due_at - began).total_seconds() < delay + PATIENCE
        assert values(client, "reminders")[status.offset] == value

    # The first reminder is no longer pending on its own.
    assert client.job("reminders", offset=0).status().has_ended

    run(cancel, client=client)
    assert job.status().state == "cancelled"


def test_result_request_reply(client, blocks, in_background):
    worker, caller = blocks
    client.create_topic("images")
    client.create_queue("resizers", "images", {"attempts.max": "1"})
    in_background(run, worker, client=client, resize={b"photo": b"small photo"}.__getitem__)

    assert run(caller, client=client, image=b"photo")["thumbnail"] == b"small photo"
    with pytest.raises(JobFailed, match="KeyError"):
        run(caller, client=client, image=b"damaged")


def test_long_job(client, blocks, in_background):
    [worker] = blocks
    hold = 2
    client.create_topic("exports")
    client.create_queue("exporters", "exports", {"lock.ms": str(hold * 1000)})
    has_ended = threading.Event()

    def endless_parts(_):
        try:
            while not has_ended.is_set():
                yield "a part"
        finally:
            has_ended.set()

    job = client.enqueue("exports", "all", id="all")
    in_background(run, worker, client=client, parts_of=endless_parts, write=lambda _: time.sleep(0.05))
    try:
        wait_until(lambda: job.status().progress == "writing a part")
        assert not has_ended.wait(hold * 1.25)
        status = job.status()
        assert (status.state, status.attempt) == ("running", 1)

        assert job.cancel()
        assert has_ended.wait(PATIENCE / 2)
        assert job.status().state == "cancelled"
    finally:
        has_ended.set()


def test_transactional_outbox(client, blocks, in_background):
    transaction, relay = blocks
    client.create_topic("orders")

    with closing(sqlite3.connect(":memory:")) as db:
        db.executescript("CREATE TABLE orders (item); CREATE TABLE outbox (id, value CHECK (value != 'refused'))")
        run(transaction, db=db, uuid=uuid, order="tea")
        with pytest.raises(sqlite3.IntegrityError):
            run(transaction, db=db, uuid=uuid, order="refused")
        assert db.execute("SELECT * FROM orders").fetchall() == [("tea",)]

        # The relay fails after it has enqueued the job, and the job ends before the relay runs again.
        db.execute("CREATE TRIGGER crash BEFORE DELETE ON outbox BEGIN SELECT RAISE(ABORT, 'crash'); END")
        with pytest.raises(sqlite3.IntegrityError, match="crash"):
            run(relay, client=client, db=db)
        [(job_id,)] = db.execute("SELECT id FROM outbox")
        in_background(client.work("packers", "orders").run, lambda _: None)
        assert client.job("orders", job_id).wait().state == "succeeded"

        db.execute("DROP TRIGGER crash")
        run(relay, client=client, db=db)
        assert db.execute("SELECT * FROM outbox").fetchall() == []
    assert values(client, "orders") == [b"tea"]


def test_tracing(broker, blocks, new_topic, in_background, monkeypatch):
    [setup] = blocks
    topic = new_topic()
    monkeypatch.setenv("MQ_BROKERS", broker.address)
    if not isinstance(trace.get_tracer_provider(), TracerProvider):
        trace.set_tracer_provider(TracerProvider())

    def trace_id(_=None):
        return str(trace.get_current_span().get_span_context().trace_id)

    with run(setup, mq_client=mq_client)["client"] as traced:
        in_background(traced.work(topic, topic).run, trace_id)
        with trace.get_tracer(__name__).start_as_current_span("checkout"):
            assert traced.call(topic, "tea").decode() == trace_id() != "0"


def test_redriving_dead_letters(broker, client, blocks, in_background):
    [commands] = blocks
    attempts = []

    def bill(job):
        attempts.append(job.attempt)
        if len(attempts) <= 2:
            raise ConnectionError("the bank is closed")

    client.create_topic("invoices")
    client.create_queue("billers", "invoices", {"attempts.max": "2", "backoff.ms": "0"})
    in_background(client.work("billers", "invoices").run, bill)
    job = client.enqueue("invoices", "invoice 42", id="42")
    assert job.wait().state == "dead"

    path = os.pathsep.join([str(Path(os.environ["MQD"]).parent), os.environ["PATH"]])
    environment = {"PATH": path, "MQ_BROKERS": broker.address}
    printed = subprocess.run(["sh", "-ec", commands], env=environment, stdout=subprocess.PIPE, text=True, check=True).stdout
    assert "invoice 42" in printed

    assert job.wait().state == "succeeded"
    assert attempts == [1, 2, 1]
