"""Leaves each kind of consumer in each way, with threads and with asyncio, and checks what the broker was told.

Each case is a process that reads the records 0 to 3. It leaves while it is busy with record 2, or when it is idle after
record 3. Arguments select the cases whose names contain them. The variable MQD names the broker's program.

The cases are forked, since importing grpcio costs more than running one. So their parent connects only after the last has ended.
"""

import asyncio
import faulthandler
import gc
import itertools
import os
import pickle
import signal
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

import grpc
from mq_client import AsyncClient, Client, _background, _durable_queue
from mq_client.testing import Broker

import observe
from leaving_programs import TOPIC, Asyncio, Threads

CONCURRENCY = 8
#: The exit code of each way. The ways "sigterm", "stop" and "close" are what a handler of SIGTERM does.
WAYS = {"break": 0, "exception": 3, "ctrl_c": 4, "sigterm": 5, "stop": 0, "close": 0, "cancel": 0, "exit": 0}
KINDS = [name for name in vars(Threads) if not name.startswith("_")]


class Crash(BaseException):
    """A worker would retry the job after an Exception, instead of leaving."""


class Case:
    def __init__(self, programs, kind, way, is_idle):
        self.programs = programs
        self.kind = kind
        self.way = way
        self.is_idle = is_idle
        self.name = f"{programs.__name__.lower()}-{kind}-{way}-{'idle' if is_idle else 'busy'}"
        self.is_queue = kind.startswith(("work", "queue"))
        self.has_arrived = threading.Event()

    def exists(self):
        if not hasattr(self.programs, self.kind) or (self.is_idle and self.kind == "producer"):
            return False
        return {
            "break": not self.is_idle and self.kind not in ("process", "work_handler"),
            "exception": not self.is_idle,
            "stop": self.kind in ("consume_batches", "consume_poll", "work_explicit", "work_handler"),
            "close": self.is_idle and self.kind != "queue",
            "cancel": self.programs is Asyncio,
        }.get(self.way, True)

    def keep(self, kept):
        self.kept = kept
        return kept

    def arrive(self, number):
        if number != (3 if self.is_idle else 2):
            return False
        if self.way == "exception":
            raise Crash
        self.has_arrived.set()
        return self.way == "break"

    def is_working(self):
        is_done = self.is_idle or self.way == "break" or (self.way == "stop" and self.kept.stopped)
        return self.has_arrived.is_set() and not is_done

    def work(self, number):
        breaks = self.arrive(number)
        while self.is_working():
            time.sleep(0.02)
        return breaks

    async def work_async(self, number):
        breaks = self.arrive(number)
        while self.is_working():
            await asyncio.sleep(0.02)
        return breaks

    def wait_for_moment(self):
        self.has_arrived.wait()
        if self.is_idle:
            with Client() as client:
                observe.wait_until(lambda: not self.unfinished(client))

    def send_signal(self):
        self.wait_for_moment()
        os.kill(os.getpid(), signal.SIGINT if self.way == "ctrl_c" else signal.SIGTERM)

    def run(self):
        signal.signal(signal.SIGINT, signal.default_int_handler)
        signal.signal(signal.SIGTERM, lambda *_: self.kept.stop() if self.way == "stop" else sys.exit(WAYS["sigterm"]))
        if self.way in ("ctrl_c", "sigterm", "stop", "close", "cancel"):
            threading.Thread(target=self.send_signal, daemon=True).start()

        main = self.run_threads if self.programs is Threads else lambda: asyncio.run(self.run_tasks())
        if self.way == "exit":
            threading.Thread(target=main, daemon=True).start()
            self.wait_for_moment()
            return
        try:
            main()
        except Crash:
            sys.exit(WAYS["exception"])
        except KeyboardInterrupt:
            sys.exit(WAYS["ctrl_c"])

        # These kinds must not rely on the end of the interpreter.
        if self.kind in ("consume_inline", "consume_poll", "process", "work_inline", "work_handler"):
            with Client() as client:
                observe.wait_until(lambda: not self.holdings(client))

    def run_threads(self):
        client = Client()
        if self.way == "close":
            signal.signal(signal.SIGTERM, lambda *_: client.close())
        getattr(Threads(client), self.kind)(self)

    async def run_tasks(self):
        client = AsyncClient()
        loop = asyncio.get_running_loop()
        program = getattr(Asyncio(client), self.kind)(self)
        if self.way == "close":
            loop.add_signal_handler(signal.SIGTERM, lambda: self.keep(loop.create_task(client.close())))
        if self.way != "cancel":
            await program
            return

        task = loop.create_task(program)
        loop.add_signal_handler(signal.SIGTERM, task.cancel)
        await asyncio.wait([task])
        assert task.cancelled()

    def unfinished(self, client):
        if self.is_queue:
            return list(observe.unsettled(client, TOPIC, self.name))
        if self.kind == "producer":
            return list(range(sum(it.value.decode() == self.name for it in observe.stored(client, "sent")), 4))
        return list(range(observe.committed(client, self.name), 4))

    def holdings(self, client):
        if self.is_queue:
            return observe.unsettled(client, TOPIC, self.name, "LOCKED")
        return self.kind != "producer" and observe.members(client, self.name)

    def check(self, client, code, output):
        assert code == WAYS[self.way], f"the exit code is {code}"
        # A signal handler's SystemExit may end any task, and asyncio then complains.
        assert "Traceback" not in output or "SystemExit" in output, "there is a traceback"
        expected = [] if self.is_idle else [3] if self.way == "stop" else [2, 3]
        assert self.unfinished(client) == expected, f"the records {self.unfinished(client)} are left"
        observe.wait_until(lambda: not self.holdings(client))
        if self.is_queue and expected:
            assert observe.unsettled(client, TOPIC, self.name)[3] == 0, "a job that was not begun has lost an attempt"


def fork_all(cases, outputs):
    """Returns the exit code of each case. A child ends as any program does, through the interpreter's shutdown."""
    # With these, a case that ends only because some time has run out hangs instead, and fails.
    _background.CLOSE_WAIT = 3600
    _durable_queue._LOCK = 3600
    gc.freeze()

    waiting = list(cases)
    running = {}
    codes = {}
    while waiting or running:
        if not waiting or len(running) == CONCURRENCY:
            pid, status = os.wait()
            codes[running.pop(pid)] = os.waitstatus_to_exitcode(status)
            continue
        case = waiting.pop()
        if pid := os.fork():
            running[pid] = case
            continue

        os.dup2(os.open(outputs / case.name, os.O_WRONLY | os.O_CREAT), sys.stderr.fileno())
        faulthandler.register(signal.SIGALRM, chain=True)
        signal.alarm(observe.PATIENCE)
        case.run()
        sys.exit()
    return codes


def run_cases(outputs, words):
    cases = [Case(*parts) for parts in itertools.product([Threads, Asyncio], KINDS, WAYS, [False, True])]
    cases = [case for case in cases if case.exists() and all(word in case.name for word in words)]
    codes = fork_all(cases, outputs)

    passed_count = 0
    with Client() as client:
        for case in cases:
            output = (outputs / case.name).read_text()
            try:
                case.check(client, codes[case], output)
                passed_count += 1
            except AssertionError as failure:
                print(f"FAILED {case.name}: {failure}\n{output}")
    print(f"{passed_count} of {len(cases)} cases pass with grpcio {grpc.__version__}")
    return 0 if 0 < passed_count == len(cases) else 1


def main():
    if sys.argv[1:2] == ["--outputs"]:
        return run_cases(Path(sys.argv[2]), sys.argv[3:])

    with Broker(configs={"groups.session_timeout": "1h"}) as broker, tempfile.TemporaryDirectory() as outputs:
        with Client(broker.address) as client:
            client.create_topic("sent", partitions=1)
            client.create_topic(TOPIC, partitions=1)
            client.produce(TOPIC, [pickle.dumps(number) for number in range(4)])
        command = [sys.executable, __file__, "--outputs", outputs, *sys.argv[1:]]
        return subprocess.call(command, env={**os.environ, "MQ_BROKERS": broker.address})


if __name__ == "__main__":
    sys.exit(main())
