"""The driver of the Python library. README.md says what each command does."""

import logging
import os
import signal
import sys
import threading
import time
from datetime import datetime
from pathlib import Path

from mq_client import Client, Error, Record

from obey import Remote
from schedules import manage_schedules

command, topic, *arguments = sys.argv[1:]
options = {}
if "TOKEN_FILE" in os.environ:
    options["token"] = Path(os.environ["TOKEN_FILE"]).read_text
if "CERT_DIR" in os.environ:
    certs = Path(os.environ["CERT_DIR"])
    options |= {"ca_file": certs / "ca.crt", "cert_file": certs / "tls.crt", "key_file": certs / "tls.key"}
client = Client(**options)


def seconds(variable):
    return int(os.environ[variable]) / 1000 if variable in os.environ else None


producer = client.producer(delivery_timeout=seconds("DELIVERY_TIMEOUT_MS") or 120)


def say(*words):
    os.write(1, " ".join(map(str, words)).encode() + b"\n")


def create():
    for _ in range(2):
        client.create_topic(topic, 3, {"retention.ms": "3600000"})
    client.create_queue(topic, topic, {"attempts.max": "7"})


def send():
    for line in sys.stdin:
        key, value = line.split()

        def report(future, value=value, began=time.monotonic()):  # noqa: B008 - the time of this line
            if error := future.exception():
                say("failed", value, error.reason, round((time.monotonic() - began) * 1000))
            else:
                say("stored", value, *future.result()[1:])

        where = {"partition": int(key[1:])} if key[0] == "@" else {"key": None if key == "-" else key}
        producer.send(topic, bytes(2_000_000) if value == "large" else value, **where).add_done_callback(report)
    try:
        producer.close()
    except Error:
        logging.getLogger().info("the callbacks have reported the failures")


def schedule():
    record = Record(headers=[{"key": "mq-priority", "value": b"1"}])
    producer.send(topic, "later", headers=record.headers, delay=60, ttl=120, priority=3).result()


def schedules():
    manage_schedules(client, topic)


def once(key, value):
    stored = client.produce(topic, value, idempotency_key=key)
    say(stored.offsets[0], str(stored.is_repeat).lower())


def atomic(other):
    say(*client.produce_atomic({topic: "a", other: "b"}, group=topic, offsets={(topic, 0): 1}).offsets)


def read(kind, number):
    offset = int(number) if kind == "offset" else client.offset_at(topic, datetime.fromtimestamp(int(number) / 1000).astimezone())
    while True:
        batch = client.fetch(topic, offset)
        for record in batch.records:
            say(record.offset, record.value.decode())
        offset = batch.next_offset


def tail():
    with client.consume(topic, topic, from_end=True) as consumer:
        client.produce(topic, "marker")
        for record in consumer:
            say(record.value.decode())


def handle(record, pause_ms, output):
    if "HANG" in os.environ:
        say("hanging")
        threading.Event().wait()
    value = record.value.decode(errors="replace")
    time.sleep(13 if value == "slow" else int(pause_ms) / 1000)
    if output:
        producer.send(output, record)
    return value


def consume(pause_ms, output=None):
    with client.consume(topic, topic, rebalance_timeout=seconds("PATIENCE_MS")) as consumer:
        signal.signal(signal.SIGTERM, lambda *_: consumer.stop())
        for record in consumer:
            say(handle(record, pause_ms, output))


def work(pause_ms, output=None):
    def run(job):
        value = handle(job.record, pause_ms, output)
        if (value, job.attempt) == ("fail", 1):
            raise ValueError("a planned failure")
        if (value, job.attempt) == ("later", 1):
            job.retry(delay=0.1)
        elif value == "reject":
            job.reject("no use")
        else:
            say(value, job.attempt)

    worker = client.work(topic, topic, hold_max=seconds("PATIENCE_MS"))
    signal.signal(signal.SIGTERM, lambda *_: worker.stop())
    worker.run(run, concurrency=4)


def obey():
    Remote(topic, options, say).obey("main")
    os._exit(0)


try:
    globals()[command](*arguments)
except Error as error:
    say("error", error.reason)
