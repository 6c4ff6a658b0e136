"""Runs sink.py and service.py under load through scale-out, SIGTERM, a rolling restart and SIGKILL.

Usage: deployment.py DIRECTORY MQCTL..., in the directory of the applications. deployment.rs runs the brokers.
"""

import http.client
import json
import os
import signal
import socket
import sqlite3
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

from mq_client import Client

DIRECTORY = Path(sys.argv[1])
MQCTL = sys.argv[2:]
DATABASE = DIRECTORY / "events.db"
WAIT_SECONDS = 50
# All services accept connections from one socket, as if they were behind a load balancer.
LISTENER = socket.create_server(("127.0.0.1", 0))


def wait_for(what, condition):
    deadline = time.monotonic() + WAIT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)


class Program:
    def __init__(self, name, *arguments):
        self.output = DIRECTORY / name
        # A test that fails kills this script, whose programs must not outlive it.
        command = ["setpriv", "--pdeathsig", "KILL", sys.executable, *arguments]
        with self.output.open("w") as output:
            self.process = subprocess.Popen(command, stdout=output, pass_fds=[LISTENER.fileno()])

    def printed(self, verb):
        return [line.split()[1] for line in self.output.read_text().split("\n")[:-1] if line.startswith(verb)]

    def has_printed_more(self, verb, count):
        assert self.process.poll() is None, f"{self.output.name} has ended"
        return len(self.printed(verb)) > count


class Host:
    """One sink and one service."""

    def __init__(self, number):
        self.sink = Program(f"sink-{number}", "sink.py", DATABASE)
        options = ["--fd", str(LISTENER.fileno()), "--log-level", "warning"]
        self.service = Program(f"service-{number}", "-m", "uvicorn", "service:app", *options)

    def running_tasks(self):
        return set(self.service.printed("started")) - set(self.service.printed("finished"))

    def wait_until_busy(self):
        batches = len(self.sink.printed("stored"))
        tasks = len(self.service.printed("started"))
        wait_for("a batch", lambda: self.sink.has_printed_more("stored", batches))
        wait_for("a task", lambda: self.service.has_printed_more("started", tasks) and self.running_tasks())

    def end(self, number):
        processes = [self.sink.process, self.service.process]
        for process in processes:
            process.send_signal(number)
        return [process.wait(WAIT_SECONDS) for process in processes]

    def kill(self):
        # The locked database holds the sink up, so that it dies with a batch that it has not stored.
        with closing(sqlite3.connect(DATABASE, timeout=WAIT_SECONDS)) as database:
            database.execute("BEGIN IMMEDIATE")
            time.sleep(1.5)
            wait_for("a task", self.running_tasks)
            self.end(signal.SIGKILL)

    def terminate(self):
        # After its shutdown, uvicorn raises the signal again.
        assert self.end(signal.SIGTERM) == [0, -signal.SIGTERM]
        assert not self.running_tasks()


class Deployment:
    def __init__(self):
        self.hosts = []
        self.events = []
        self.tasks = []

    def add_host(self):
        print(f"start host {len(self.hosts)}")
        self.hosts.append(Host(len(self.hosts)))
        self.hosts[-1].wait_until_busy()
        return self.hosts[-1]

    @contextmanager
    def load(self):
        done = threading.Event()
        with ThreadPoolExecutor() as pool:
            feeds = [pool.submit(feed, done) for feed in (self.feed_events, self.feed_tasks)]
            try:
                yield
            finally:
                done.set()
                for feed in feeds:
                    feed.result()

    def feed_events(self, done):
        client = Client(user=os.getenv("MQ_USER"), password=os.getenv("MQ_PASSWORD"))
        with client, client.producer() as producer:
            while not done.wait(0.1):
                for _ in range(100):
                    self.events.append(str(len(self.events)).encode())
                    producer.send("events", self.events[-1], key=self.events[-1])

    def feed_tasks(self, done):
        while not done.wait(0.05):
            # Some tasks outlast the restart of a broker.
            seconds = 4 if len(self.tasks) % 10 == 0 else 0.3
            self.tasks.append(f"task-{len(self.tasks)}")
            wait_for("a service", lambda seconds=seconds: submit(self.tasks[-1], seconds))

    def check(self):
        """Checks that nothing is lost. Returns the events and the tasks that ran more than once."""
        wait_for("the queue and the group to drain", is_drained)
        with closing(sqlite3.connect(DATABASE, timeout=WAIT_SECONDS)) as database:
            rows = database.execute("SELECT value, deliveries FROM events").fetchall()
        assert sorted(value for value, _ in rows) == sorted(self.events)
        assert {name for host in self.hosts for name in host.service.printed("finished")} == set(self.tasks)

        starts = Counter(name for host in self.hosts for name in host.service.printed("started"))
        events = [value for value, deliveries in rows if deliveries > 1]
        tasks = [name for name, count in starts.items() if count > 1]
        print(f"none lost; repeated: {len(events)} of {len(rows)} events, {len(tasks)} of {len(starts)} tasks")
        return events, tasks


def submit(name, seconds):
    headers = {"Content-Type": "application/json", "Idempotency-Key": name}
    with closing(http.client.HTTPConnection(*LISTENER.getsockname(), timeout=WAIT_SECONDS)) as connection:
        try:
            connection.request("POST", "/tasks", json.dumps({"name": name, "seconds": seconds}), headers)
            status = connection.getresponse().status
        except ConnectionError:
            return False
    assert status in (202, 503), status
    return status == 202


def partitions(command):
    output = subprocess.check_output([*MQCTL, *command.split(), "-o", "json"], timeout=WAIT_SECONDS)
    return json.loads(output)["partitions"]


def is_drained():
    lags = [partition["lag_records"] for partition in partitions("group describe sink")]
    fields = ("error", "ready_count", "locked_count", "parked_count")
    unsettled = [partition[field] for partition in partitions("queue describe tasks runners") for field in fields]
    return not any(lags + unsettled)


def run(deployment):
    with deployment.load():
        first, second, third = (deployment.add_host() for _ in range(3))

        print("SIGTERM")
        first.wait_until_busy()
        first.terminate()

        for broker in (1, 2, 3):
            second.wait_until_busy()
            third.wait_until_busy()
            input(f"restart broker {broker}\n")

        print("SIGTERM")
        second.wait_until_busy()
        second.terminate()
    repeated = deployment.check()
    assert repeated == ([], []), repeated

    current = third
    with deployment.load():
        for _ in range(3):
            successor = deployment.add_host()
            print("SIGKILL")
            current.kill()
            current = successor
    _, tasks = deployment.check()
    assert tasks, "no kill has interrupted a task"
    current.terminate()


run(Deployment())
print("passed")
