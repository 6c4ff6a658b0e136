"""Runs the records of the topic hello as jobs, eight at a time."""

import signal

from mq_client import Client, Job


def show(job: Job) -> None:
    print(f"{job.record.offset} {job.record.value.decode()}\n", end="", flush=True)


with Client() as client:
    worker = client.work("workers", "hello")
    # Jobs that still run 20 s after SIGTERM go to other workers, without using an attempt.
    signal.signal(signal.SIGTERM, lambda *_: worker.stop(timeout=20))
    worker.run(show, concurrency=8)
