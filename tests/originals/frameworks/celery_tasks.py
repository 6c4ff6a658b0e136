"""Celery with its defaults, against the AMQP broker at HOST:PORT: celery_tasks.py HOST:PORT

Starts a worker with two processes, which imports this file for its tasks. Prints a line for each check, and exits with 1
if one fails.
"""

import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import time
import traceback
import uuid

from celery import Celery, chain, group

WAIT_S = 60
RUN_MAX_S = 300
# Celery's prefetch is four tasks for each process, so eight tasks that are not due use all of it.
PROCESSES_COUNT = 2
COUNTDOWNS_COUNT = 8
COUNTDOWN_S = 600

if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    os.environ["TASKS_BROKER"] = f"amqp://guest:guest@{sys.argv[1]}//"
    os.environ["TASKS_QUEUE"] = f"celery-{uuid.uuid4().hex[:12]}"

QUEUE = os.environ["TASKS_QUEUE"]
WORKER = f"{QUEUE}@localhost"
app = Celery("celery_tasks", broker=os.environ["TASKS_BROKER"], backend="rpc://")
app.conf.task_default_queue = QUEUE


@app.task(name="add")
def add(left, right):
    return left + right


@app.task(name="fail")
def fail():
    raise ValueError("on purpose")


@app.task(name="succeed_at_third_retry", bind=True)
def succeed_at_third_retry(task):
    if task.request.retries < 3:
        raise task.retry(countdown=0.1)
    return task.request.retries


def expect(actual, expected):
    assert actual == expected, f"expected {expected!r}, got {actual!r}"


def a_result_comes_back():
    expect(add.delay(2, 3).get(WAIT_S), 5)


def a_failure_comes_back():
    expect(repr(fail.delay().get(WAIT_S, propagate=False)), "ValueError('on purpose')")


def a_task_is_retried():
    expect(succeed_at_third_retry.delay().get(WAIT_S), 3)


def a_group_and_a_chain_run():
    expect(group(add.s(number, 1) for number in range(50))().get(WAIT_S), list(range(1, 51)))
    expect(chain(add.s(1, 1), add.s(10), add.s(100))().get(WAIT_S), 112)


def the_worker_answers_a_broadcast():
    expect(app.control.ping([WORKER], timeout=WAIT_S), [{WORKER: {"ok": "pong"}}])


def a_plain_task_runs_within_a_second_behind_eight_countdowns():
    for number in range(COUNTDOWNS_COUNT):
        add.apply_async((number, 0), countdown=COUNTDOWN_S)
    # A busy machine can delay one task. A broker that holds tasks up delays the first one until a countdown ends.
    times_s = []
    for number in range(3):
        start = time.monotonic()
        expect(add.delay(number, 1).get(WAIT_S), number + 1)
        times_s.append(round(time.monotonic() - start, 3))
    assert times_s[0] < 5 and min(times_s) < 1, f"the tasks took {times_s} s"
    return f"{times_s} s"


CHECKS = [
    a_result_comes_back,
    a_failure_comes_back,
    a_task_is_retried,
    a_group_and_a_chain_run,
    the_worker_answers_a_broadcast,
    a_plain_task_runs_within_a_second_behind_eight_countdowns,
]


def passes(check):
    name = check.__name__.replace("_", " ")
    try:
        remark = check()
    except Exception:  # noqa: BLE001 - any failure is reported, and the other checks still run.
        print(f"FAILED {name}\n{traceback.format_exc()}", flush=True)
        return False
    print(f"ok     {name}" + (f": {remark}" if remark else ""), flush=True)
    return True


def wait_for_worker():
    # After each second without a result, Celery's rpc backend cancels its consumer and declares its auto-delete queue anew.
    # A result that is published in between has no queue, so no task may have to wait for the worker's start.
    deadline = time.monotonic() + WAIT_S
    while not app.control.ping([WORKER], timeout=1) and time.monotonic() < deadline:
        pass


def main():
    signal.signal(signal.SIGALRM, lambda *_: sys.exit(f"FAILED: not done after {RUN_MAX_S} s"))
    signal.alarm(RUN_MAX_S)
    command = [
        sys.executable,
        "-B",
        "-m",
        "celery",
        "-A",
        "celery_tasks",
        "worker",
        "-n",
        WORKER,
        "-c",
        str(PROCESSES_COUNT),
    ]
    with tempfile.TemporaryFile("w+") as log:
        worker = subprocess.Popen(command, cwd=pathlib.Path(__file__).parent, stdout=log, stderr=log, start_new_session=True)
        try:
            wait_for_worker()
            results = [passes(check) for check in CHECKS]
        finally:
            os.killpg(worker.pid, signal.SIGKILL)
            worker.wait()
        if not all(results):
            log.seek(0)
            print(f"The worker has said:\n{log.read()}")
    with app.connection_for_write() as connection:
        connection.default_channel.queue_delete(QUEUE)
        connection.default_channel.exchange_delete(QUEUE)
    return all(results)


if __name__ == "__main__":
    sys.exit(0 if main() else 1)
