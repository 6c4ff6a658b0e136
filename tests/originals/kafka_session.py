"""Carries out the steps of kafka_programs.py, and leaves in each answer what two clusters can have in common."""

import contextlib
import time
import uuid

from kafka import errors
from kafka.protocol import admin
from kafka.protocol.consumer import FetchRequest, group
from kafka.protocol.consumer.metadata import ConsumerProtocolSubscription
from kafka.protocol.producer import ProduceRequest
from kafka.record import MemoryRecords, MemoryRecordsBuilder

from kafka_connection import Cluster

TOPIC_RESOURCE = 2
SET_ON_TOPIC = 1
TIMEOUT_MS = 60_000
OPERATIONS = {"set": 0, "delete": 1, "append": 2, "subtract": 3}
POSITIONS = {"latest": -1, "earliest": -2, "max_timestamp": -3, "earliest_local": -4}
# Kafka's controller answers these before its broker has learned of the change.
CHANGES = {"create", "delete", "grow", "alter", "replace"}


def error(item):
    code = item["error_code"]
    return errors.for_code(code).message if code else "ok"


def result(item, *values):
    """The error of an item, or its values if it has none."""
    return error(item) if item["error_code"] or not values else list(values)


class Session:
    """A step is the name of a method and its arguments. The first argument is the version of the request."""

    def __init__(self, addresses, wait_s):
        self.cluster = Cluster(addresses, wait_s)
        self.prefix = f"differential-{uuid.uuid4().hex[:12]}-"
        # Steps and answers have timestamps as milliseconds after this.
        self.start_ms = int(time.time() * 1000)
        self.topics, self.groups, self.members = set(), set(), {}
        self.marks_count = 0

    def perform(self, step, expected):
        name, *arguments = step
        answer = getattr(self, name)(*arguments)
        if expected is None and name in CHANGES:
            self.wait_for_broker()
        return answer

    def wait_for_broker(self):
        """Kafka's broker shows a change before it acts on it. Once it shows the next but one, it has acted."""
        if not self.marks_count:
            self.create(7, "mark", 1, 1, [], False)
        for _ in range(2):
            self.marks_count += 1
            mark = str(10**9 + self.marks_count)
            self.alter(1, "mark", [["set", "retention.ms", mark]], False)
            for _ in self.cluster.attempts():
                if self.overrides(4, "mark") == [{"retention.ms": mark}]:
                    break

    def close(self):
        with contextlib.closing(self.cluster):
            for name in list(self.members):
                self.leave(3, name)
            for name in self.groups:
                self.delete_group(2, name)
            for name in self.topics:
                self.delete(5, name)

    def anywhere(self, kind, version, **fields):
        return self.cluster.call(self.cluster.any_broker, kind, version, **fields)

    def at_leader(self, topic, partition, kind, version, **fields):
        return self.cluster.call(self.cluster.leader(self.prefix + topic, partition), kind, version, **fields)

    def at_coordinator(self, name, kind, version, **fields):
        return self.cluster.call(self.cluster.coordinator(self.prefix + name), kind, version, **fields)

    def create(self, version, topic, partitions, replicas, configs, validate_only):
        new = {"name": self.prefix + topic, "num_partitions": partitions, "replication_factor": replicas}
        new |= {"assignments": [], "configs": [{"name": name, "value": value} for name, value in configs]}
        fields = {"topics": [new], "timeout_ms": TIMEOUT_MS, "validate_only": validate_only}
        [created] = self.anywhere(admin.CreateTopicsRequest, version, **fields)["topics"]
        if not created["error_code"]:
            self.topics.add(topic)
        if version < 5:
            return result(created)
        overrides = {it["name"]: it["value"] for it in created["configs"] or [] if it["config_source"] == SET_ON_TOPIC}
        return result(created, created["num_partitions"], overrides)

    def delete(self, version, topic):
        name = self.prefix + topic
        fields = {"topics": [{"name": name}]} if version >= 6 else {"topic_names": [name]}
        return result(self.anywhere(admin.DeleteTopicsRequest, version, timeout_ms=TIMEOUT_MS, **fields)["responses"][0])

    def grow(self, version, topic, count, validate_only):
        topics = [{"name": self.prefix + topic, "count": count, "assignments": None}]
        fields = {"topics": topics, "timeout_ms": TIMEOUT_MS, "validate_only": validate_only}
        return result(self.anywhere(admin.CreatePartitionsRequest, version, **fields)["results"][0])

    def describe(self, version, topic):
        [described] = self.cluster.metadata(self.prefix + topic, version)["topics"]
        return result(described, len(described["partitions"]), described["is_internal"])

    def describe_configs(self, version, topic, keys):
        resource = {"resource_type": TOPIC_RESOURCE, "resource_name": self.prefix + topic, "configuration_keys": keys}
        return self.anywhere(admin.DescribeConfigsRequest, version, resources=[resource])["results"][0]

    def overrides(self, version, topic):
        described = self.describe_configs(version, topic, None)
        configs = described["configs"]
        return result(described, {it["name"]: it["value"] for it in configs if it["config_source"] == SET_ON_TOPIC})

    def config(self, version, topic, key):
        described = self.describe_configs(version, topic, [key])
        configs = described["configs"]
        shown = [[it["value"], it["config_source"] == SET_ON_TOPIC, it["read_only"], it.get("config_type")] for it in configs]
        return result(described, shown)

    def change_configs(self, kind, version, topic, configs, validate_only):
        resource = {"resource_type": TOPIC_RESOURCE, "resource_name": self.prefix + topic, "configs": configs}
        return result(self.anywhere(kind, version, resources=[resource], validate_only=validate_only)["responses"][0])

    def alter(self, version, topic, changes, validate_only):
        configs = [{"name": name, "config_operation": OPERATIONS[how], "value": value} for how, name, value in changes]
        return self.change_configs(admin.IncrementalAlterConfigsRequest, version, topic, configs, validate_only)

    def replace(self, version, topic, configs, validate_only):
        configs = [{"name": name, "value": value} for name, value in configs]
        return self.change_configs(admin.AlterConfigsRequest, version, topic, configs, validate_only)

    def produce(self, version, topic, partition, codec, records):
        """A record is its timestamp, whether it has a key, and its size. Keys differ, so compaction removes nothing."""
        batch = MemoryRecordsBuilder(magic=2, compression_type=codec, batch_size=1 << 24)
        for timestamp, has_key, size_bytes in records:
            batch.append(self.start_ms + timestamp, uuid.uuid4().bytes if has_key else None, bytes(size_bytes), [])
        batch.close()
        data = [{"name": self.prefix + topic, "partition_data": [{"index": partition, "records": bytes(batch.buffer())}]}]
        response = self.at_leader(topic, partition, ProduceRequest, version, acks=-1, timeout_ms=TIMEOUT_MS, topic_data=data)
        [produced] = response["responses"][0]["partition_responses"]
        return result(produced, produced["base_offset"], produced["log_append_time_ms"] != -1)

    def fetch(self, version, topic, partition, offset):
        """Reads from an offset to the end. How many batches come in one response is the broker's choice."""
        records = []
        for _ in self.cluster.attempts():
            partitions = [{"partition": partition, "fetch_offset": offset, "partition_max_bytes": 1 << 22}]
            fields = {"replica_id": -1, "topics": [{"topic": self.prefix + topic, "partitions": partitions}]}
            [fetched] = self.at_leader(topic, partition, FetchRequest, version, **fields)["responses"][0]["partitions"]
            for batch in MemoryRecords(bytes(fetched["records"] or b"")):
                for record in filter(lambda record, first=offset: record.offset >= first, batch):
                    timestamp = "appended" if record.timestamp_type else record.timestamp - self.start_ms
                    records.append([record.offset, timestamp, len(record.value)])
                    offset = record.offset + 1
            if fetched["error_code"] or offset >= fetched["high_watermark"]:
                break
        return result(fetched, fetched["log_start_offset"], fetched["high_watermark"], records)

    def offset(self, version, topic, partition, position):
        timestamp = POSITIONS[position] if position in POSITIONS else self.start_ms + position
        found = self.cluster.list_offset(self.prefix + topic, partition, timestamp, version)
        return result(found, found["offset"], None if found["timestamp"] == -1 else found["timestamp"] - self.start_ms)

    def trim(self, version, topic, partition, offset):
        topics = [{"name": self.prefix + topic, "partitions": [{"partition_index": partition, "offset": offset}]}]
        response = self.at_leader(topic, partition, admin.DeleteRecordsRequest, version, topics=topics, timeout_ms=TIMEOUT_MS)
        [trimmed] = response["topics"][0]["partitions"]
        return result(trimmed, trimmed["low_watermark"])

    def by_partition(self, topics, answer_of):
        return {
            f"{topic['name'].removeprefix(self.prefix)}/{partition['partition_index']}": answer_of(partition)
            for topic in topics
            for partition in topic["partitions"]
        }

    def commit(self, version, name, as_member, topic, offsets):
        self.groups.add(name)
        member = self.members[name] if as_member else {"member_id": "", "generation_id": -1}
        partitions = [
            {"partition_index": index, "committed_offset": offset, "committed_metadata": "m" * metadata_bytes}
            for index, offset, metadata_bytes in offsets
        ]
        fields = {"member_id": member["member_id"], "generation_id_or_member_epoch": member["generation_id"]}
        fields |= {"group_id": self.prefix + name, "topics": [{"name": self.prefix + topic, "partitions": partitions}]}
        return self.by_partition(self.at_coordinator(name, group.OffsetCommitRequest, version, **fields)["topics"], result)

    def committed(self, version, name, topic, partitions):
        """Without a topic, asks for all offsets."""
        topics = topic and [{"name": self.prefix + topic, "partition_indexes": partitions}]
        asked = {"group_id": self.prefix + name, "topics": topics}
        response = self.at_coordinator(name, group.OffsetFetchRequest, version, **({"groups": [asked]} if version >= 8 else asked))
        fetched = response["groups"][0] if version >= 8 else response
        offsets = self.by_partition(fetched["topics"], lambda it: result(it, it["committed_offset"], len(it["metadata"] or "")))
        return result(fetched, offsets)

    def forget(self, version, name, topic, partitions):
        topics = [{"name": self.prefix + topic, "partitions": [{"partition_index": index} for index in partitions]}]
        response = self.at_coordinator(name, group.OffsetDeleteRequest, version, group_id=self.prefix + name, topics=topics)
        return result(response, self.by_partition(response["topics"], result))

    def join(self, _version, name, topics):
        self.groups.add(name)
        subscription = ConsumerProtocolSubscription(version=1, topics=[self.prefix + topic for topic in topics])
        response, self.members[name] = self.cluster.join(self.prefix + name, bytes(subscription.encode()))
        return result(response)

    def leave(self, version, name):
        members = [{"member_id": self.members.pop(name)["member_id"]}]
        response = self.at_coordinator(name, group.LeaveGroupRequest, version, group_id=self.prefix + name, members=members)
        return result(response, [result(member) for member in response["members"]])

    def describe_group(self, version, name):
        [it] = self.at_coordinator(name, admin.DescribeGroupsRequest, version, groups=[self.prefix + name])["groups"]
        return result(it, it["group_state"], it["protocol_type"], it["protocol_data"], len(it["members"]))

    def list_groups(self, version, states):
        listed = []
        for address in self.cluster.addresses:
            fields = {"states_filter": states} if version >= 4 else {}
            listed += self.cluster.call(lambda at=address: at, admin.ListGroupsRequest, version, **fields)["groups"]
        return sorted(
            [it["group_id"].removeprefix(self.prefix), it["protocol_type"], it.get("group_state"), it.get("group_type")]
            for it in listed
            if it["group_id"].startswith(self.prefix)
        )

    def delete_group(self, version, name):
        response = self.at_coordinator(name, admin.DeleteGroupsRequest, version, groups_names=[self.prefix + name])
        return result(response["results"][0])
