"""The topics, groups and transactions that all seeds of acls.py share, and the users and ACLs that a seed generates."""

import dataclasses
import random
import uuid
from typing import NamedTuple

from acls_client import ITERATIONS, Client, Fields, errors, salted_password, values

TOPICS = ["shop.eu", "shop.us", "bank"]
# Groups with committed offsets and no members.
GROUPS = ["app.billing", "audit"]
TRANSACTIONS = ["tx.copy", "batch"]
# Groups in which a member of the administrator is assigned the first topic.
CONSUMER_GROUP, SHARE_GROUP = "app.consumers", "app.sharers"
CLUSTER = "kafka-cluster"
TIMEOUT_MS = 60_000

# Kafka's numbers.
KINDS = {"topic": 2, "group": 3, "cluster": 4, "transaction": 5}
OPERATIONS = {"All": 2, "Read": 3, "Write": 4, "Create": 5, "Delete": 6, "Alter": 7, "Describe": 8, "ClusterAction": 9}
OPERATIONS |= {"DescribeConfigs": 10, "AlterConfigs": 11, "IdempotentWrite": 12}
ANY, DENY, ALLOW, LITERAL, PREFIXED = 1, 2, 3, 3, 4
ALL_ACLS: Fields = dict.fromkeys(["resource_type_filter", "pattern_type_filter", "operation", "permission_type"], ANY)
ALL_ACLS |= dict.fromkeys(["resource_name_filter", "principal_filter", "host_filter"])

# For each type of resource, its patterns and the operations that kafka-acls accepts. Repetitions are weights.
CONFIGS = ["DescribeConfigs", "AlterConfigs"]
CHOICES = {
    "topic": ([*TOPICS, "*", "shop", "shop.*", "s*", "bank*"], ["Read", "Read", "Write", "Create", "Delete", "Alter", *CONFIGS]),
    "group": ([*GROUPS, "*", "app", "app.*", "a*"], ["Read", "Read", "Read", "Delete", *CONFIGS]),
    "transaction": ([*TRANSACTIONS, "*", "tx.*"], ["Write"]),
    "cluster": ([CLUSTER], ["Create", "Alter", "ClusterAction", "IdempotentWrite", *CONFIGS]),
}
OWN_HOST, OTHER_HOST = "127.0.0.1", "192.0.2.1"


class Acl(NamedTuple):
    is_allowed: bool
    user: str
    host: str
    operation: str
    kind: str
    # A name, `*`, or a prefix followed by `*`.
    pattern: str

    def creation(self) -> Fields:
        is_prefix = self.pattern != "*" and self.pattern.endswith("*")
        return {
            "resource_type": KINDS[self.kind],
            "resource_name": self.pattern[:-1] if is_prefix else self.pattern,
            "resource_pattern_type": PREFIXED if is_prefix else LITERAL,
            "principal": f"User:{self.user}",
            "host": self.host,
            "operation": OPERATIONS[self.operation],
            "permission_type": ALLOW if self.is_allowed else DENY,
        }


@dataclasses.dataclass
class Case:
    """The output of a seed: a user, the cluster's ACLs, and the resources that the user's requests name."""

    user: str
    acls: list[Acl]
    is_user_created_first: bool
    topic: str
    group: str
    transaction: str

    @classmethod
    def of(cls, seed: int) -> "Case":
        draw = random.Random(seed)
        user = f"user-{seed}"
        denials_share = draw.choice([0, 0.1, 0.3])
        acls = set()
        for kind in draw.choices(list(CHOICES), weights=[6, 4, 2, 2], k=draw.randrange(2, 28)):
            patterns, operations = CHOICES[kind]
            [principal] = draw.choices([user, "*", f"CN={user},O=shop"], weights=[8, 2, 1])
            [host] = draw.choices(["*", OWN_HOST, OTHER_HOST], weights=[10, 1, 1])
            operation = draw.choice([*operations, "Describe", "All"])
            is_allowed = draw.random() >= denials_share
            # A denial for everybody also binds mq's administrator, who needs these operations during the probes.
            if not is_allowed and principal == "*" and operation in ("Describe", "Read", "Create", "Delete", "All"):
                principal = user
            acls.add(Acl(is_allowed, principal, host, operation, kind, draw.choice(patterns)))
        return cls(user, sorted(acls), draw.random() < 0.5, draw.choice(TOPICS), draw.choice(GROUPS), draw.choice(TRANSACTIONS))

    def effects(self, operation: str, kind: str, name: str) -> set[bool]:
        """`is_allowed` of each ACL that names this operation or All, and applies to the user and the resource."""
        return {
            acl.is_allowed
            for acl in self.acls
            if acl.user in (self.user, "*") and acl.host != OTHER_HOST and acl.kind == kind and acl.operation in (operation, "All")
            if acl.pattern == name or (acl.pattern.endswith("*") and name.startswith(acl.pattern[:-1]))
        }


def new_topic(name: str) -> Fields:
    topic = {"name": name, "num_partitions": 1, "replication_factor": 1, "assignments": [], "configs": []}
    return {"topics": [topic], "timeout_ms": TIMEOUT_MS}


def offsets(*topics: str) -> list[Fields]:
    return [{"name": name, "partitions": [{"partition_index": 0, "committed_offset": 0}]} for name in topics]


def credential(user: str) -> Fields:
    keys = {"iterations": ITERATIONS, "salt": b"salt", "salted_password": salted_password(b"salt", ITERATIONS)}
    return {"upsertions": [{"name": user, "mechanism": 1} | keys], "deletions": []}


class Member:
    """A member of a consumer group or a share group. `api` is its heartbeat."""

    def __init__(self, client: Client, api: str, group: str, subscription: Fields) -> None:
        self.client, self.api = client, api
        self.fields: Fields = {"group": group, "member": "member", "timeout_ms": TIMEOUT_MS}
        self.epoch = 0
        self.topic_ids: set[bytes] = set()
        self.joined = self.beat(subscription | {"owned": []})

    def beat(self, changes: Fields) -> Fields:
        response = self.client.call(self.api, 1, **(self.fields | {"epoch": self.epoch} | changes))
        self.epoch = response["epoch"]
        self.topic_ids |= {topic["id"] for topic in response.get("assignment", [])}
        return response

    def wait_for_assignment(self) -> None:
        for _ in self.client.attempts():
            response = self.beat({})
            if errors(response):
                raise RuntimeError(f"{self.api} has failed: {response}")
            if self.topic_ids:
                return

    def leave(self) -> None:
        self.beat({"epoch": -1})


class Scene:
    """One broker, as its administrator prepares it."""

    def __init__(self, admin: Client) -> None:
        self.admin = admin
        self.topic_ids = {name: self.create_topic(name) for name in TOPICS}
        for group in GROUPS:
            admin.require("FindCoordinator", 2, key=group, key_type=0)
            admin.require("OffsetCommit", 8, group_id=group, topics=offsets(*TOPICS))
        for transaction in TRANSACTIONS:
            admin.require("FindCoordinator", 2, key=transaction, key_type=1)
            admin.require("InitProducerId", 4, transactional_id=transaction, transaction_timeout_ms=TIMEOUT_MS)
        self.members = [
            Member(admin, "ConsumerGroupHeartbeat", CONSUMER_GROUP, {"topics": TOPICS[:1]}),
            Member(admin, "ShareGroupHeartbeat", SHARE_GROUP, {"topics": TOPICS[:1]}),
        ]

    def create_topic(self, name: str) -> uuid.UUID:
        """Creates a topic unless it exists, and returns its id."""
        self.admin.call("CreateTopics", 4, **new_topic(name))
        for _ in self.admin.attempts():
            response = self.admin.call("Metadata", 12, topics=[{"name": name}], allow_auto_topic_creation=False)
            if not errors(response):
                break
        return uuid.UUID(str(response["topics"][0]["topic_id"]))

    def enter(self, case: Case) -> Client:
        """Replaces all ACLs with those of the case, and logs its new user in."""
        for member in self.members:
            member.wait_for_assignment()
        self.admin.require("DeleteAcls", 3, filters=[ALL_ACLS])
        self.wait_for_acls(0)

        steps = [("CreateAcls", 3, {"creations": [acl.creation() for acl in case.acls]})]
        steps.insert(0 if case.is_user_created_first else 1, ("AlterUserScramCredentials", 0, credential(case.user)))
        # Kafka's broker applies changes in order, after its controller has answered. A last ACL shows when it is done.
        steps.append(("CreateAcls", 3, {"creations": [Acl(True, "admin", "*", "Read", "topic", "last").creation()]}))
        for api, version, fields in steps:
            self.admin.require(api, version, **fields)
        self.wait_for_acls(len(case.acls) + 1)
        return Client(self.admin.address, case.user)

    def wait_for_acls(self, count: int) -> None:
        for _ in self.admin.attempts():
            if len(list(values(self.admin.require("DescribeAcls", 3, **ALL_ACLS), "principal"))) == count:
                return
