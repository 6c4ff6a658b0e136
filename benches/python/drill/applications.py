"""Starts all client applications once. They know only the proxy's addresses, and are never restarted."""

import multiprocessing
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

from . import amqp_clients, grpc_clients, kafka_clients
from .notes import Note, Notebook, NoteReader
from .processes import Processes
from .sites import Endpoints
from .workload import EVENTS, JOBS, LEDGER, TASKS, WRITE_PAUSE_MS

Application = Callable[[Endpoints, Notebook], None]

PYTHON_APPLICATIONS: dict[str, Application] = {
    "librdkafka-producer": kafka_clients.produce,
    "librdkafka-transactions": kafka_clients.transact,
    "librdkafka-group": partial(kafka_clients.consume, "classic"),
    "librdkafka-group-848": partial(kafka_clients.consume, "consumer"),
    "librdkafka-admin": kafka_clients.replace_topics,
    "pika-publisher": amqp_clients.publish,
    "pika-consumer": amqp_clients.consume,
    "pika-admin": amqp_clients.replace_queues,
    "python-producer": grpc_clients.produce,
    "python-group": grpc_clients.consume,
    "python-worker": grpc_clients.work,
}

PRODUCERS = ["java-producer", "librdkafka-producer", "librdkafka-transactions", "pika-publisher", "python-producer"]
#: What each consumer reads.
CONSUMERS = {
    "java-group": [EVENTS],
    "java-group-848": [EVENTS],
    "java-assigned": [EVENTS],
    "librdkafka-group": [EVENTS, LEDGER],
    "librdkafka-group-848": [EVENTS, LEDGER],
    "pika-consumer": [JOBS],
    "python-group": [EVENTS],
    "python-worker": [TASKS],
}


def run_application(application: Application, proxy: Endpoints, notes: Path, log: Path) -> None:
    with log.open("w") as output:
        os.dup2(output.fileno(), 2)
    application(proxy, Notebook(notes))


class Applications:
    def __init__(self, processes: Processes, proxy: Endpoints, jars: Path) -> None:
        self._notes = processes.directory / "notes"
        self._notes.mkdir()
        self._reader = NoteReader(self._notes)
        amqp_clients.declare_jobs(proxy)

        java = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{jars}/*", str(Path(__file__).with_name("Clients.java"))]
        self._java = processes.start("java", [*java, ",".join(proxy.kafka), EVENTS, str(self._notes), str(WRITE_PAUSE_MS)], {})

        self._forks = []
        for name, application in PYTHON_APPLICATIONS.items():
            arguments = (application, proxy, self._notes / name, processes.log(name))
            fork = multiprocessing.get_context("fork").Process(target=run_application, name=name, args=arguments)
            fork.start()
            processes.stack.callback(fork.kill)
            self._forks.append(fork)

    def notes(self) -> list[Note]:
        return self._reader.all()

    def ended(self) -> list[str]:
        names = [fork.name for fork in self._forks if not fork.is_alive()]
        return names if self._java.poll() is None else [*names, "java"]

    def idle_since(self, at: float) -> list[str]:
        """The producers and consumers that have made no progress after this time."""
        active = {note.client for note in self.notes() if note.at > at and note.kind in ("acknowledged", "processed")}
        return [client for client in (*PRODUCERS, *CONSUMERS) if client not in active]
