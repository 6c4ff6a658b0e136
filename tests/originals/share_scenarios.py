"""Scenarios for deliveries.py: a Kafka share group whose consumers fail, and whose configs change under a backlog.

Workers fetch all partitions without joining the group, which both brokers allow. Otherwise Kafka would leave partitions
assigned to a crashed worker until its session has timed out.
"""

import base64
import collections
import contextlib
import time
import uuid
from random import Random
from typing import Any

from kafka.protocol import admin
from kafka.protocol.producer import ProduceRequest
from kafka.record import MemoryRecords, MemoryRecordsBuilder

from application import (
    SILENCE_MAX_S,
    Application,
    StalledError,
    Step,
    publish_step,
    restart_steps,
    work_step,
)
from kafka_connection import PASSING_CODES, Cluster, codes
from kafka_session import OPERATIONS, TIMEOUT_MS
from share_requests import ACKNOWLEDGE, FETCH, HEARTBEAT, Connection

ACTIONS = ["crash", "crash", "close", "close", "release", "reject"]
VERDICTS = {"accept": 1, "release": 2, "reject": 3}
LIMIT, LOCK, RESET = "share.delivery.count.limit", "share.record.lock.duration.ms", "share.auto.offset.reset"
DEFAULT_DELIVERY_LIMIT = 5
FURTHER_ATTEMPTS_COUNT = 4
SHORT_LOCK_MS = 3000
CHANGES = [
    *[(LIMIT, value) for value in (2, 3, 5, 8, None)],
    *[(RESET, value) for value in ("latest", "earliest", None)],
    ("share.isolation.level", "read_committed"),
]
GROUP_RESOURCE = 32
LAST_EPOCH = -1
# A broker may not know a new topic or partition yet.
UNKNOWN_CODES = {3, 100}
# Kafka's controller answers a change of a config before its broker has applied it.
CONFIG_DELAY_S = 0.5


def scenario(random):
    configs, actions = {}, ACTIONS
    if random.random() < 0.8:
        configs[RESET] = "earliest"
    if random.random() < 0.5:
        configs[LIMIT] = random.choice([2, 3, 4, 7])
    if random.random() < 0.08:
        configs[LOCK], actions = SHORT_LOCK_MS, ["hang", "hang", "crash", "release"]

    def publish():
        return publish_step(random, actions, configs.get(LIMIT, DEFAULT_DELIVERY_LIMIT) + 1)

    def work(is_last=False):
        settings = {
            "records_max": random.choice([1, 4, 10, 500, 500]),
            "is_strict": random.random() < 0.5,
            "acks": random.choice(["each", "batch", "batch"]),
        }
        return work_step(random, settings, ["close", "close", "crash"], is_last)

    def configure():
        return ["configure", {"configs": dict([random.choice(CHANGES)])}]

    topic = {"partitions_count": random.choice([1, 1, 1, 2, 3]), "batch_size": random.choice([1, 5, 100])}
    start = [publish(), ["subscribe", {}]] if RESET in configs else [["subscribe", {}], publish()]
    makers = random.choices([publish, work, configure, lambda: ["grow", {}]], [4, 4, 4, 1], k=random.randint(0, 4))
    return [["configure", {"configs": configs}], ["create", topic], *start, *(make() for make in makers), work(is_last=True)]


def restart_scenario(random: Random) -> list[Step]:
    """Share groups have neither length limits nor TTLs."""
    configs: dict[str, Any] = {RESET: "earliest"}
    if random.random() < 0.6:
        configs[LIMIT] = random.choice([2, 3, 7, 10])
    held_count = random.choice([1, 2, 2, 5, 40])
    settings = {"records_max": random.choice([10, 500]), "is_strict": random.random() < 0.5, "acks": "batch"}
    concurrent = {"workers_count": random.choice([1, 2, 4]), "arrivals_count": random.choice([4, 20, 60]), "settings": settings}
    return [
        ["configure", {"configs": configs}],
        ["create", {"partitions_count": random.choice([1, 1, 2, 3]), "batch_size": random.choice([5, 100])}],
        ["publish", {"count": held_count, "faults": []}],
        ["subscribe", {}],
        *restart_steps(random, configs.get(LIMIT, DEFAULT_DELIVERY_LIMIT), held_count, random.choice([1, 3, 8]), settings),
        ["work_concurrently", concurrent],
    ]


def new_member_id():
    return base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=")


def checked(response, allowed=()):
    assert codes(response) <= {0, *allowed}, response
    return response


class ShareSession(Connection):
    """A worker's session with the leader of some partitions."""

    def __init__(self, address, identity, topic_id, partitions):
        super().__init__(address)
        self.identity, self.topic_id, self.partitions = identity, topic_id, partitions
        self.epoch = 0
        self.acks = collections.defaultdict(list)

    def request(self, kind, partitions, **fields):
        named = [{"index": index, "acks": self.acks.pop(index, [])} for index in partitions]
        topics = [{"id": self.topic_id, "partitions": named}] if named else []
        response = self.call(kind, **self.identity, epoch=self.epoch, is_renewal=False, topics=topics, **fields)
        self.epoch += 1
        return response

    def fetch(self, **limits):
        response = self.request(FETCH, self.partitions, bytes_min=1, bytes_max=1 << 20, forgotten=[], **limits)
        checked(response, PASSING_CODES | UNKNOWN_CODES)
        for partition in (it for topic in response["topics"] for it in topic["partitions"]):
            values = {record.offset: record.value for batch in MemoryRecords(partition["records"]) for record in batch}
            for acquired in partition["acquired"]:
                for offset in range(acquired["first"], acquired["last"] + 1):
                    yield int(values[offset]), (self, partition["index"], offset)


class Worker:
    def __init__(self, run, records_max, is_strict, acks):
        self.run, self.acks = run, acks
        self.limits = {"records_max": records_max, "batch_size": records_max, "is_strict": is_strict}
        identity = {"group": run.name, "member": new_member_id()}
        self.sessions = [ShareSession(address, identity, run.topic_id, led) for address, led in run.leaders.items()]
        self.fetched_at = None

    def receive(self, wait_s):
        """One batch from all leaders, as in the Java client, or from one of them in turns."""
        self.fetched_at = time.monotonic()
        wait_ms = int(wait_s * 1000 / len(self.sessions))
        if self.run.merges_batches:
            merged = []
            for session in self.sessions:
                batch = list(session.fetch(wait_ms=wait_ms, **self.limits))
                if merged:
                    self.run.behind_other_leaders.update(number for number, _ in batch)
                merged += batch
            return merged

        for _ in self.sessions:
            self.run.fetches_count += 1
            session = self.sessions[self.run.fetches_count % len(self.sessions)]
            if batch := list(session.fetch(wait_ms=wait_ms, **self.limits)):
                return batch
        return []

    def settle(self, receipt, verdict):
        session, partition, offset = receipt
        session.acks[partition].append({"first": offset, "last": offset, "types": [VERDICTS[verdict]]})
        if self.acks == "each":
            self.commit()

    def commit(self):
        responses = [session.request(ACKNOWLEDGE, list(session.acks)) for session in self.sessions if session.acks]
        if responses and time.monotonic() - self.fetched_at >= self.run.lock_s:
            raise StalledError
        checked(responses, PASSING_CODES)

    def end(self, how):
        """Acknowledgements that have not been committed are lost, as when an exception ends an implicit batch."""
        if how == "hang":
            self.run.hung_workers.append(self)
            return []
        for session in self.sessions:
            with contextlib.closing(session):
                # A session exists from its first fetch.
                if how == "close" and session.epoch > 0:
                    session.epoch = LAST_EPOCH
                    checked(session.request(ACKNOWLEDGE, []))
        return []


class Run(Application):
    def __init__(self, addresses):
        super().__init__()
        self.cluster = Cluster(addresses, SILENCE_MAX_S)
        self.hung_workers = []
        self.merges_batches = True
        self.behind_other_leaders = set()
        self.fetches_count = 0
        self.idle_session = None
        self.lock_s = 30
        self.attempts_max = DEFAULT_DELIVERY_LIMIT

    def close(self):
        for worker in [*self.workers.values(), *self.hung_workers]:
            worker.end("crash")
        if self.idle_session:
            self.idle_session.close()
        with contextlib.closing(self.cluster) as cluster:
            cluster.call(cluster.any_broker, admin.DeleteTopicsRequest, 5, topic_names=[self.name], timeout_ms=TIMEOUT_MS)

    def administer(self, kind, version, **fields):
        checked(self.cluster.call(self.cluster.any_broker, kind, version, validate_only=False, **fields))

    def configure(self, configs):
        changes = [
            {"name": name, "config_operation": OPERATIONS["set" if value else "delete"], "value": value and str(value)}
            for name, value in configs.items()
        ]
        resource = {"resource_type": GROUP_RESOURCE, "resource_name": self.name, "configs": changes}
        self.administer(admin.IncrementalAlterConfigsRequest, 1, resources=[resource])
        if LIMIT in configs:
            self.attempts_max = configs[LIMIT] or DEFAULT_DELIVERY_LIMIT
        if LOCK in configs:
            self.lock_s = configs[LOCK] / 1000
        if not self.expected:
            time.sleep(CONFIG_DELAY_S)

    def create(self, partitions_count, batch_size):
        self.partitions_count, self.batch_size = partitions_count, batch_size
        topic = {"name": self.name, "num_partitions": partitions_count, "replication_factor": -1}
        self.administer(admin.CreateTopicsRequest, 7, topics=[topic | {"assignments": [], "configs": []}], timeout_ms=TIMEOUT_MS)
        self.find_leaders()

    def grow(self):
        self.partitions_count += 1
        topic = {"name": self.name, "count": self.partitions_count, "assignments": None}
        self.administer(admin.CreatePartitionsRequest, 3, topics=[topic], timeout_ms=TIMEOUT_MS)
        self.find_leaders()
        self.subscribe()

    def find_leaders(self):
        for _ in self.cluster.attempts():
            metadata = self.cluster.metadata(self.name)
            [topic] = metadata["topics"]
            if len(topic["partitions"]) == self.partitions_count:
                break
        addresses = {it["node_id"]: f"{it['host']}:{it['port']}" for it in metadata["brokers"]}
        self.topic_id, self.leaders = topic["topic_id"].bytes, {}
        for index, leader in sorted((it["partition_index"], it["leader_id"]) for it in topic["partitions"]):
            self.leaders.setdefault(addresses[leader], []).append(index)

    def subscribe(self):
        """A member joins, is assigned all partitions, and leaves."""
        member, epoch = {"group": self.name, "member": new_member_id(), "rack": None}, 0
        with contextlib.closing(Connection(self.cluster.coordinator(self.name)())) as connection:
            for _ in self.cluster.attempts():
                response = checked(connection.call(HEARTBEAT, **member, epoch=epoch, topics=[self.name]), PASSING_CODES)
                epoch = max(epoch, response["epoch"])
                if sum(len(topic["partitions"]) for topic in response.get("assignment", [])) == self.partitions_count:
                    break
            checked(connection.call(HEARTBEAT, **member, epoch=LAST_EPOCH, topics=None), PASSING_CODES)
        if not self.idle_session:
            # When a group's last session ends, Kafka can forget an attempt, and then exceeds the delivery limit.
            identity = {"group": self.name, "member": new_member_id()}
            self.idle_session = ShareSession(self.cluster.any_broker(), identity, self.topic_id, [])
            assert not list(self.idle_session.fetch(wait_ms=0, records_max=1, batch_size=1, is_strict=True))
        if not self.handled:
            # Kafka looks up the latest offset at the first fetch.
            worker = self.start_worker(records_max=1, is_strict=True, acks="each")
            for _ in range(1 if self.expected else 4):
                assert not worker.receive(CONFIG_DELAY_S)
            worker.end("close")

    def has_backlog(self):
        return any(self.attempts[number] < self.attempts_max for number in set(range(len(self.handled))) - self.finished())

    def missing(self):
        return {number for number in super().missing() if not self.is_exhausted_poison(number)}

    def is_exhausted_poison(self, number):
        """Behind another leader's poison message, a message reaches the worker only in its further attempts. Kafka runs as a
        single broker and is spared that. This excuses only a message that would fail in every attempt anyway.
        """
        _, failures_count = self.faults.get(number, (None, 0))
        is_poison = failures_count > self.attempts_max and number not in self.expected["accepted"]
        is_exhausted = self.attempts[number] >= self.attempts_max + FURTHER_ATTEMPTS_COUNT
        return is_poison and is_exhausted and number in self.behind_other_leaders

    def send(self, numbers):
        for partition in range(self.partitions_count):
            own = numbers[partition :: self.partitions_count]
            address = next(address for address, led in self.leaders.items() if partition in led)
            for start in range(0, len(own), self.batch_size):
                self.produce(address, partition, own[start : start + self.batch_size])

    def produce(self, address, partition, numbers):
        batch = MemoryRecordsBuilder(magic=2, compression_type=0, batch_size=1 << 20)
        for number in numbers:
            batch.append(int(time.time() * 1000), None, b"%d" % number, [])
        batch.close()
        data = [{"name": self.name, "partition_data": [{"index": partition, "records": bytes(batch.buffer())}]}]
        checked(self.cluster.call(lambda: address, ProduceRequest, 9, acks=-1, timeout_ms=TIMEOUT_MS, topic_data=data))

    def work(self, lifetime, **fields):
        """A worker that keeps exiting would leave the last leader's records unread each time, which no fixed number of further
        attempts makes up for. Kafka runs as a single broker and is spared that, so such a worker does not merge batches.
        """
        self.merges_batches = lifetime is None
        super().work(lifetime=lifetime, **fields)

    def start_worker(self, **settings):
        return Worker(self, **settings)
