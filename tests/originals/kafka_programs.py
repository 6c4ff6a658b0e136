"""Random programs of Kafka's administration, configs and offsets, for differential.py."""

import contextlib

from kafka.protocol.metadata import ApiVersionsRequest

from kafka_connection import Cluster
from kafka_differences import DIVERGING, intended
from kafka_session import Session

__all__ = ["DIVERGING", "JOBS", "Session", "SettlingSession", "intended", "program", "version"]

# A response of Kafka's protocol is final, so there is nothing to wait for.
SettlingSession = Session

JOBS = 4
STEPS_COUNT = 40
TOPICS = ["a", "b", "c"]
GROUPS = ["g", "h"]
HOUR_MS = 3_600_000
LONGEST = str(2**63 - 1)
# Values that Kafka takes, in several spellings. None of them lets a record expire while a program runs.
CONFIGS = {
    "cleanup.policy": ["delete", "compact", "compact,delete", "delete, compact", " compact "],
    "compression.gzip.level": ["-1", "9"],
    "compression.lz4.level": ["9", "17"],
    "compression.type": ["producer", "uncompressed", "gzip", "zstd"],
    "compression.zstd.level": ["3", "22"],
    "delete.retention.ms": ["0", "86400000"],
    "file.delete.delay.ms": ["1000"],
    "flush.messages": ["1", LONGEST],
    "flush.ms": ["0", "1000"],
    "follower.replication.throttled.replicas": ["", "*", "0:1,1:1"],
    "index.interval.bytes": ["4096", "0"],
    "leader.replication.throttled.replicas": ["", "0:1"],
    "local.retention.bytes": ["-2"],
    "local.retention.ms": ["-2"],
    "max.compaction.lag.ms": ["864000000", LONGEST],
    "max.message.bytes": ["2000", "1048588", "+5000", "5000000"],
    "message.timestamp.after.max.ms": [str(HOUR_MS), LONGEST],
    "message.timestamp.before.max.ms": [str(HOUR_MS), LONGEST],
    "message.timestamp.type": ["CreateTime", "LogAppendTime"],
    "min.cleanable.dirty.ratio": ["0.5", "0.01", "1", ".25", "1e-1"],
    "min.compaction.lag.ms": ["0", "60000"],
    "min.insync.replicas": ["1", " 1"],
    "preallocate": ["false", "TRUE"],
    "remote.storage.enable": ["false", "False"],
    "retention.bytes": ["-1", "1000000000"],
    "retention.ms": ["-1", "86400000", " 172800000 ", "0604800000", LONGEST],
    "segment.bytes": ["1048576", "1073741824"],
    "segment.index.bytes": ["10485760"],
    "segment.jitter.ms": ["0", "1000"],
    "segment.ms": ["86400000"],
    "unclean.leader.election.enable": ["false", "FALSE"],
}
# Kafka refuses each of these.
BAD_CONFIGS = [
    ["cleanup.policy", "keep"],
    ["compression.gzip.level", "10"],
    ["compression.type", "GZIP"],
    ["delete.retention.ms", "-1"],
    ["max.message.bytes", "2147483648"],
    ["message.timestamp.type", "Now"],
    ["min.cleanable.dirty.ratio", "1.5"],
    ["min.insync.replicas", "0"],
    ["no.such.config", "1"],
    ["preallocate", "yes"],
    ["retention.ms", "-2"],
    ["retention.ms", "1d"],
    ["retention.ms", ""],
    ["retention.ms", None],
    ["segment.bytes", "10"],
    ["segment.ms", "0"],
]


def version(address):
    """Kafka tells its version to no client, but the level of its metadata names the release."""
    with contextlib.closing(Cluster([address], 60)) as cluster:
        client = {"client_software_name": "differential", "client_software_version": "1"}
        features = cluster.call(cluster.any_broker, ApiVersionsRequest, 3, **client)["finalized_features"]
    levels = {feature["name"]: feature["max_version_level"] for feature in features}
    return f"Kafka with metadata.version {levels['metadata.version']}"


class Program:
    """Chooses steps, and remembers as much of the answers as it needs to choose sensible ones."""

    def __init__(self, random):
        self.random = random
        self.ends = {}
        self.members = set()
        # The times of appends differ from run to run, so these topics are not searched by time.
        self.with_append_times = set()

    def version(self, oldest, newest):
        return self.random.choice([newest, self.random.randint(oldest, newest)])

    def rarely(self):
        return self.random.random() < 0.1

    def topic(self):
        return self.random.choices(TOPICS, [6, 3, 1])[0]

    def partition(self):
        return self.random.choices([0, 1, 7], [12, 3, 1])[0]

    def place(self):
        topic, partition = self.topic(), self.partition()
        return topic, partition, self.random.randint(-1, self.ends.get((topic, partition), 0) + 1)

    def configs(self, topic):
        names = self.random.sample(sorted(CONFIGS), self.random.randint(0, 3))
        configs = {name: self.random.choice(CONFIGS[name]) for name in names}
        if self.random.random() < 0.3:
            configs["cleanup.policy"] = self.random.choice(CONFIGS["cleanup.policy"])
        if self.rarely():
            configs.update([self.random.choice(BAD_CONFIGS)])
        if configs.get("message.timestamp.type") == "LogAppendTime":
            self.with_append_times.add(topic)
        return list(configs.items())

    def create(self, topic=None):
        topic = topic or (self.random.choice(["no spaces", "x" * 250]) if self.rarely() else self.topic())
        partitions = self.random.choice([0, -2]) if self.rarely() else self.random.randint(1, 2)
        replicas = self.random.choice([0, -1, -2]) if self.rarely() else 1
        return ["create", self.version(4, 7), topic, partitions, replicas, self.configs(topic), self.rarely()]

    def alter(self):
        topic = self.topic()
        changes = [[self.random.choice(["set", "set", "delete"]), *config] for config in self.configs(topic)]
        if self.random.random() < 0.3:
            name, value = self.random.choice([["cleanup.policy", "compact"], ["cleanup.policy", "delete"], ["segment.ms", "1"]])
            changes.append([self.random.choice(["append", "subtract"]), name, value])
        return ["alter", self.version(0, 1), topic, changes, self.rarely()]

    def replace(self):
        topic = self.topic()
        return ["replace", self.version(0, 2), topic, self.configs(topic), self.rarely()]

    def timestamp(self):
        return self.random.choice([-2 * HOUR_MS, 2 * HOUR_MS]) if self.random.random() < 0.03 else self.random.randint(0, 30)

    def produce(self):
        records = [
            [self.timestamp(), not self.rarely(), 8000 if self.rarely() else 10] for _ in range(self.random.randint(1, 4))
        ]
        return ["produce", self.version(3, 12), self.topic(), self.partition(), self.random.choice([0, 0, 1]), records]

    def offset(self):
        topic, partition, _ = self.place()
        positions = ["earliest", "latest", "earliest_local"]
        if topic not in self.with_append_times:
            positions += ["max_timestamp", *(self.timestamp() for _ in range(3))]
        position = self.random.choice(positions)
        oldest = {"max_timestamp": 7, "earliest_local": 8}.get(position, 1)
        return ["offset", self.version(oldest, 10), topic, partition, position]

    def partitions(self):
        return sorted({self.partition() for _ in range(2)})

    def commit(self, name):
        offsets = [
            [index, self.random.randint(-1, 9), 5000 if self.rarely() else self.random.randint(0, 3)]
            for index in self.partitions()
        ]
        return ["commit", self.version(2, 9), name, name in self.members and not self.rarely(), self.topic(), offsets]

    def join_or_leave(self, name):
        self.members ^= {name}
        return ["join", 5, name, [self.topic()]] if name in self.members else ["leave", self.version(3, 5), name]

    def step(self):
        random, name = self.random, self.random.choice(GROUPS)
        weighted = [
            (3, self.create),
            (1, lambda: ["delete", self.version(1, 6), self.topic()]),
            (1, lambda: ["grow", self.version(0, 3), self.topic(), random.randint(0, 3), self.rarely()]),
            (1, lambda: ["describe", self.version(4, 13), self.topic()]),
            (3, self.alter),
            (1, self.replace),
            (3, lambda: ["overrides", self.version(1, 4), self.topic()]),
            (2, lambda: ["config", self.version(1, 4), self.topic(), random.choice([*sorted(CONFIGS), "no.such.config"])]),
            (7, self.produce),
            (2, lambda: ["fetch", self.version(5, 12), *self.place()]),
            (4, self.offset),
            (2, lambda: ["trim", self.version(0, 2), *self.place()]),
            (4, lambda: self.commit(name)),
            (3, lambda: ["committed", self.version(2, 9), name, random.choice([None, self.topic()]), self.partitions()]),
            (2, lambda: ["forget", 0, name, self.topic(), self.partitions()]),
            (2, lambda: self.join_or_leave(name)),
            (1, lambda: ["describe_group", self.version(0, 6), name]),
            (1, lambda: ["list_groups", self.version(0, 5), random.choice([[], ["Empty"], ["stable"]])]),
            (1, lambda: ["delete_group", self.version(0, 2), name]),
        ]
        weights, makers = zip(*weighted, strict=True)
        return random.choices(makers, weights)[0]()

    def note(self, step, answer):
        if step[0] == "produce" and isinstance(answer, list):
            self.ends[step[2], step[3]] = answer[0] + len(step[5])


def program(random):
    chooser = Program(random)
    for number in range(STEPS_COUNT):
        step = chooser.create(TOPICS[number]) if number < 2 else chooser.step()
        chooser.note(step, (yield step))
