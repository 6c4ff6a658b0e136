"""Sends every request that mq serves as the user of one case, and notes what each one allows and shows.

No probe leaves a change that a later seed could see, so that one broker serves all seeds in any order. To that end, some
requests name a member or a producer that does not exist: any error but a failed authorization counts as allowed.
"""

import uuid
from typing import Any

from kafka.record import MemoryRecordsBuilder

from acls_client import Client, Fields, errors, values
from acls_scene import (
    ALL_ACLS,
    CONSUMER_GROUP,
    GROUPS,
    OPERATIONS,
    SHARE_GROUP,
    TIMEOUT_MS,
    TOPICS,
    TRANSACTIONS,
    Case,
    Member,
    Scene,
    credential,
    new_topic,
    offsets,
)

# The four codes of a failed authorization, and UNKNOWN_TOPIC_ID, which mq returns for the id of a hidden topic.
DENIALS = {29, 30, 31, 53, 100}
NAMES = [*TOPICS, *GROUPS, *TRANSACTIONS, CONSUMER_GROUP, SHARE_GROUP]
# Kafka does not report Create for a topic if a cluster ACL allows it, and mq does. The probes of CreateTopics cover it.
REPORTED_OPERATIONS = {name: number for name, number in OPERATIONS.items() if name != "Create"}
UNKNOWN_PRODUCER: Fields = {"producer_id": 1 << 40, "producer_epoch": 0}
# The prefixes of the topic and the groups that only one case uses.
OWN_TOPIC, OWN_GROUP = "shop.own-", "app.own-"

# For each probe, what the user has gained: nothing, or `allowed` with `succeeded` and the names and operations shown.
Results = dict[str, list[str]]


def batch(**options: Any) -> list[Fields]:
    builder = MemoryRecordsBuilder(magic=2, compression_type=0, batch_size=1 << 10, **options)
    builder.append(None, None, b"x", [])
    builder.close()
    return [{"index": 0, "records": bytes(builder.buffer())}]


class Probes:
    def __init__(self, scene: Scene, case: Case, user: Client) -> None:
        self.scene, self.case, self.user = scene, case, user
        self.suffix = uuid.uuid4().hex[:12]
        self.results: Results = {}

    def run(self) -> Results:
        self.metadata()
        self.records()
        self.topics()
        self.configs()
        self.transactions()
        self.classic_groups()
        self.consumer_groups()
        self.share_groups()
        self.replicas()
        self.access()
        return self.results

    def ask(self, probe: str, version: int, /, **fields: Any) -> Fields:
        """The first word of `probe` is the API."""
        response = self.user.call(probe.split()[0], version, **fields)
        self.note(probe, response)
        return response

    def note(self, probe: str, response: Fields) -> None:
        codes = errors(response)
        gained = self.results[probe] = [] if codes & DENIALS else ["allowed"]
        if not codes:
            text = repr(response)
            gained += ["succeeded", *(name for name in NAMES if repr(name) in text)]
            for shown in values(response, "authorized_operations"):
                # kafka-python turns these bits into a set in some responses only.
                bits = shown if isinstance(shown, int) else sum(1 << number for number in shown or ())
                gained += [name for name, number in REPORTED_OPERATIONS.items() if bits >> number & 1]

    def metadata(self) -> None:
        named = [{"name": self.case.topic}]
        self.ask("Metadata of all", 12, topics=None)
        self.ask("Metadata", 12, topics=named, include_topic_authorized_operations=True)
        self.ask("Metadata by id", 12, topics=[{"name": None, "topic_id": self.scene.topic_ids[self.case.topic]}])
        self.ask("DescribeTopicPartitions", 0, topics=named, cursor=None)
        self.ask("DescribeCluster", 1, include_cluster_authorized_operations=True)

    def records(self) -> None:
        topic = self.case.topic
        self.ask("Produce", 9, acks=1, timeout_ms=TIMEOUT_MS, topic_data=[{"name": topic, "partition_data": batch()}])
        first = {"partitions": [{"partition": 0}]}
        self.ask("Fetch", 12, topics=[{"topic": topic} | first])
        self.ask("Fetch by id", 13, topics=[{"topic_id": self.scene.topic_ids[topic]} | first])
        self.ask("OffsetForLeaderEpoch", 4, topics=[{"topic": topic} | first])
        self.ask("ListOffsets", 7, replica_id=-1, topics=[{"name": topic, "partitions": [{"timestamp": -1}]}])
        self.ask("DeleteRecords", 2, timeout_ms=TIMEOUT_MS, topics=[{"name": topic, "partitions": [{"offset": 0}]}])
        self.ask("DescribeProducers", 0, topics=[{"name": topic, "partition_indexes": [0]}])

    def topics(self) -> None:
        grown = [{"name": self.case.topic, "count": 2, "assignments": None}]
        self.ask("CreatePartitions", 3, topics=grown, timeout_ms=TIMEOUT_MS, validate_only=True)

        name = OWN_TOPIC + self.suffix
        self.ask("CreateTopics", 4, validate_only=True, **new_topic(name))
        self.ask("CreateTopics with configs", 7, validate_only=True, **new_topic(name))
        # Kafka creates the topic in the background, and reports it as unknown until then.
        for _ in self.user.attempts():
            if errors(self.ask("Metadata that creates", 12, topics=[{"name": name}], allow_auto_topic_creation=True)) <= DENIALS:
                break

        self.scene.create_topic(name)
        if errors(self.ask("DeleteTopics", 5, topic_names=[name], timeout_ms=TIMEOUT_MS)):
            self.scene.admin.require("DeleteTopics", 5, topic_names=[name], timeout_ms=TIMEOUT_MS)

    def configs(self) -> None:
        for kind, number, name, key in [
            ("topic", 2, self.case.topic, "retention.ms"),
            ("broker", 4, "1", "leader.replication.throttled.rate"),
            ("group", 32, self.case.group, "consumer.session.timeout.ms"),
        ]:
            resource: Fields = {"resource_type": number, "resource_name": name}
            self.ask(f"DescribeConfigs of a {kind}", 4, resources=[resource | {"configuration_keys": [key]}])
            changed = [resource | {"configs": [{"name": key, "value": "50000"}]}]
            self.ask(f"IncrementalAlterConfigs of a {kind}", 1, resources=changed, validate_only=True)
            if kind != "group":
                self.ask(f"AlterConfigs of a {kind}", 2, resources=changed, validate_only=True)
        self.ask("ListConfigResources", 1, resource_types=[2])

    def transactions(self) -> None:
        topic, group, name = self.case.topic, self.case.group, self.case.transaction
        self.ask("InitProducerId", 4, transactional_id=None)
        self.ask("FindCoordinator of a transaction", 4, coordinator_keys=[name], key_type=1)
        self.ask("InitProducerId of a transaction", 4, transactional_id=name, transaction_timeout_ms=TIMEOUT_MS)
        self.ask("DescribeTransactions", 0, transactional_ids=[name])
        self.ask("ListTransactions", 0)

        producer = {"transactional_id": name} | UNKNOWN_PRODUCER
        added = producer | {"topics": [{"name": topic, "partitions": [0]}]}
        self.ask("AddPartitionsToTxn", 3, **{f"v3_and_below_{key}": value for key, value in added.items()})
        data = [{"name": topic, "partition_data": batch(transactional=True, base_sequence=0, **UNKNOWN_PRODUCER)}]
        self.ask("Produce in a transaction", 9, transactional_id=name, acks=-1, timeout_ms=TIMEOUT_MS, topic_data=data)
        self.ask("AddOffsetsToTxn", 3, group_id=group, **producer)
        self.ask("TxnOffsetCommit", 3, group_id=group, topics=offsets(topic), **producer)
        self.ask("EndTxn", 3, **producer)
        self.ask("WriteTxnMarkers", 1, markers=[UNKNOWN_PRODUCER | {"topics": [{"name": topic, "partition_indexes": [9]}]}])

    def classic_groups(self) -> None:
        topic, group = self.case.topic, self.case.group
        self.ask("FindCoordinator of a group", 4, coordinator_keys=[group], key_type=0)
        self.ask("ListGroups", 5)
        self.ask("DescribeGroups", 5, groups=[group], include_authorized_operations=True)
        self.ask("DeleteGroups", 2, groups_names=[CONSUMER_GROUP])

        member = {"group_id": group, "member_id": "unknown"}
        self.ask("JoinGroup", 5, session_timeout_ms=1, protocol_type="consumer", protocols=[{"name": "range"}], **member)
        self.ask("SyncGroup", 3, **member)
        self.ask("Heartbeat", 3, **member)
        self.ask("LeaveGroup", 2, **member)

        self.ask("OffsetFetch of all", 7, group_id=group, topics=None)
        self.ask("OffsetFetch", 7, group_id=group, topics=[{"name": topic, "partition_indexes": [0]}])
        self.ask("OffsetCommit", 8, group_id=group, topics=offsets(topic))
        if not errors(self.ask("OffsetDelete", 0, group_id=group, topics=[{"name": topic, "partitions": [{}]}])):
            self.scene.admin.require("OffsetCommit", 8, group_id=group, topics=offsets(topic))

    def consumer_groups(self) -> None:
        api, group = "ConsumerGroupHeartbeat", OWN_GROUP + self.suffix
        self.ask("ConsumerGroupDescribe", 1, groups=[CONSUMER_GROUP], with_operations=False)

        member = Member(self.user, api, group, {"pattern": r"shop\...|ba.*"})
        self.note(f"{api} with a pattern", member.joined)
        if not errors(member.joined) and set(TOPICS) & set(self.results["Metadata of all"]):
            member.wait_for_assignment()
        self.results[f"{api} with a pattern"] += [name for name in TOPICS if self.scene.topic_ids[name].bytes in member.topic_ids]
        member.leave()

        member = Member(self.user, api, group, {"topics": [self.case.topic]})
        self.note(api, member.joined)
        member.leave()

        member = Member(self.scene.admin, api, group, {"topics": [self.case.topic]})
        self.ask("LeaveGroup of another user", 4, group_id=group, members=[{"member_id": "member"}])
        member.leave()
        self.scene.admin.require("DeleteGroups", 2, groups_names=[group])

    def share_groups(self) -> None:
        topic, group = self.case.topic, f"{OWN_GROUP}{self.suffix}-share"
        self.ask("ShareGroupDescribe", 1, groups=[SHARE_GROUP], with_operations=False)
        start = [{"name": topic, "partitions": [{"index": 0, "offset": 0}]}]
        self.scene.admin.require("AlterShareGroupOffsets", 0, group=group, topics=start)
        self.ask("AlterShareGroupOffsets", 0, group=group, topics=start)
        self.ask("DescribeShareGroupOffsets of all", 0, groups=[{"group": group, "topics": None}])
        self.ask("DescribeShareGroupOffsets", 0, groups=[{"group": group, "topics": [{"name": topic, "partitions": [0]}]}])

        member = Member(self.user, "ShareGroupHeartbeat", group, {"topics": [topic]})
        self.note("ShareGroupHeartbeat", member.joined)
        acks: list[Fields] = []
        topics = [{"id": self.scene.topic_ids[topic].bytes, "partitions": [{"index": 0, "acks": acks}]}]
        session = {"group": group, "member": self.suffix, "is_renewal": False, "topics": topics}
        limits = {"wait_ms": 0, "bytes_min": 0, "bytes_max": 1, "records_max": 1, "batch_size": 1, "is_strict": False}
        self.ask("ShareFetch", 2, epoch=0, forgotten=[], **session, **limits)
        acks.append({"first": 1 << 40, "last": 1 << 40, "types": [1]})
        self.ask("ShareAcknowledge", 2, epoch=-1, **session)
        member.leave()

        self.ask("DeleteShareGroupOffsets", 0, group=group, topics=[{"name": topic}])
        self.scene.admin.call("DeleteGroups", 2, groups_names=[group])

    def replicas(self) -> None:
        topic = self.case.topic
        self.ask("DescribeQuorum", 1, topics=[{"topic_name": "__cluster_metadata", "partitions": [{}]}])
        self.ask("DescribeLogDirs", 4, topics=None)
        self.ask("AlterReplicaLogDirs", 2, dirs=[{"path": "/missing", "topics": [{"name": topic, "partitions": [0]}]}])
        self.ask("ElectLeaders", 2, topic_partitions=[{"topic": topic, "partitions": [0]}])
        self.ask("ListPartitionReassignments", 0, topics=None)
        self.ask("AlterPartitionReassignments", 0, topics=[{"name": topic, "partitions": [{"replicas": None}]}])

    def access(self) -> None:
        self.ask("DescribeAcls", 3, **ALL_ACLS)
        self.ask("CreateAcls", 3, creations=[self.case.acls[0].creation()])
        self.ask("DeleteAcls", 3, filters=[ALL_ACLS | {"principal_filter": "User:nobody"}])
        self.ask("DescribeUserScramCredentials", 0, users=[{"name": self.case.user}])
        self.ask("AlterUserScramCredentials", 0, **credential("other"))
        self.ask("DescribeClientQuotas", 1, components=[])
        quota = {"entity": [{"entity_type": "user", "entity_name": "nobody"}], "ops": [{"key": "producer_byte_rate", "value": 1e6}]}
        self.ask("AlterClientQuotas", 1, entries=[quota], validate_only=True)
