"""Writes and reads the topics of one cluster over Kafka's protocol. Every topic has two partitions."""

import time
from contextlib import closing

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

WAIT_MAX_S = 120
RECORD_BYTES_MAX = 4_000_000


def wait_until(what, condition):
    deadline = time.monotonic() + WAIT_MAX_S
    while not condition():
        assert time.monotonic() < deadline, f"waited {WAIT_MAX_S} s for {what}"
        time.sleep(0.5)


def partitions(topic, *offset):
    return [TopicPartition(topic, index, *offset) for index in range(2)]


class Cluster:
    def __init__(self, address):
        self.address = address
        self.config = {"bootstrap.servers": address, "log_level": 2}
        self.admin = AdminClient(self.config)
        self.producer = Producer(self.config | {"transactional.id": "input", "message.max.bytes": RECORD_BYTES_MAX})
        self.producer.init_transactions(WAIT_MAX_S)

    def topics(self):
        return set(self.admin.list_topics(timeout=WAIT_MAX_S).topics)

    def create(self, *topics, **configs):
        new = [NewTopic(topic, 2, config=configs | {"max.message.bytes": RECORD_BYTES_MAX}) for topic in topics]
        for future in self.admin.create_topics(new).values():
            future.result(WAIT_MAX_S)

    def trim(self, topic):
        for future in self.admin.delete_records(partitions(topic, -1)).values():
            future.result(WAIT_MAX_S)

    def write(self, topic, records):
        """Writes each (partition, key, value) twice: in a transaction that is aborted, and in one that is committed."""
        self.producer.list_topics(topic, WAIT_MAX_S)
        for end in (self.producer.abort_transaction, self.producer.commit_transaction):
            self.producer.begin_transaction()
            for partition, key, value in records:
                self.producer.produce(topic, value, key, partition)
            assert self.producer.flush(WAIT_MAX_S) == 0
            end(WAIT_MAX_S)

    def consumer(self, group):
        config = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        return closing(Consumer(self.config | config | {"enable.partition.eof": True, "fetch.wait.max.ms": 20}))

    def committed(self, topic, group):
        with self.consumer(group) as consumer:
            return [partition.offset for partition in consumer.committed(partitions(topic), WAIT_MAX_S)]

    def ends(self, topic):
        with self.consumer("unused") as consumer:
            return [consumer.get_watermark_offsets(partition, WAIT_MAX_S)[1] for partition in partitions(topic)]

    def read(self, topic, group=None):
        """The committed records, ordered by partition and offset. A group resumes at its offsets, and commits."""
        records, ended = [], set()
        with self.consumer(group or "unused") as consumer:
            if group:
                consumer.subscribe([topic])
            else:
                consumer.assign(partitions(topic))
            while len(ended) < 2:
                record = consumer.poll(WAIT_MAX_S)
                assert record is not None, f"{topic} was not read to its end"
                if record.error():
                    assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
                    ended.add(record.partition())
                else:
                    records.append((record.partition(), record.key().decode(), record.value()))
            if group and records:
                consumer.commit(asynchronous=False)
        return sorted(records, key=lambda record: record[0])
