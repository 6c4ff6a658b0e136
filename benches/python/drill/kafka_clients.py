"""The applications that use librdkafka."""

import random
from functools import partial
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from .notes import Notebook
from .sites import Endpoints
from .workload import (
    COMPACTED,
    EVENTS,
    KEYS_COUNT,
    LEDGER,
    PASSING_COUNT,
    PASSING_PAUSE_MS,
    PASSING_TOPIC,
    TIERED,
    TRANSACTION_RECORDS_COUNT,
    paced,
)


def settings(proxy: Endpoints) -> dict[str, Any]:
    # By default, the pause between two connection attempts grows to 10 s, which would outlast the switchover.
    return {"bootstrap.servers": ",".join(proxy.kafka), "reconnect.backoff.max.ms": 500}


def note_outcome(notes: Notebook, topic: str, value: str, error: object, _record: object) -> None:
    notes.add("failed" if error else "acknowledged", topic, error or value)


def produce(proxy: Endpoints, notes: Notebook) -> None:
    producer = Producer(settings(proxy) | {"enable.idempotence": True})
    for number in paced():
        value = notes.value(number)
        for topic in (EVENTS, COMPACTED, TIERED):
            producer.produce(topic, value, str(number % KEYS_COUNT), on_delivery=partial(note_outcome, notes, topic, value))
        producer.flush(1)  # outcomes are reported only during a call


def transact(proxy: Endpoints, notes: Notebook) -> None:
    """A promotion aborts the open transaction. The application handles that as it would any abortable error."""
    producer = Producer(settings(proxy) | {"transactional.id": notes.client})
    producer.init_transactions()
    for number in paced():
        try:
            producer.begin_transaction()
            for _ in range(TRANSACTION_RECORDS_COUNT):
                producer.produce(LEDGER, notes.value(number), random.randbytes(4))
            producer.commit_transaction()
            notes.add("acknowledged", LEDGER, notes.value(number))
        except KafkaException as error:
            notes.add("recovered", LEDGER, error)
            producer.abort_transaction()


def consume(protocol: str, proxy: Endpoints, notes: Notebook) -> None:
    group = {"group.id": notes.client, "group.protocol": protocol, "auto.offset.reset": "earliest"}
    consumer = Consumer(settings(proxy) | group)
    consumer.subscribe([EVENTS, LEDGER])
    while True:
        for record in consumer.consume(1_000, 0.2):
            if record.error():
                notes.add("recovered", EVENTS, record.error())
            else:
                notes.add("processed", record.topic(), record.value().decode())


def replace_topics(proxy: Endpoints, notes: Notebook) -> None:
    admin = AdminClient(settings(proxy))
    for number in paced(PASSING_PAUSE_MS):
        topic = f"{PASSING_TOPIC}{number}"
        try:
            admin.create_topics([NewTopic(topic, 1)])[topic].result()
            notes.add("created", topic)

            if number >= PASSING_COUNT:
                oldest = f"{PASSING_TOPIC}{number - PASSING_COUNT}"
                notes.add("deleting", oldest)
                admin.delete_topics([oldest])[oldest].result()
                notes.add("deleted", oldest)
        except KafkaException as error:
            notes.add("recovered", topic, error)
