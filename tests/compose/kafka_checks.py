"""Observes a Kafka service with librdkafka. These are the keys of `x-expect`:

- `kafka`: the address of every broker, for the `host` and for the Compose `network`.
- `logins`: the password of each user, and `mechanisms`: the SASL mechanisms. Without logins, clients are anonymous.
- `strangers`: further logins that must be refused.
- `auto_create`: whether a topic is created on first use.
- `defaults`: the `partitions`, `replicas` and topic configs of such a topic, where they differ from `KAFKA_DEFAULTS`.
- `topics`: the topics that exist from the start, each with its differences from `defaults`.
"""

import time
import uuid

from confluent_kafka import Consumer, KafkaError, Producer
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

WAIT_MAX_S = 60
KAFKA_DEFAULTS = {
    "partitions": 1,
    "replicas": 1,
    "retention.ms": 604800000,
    "retention.bytes": -1,
    "cleanup.policy": "delete",
    "max.message.bytes": 1048588,
}
# An upper bound on what a batch adds to the value of its only record.
BATCH_OVERHEAD_BYTES = 100
RECORDS_PER_BROKER = 4


def settings_for(address, user=None, password=None, mechanism="PLAIN"):
    # Ports are published for IPv4 only, and a failed attempt on ::1 would look like a refusal.
    settings = {"bootstrap.servers": address, "broker.address.family": "v4", "message.max.bytes": 100_000_000, "log_level": 0}
    if user is None:
        return settings
    return settings | {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password}


def produce(settings, topic, records):
    """Returns the error code of each record, or None if it is acknowledged. Stops at the first error of the connection."""
    outcomes = []

    def note(error, _record=None):
        outcomes.append(error.code() if error else None)

    producer = Producer(settings | {"acks": "all", "error_cb": note})
    for key, value in records:
        producer.produce(topic, value, key, on_delivery=note)
    deadline = time.monotonic() + WAIT_MAX_S
    while len(outcomes) < len(records) and not any(outcomes):
        assert time.monotonic() < deadline, f"{topic}: no answer from {settings['bootstrap.servers']}"
        producer.poll(0.1)
    return outcomes[: len(records)]


def read_keys(settings, topics):
    """Returns the sorted keys of each topic, as a new consumer group reads them."""
    consumer = Consumer(settings | {"group.id": str(uuid.uuid4()), "auto.offset.reset": "earliest", "enable.partition.eof": True})
    metadata = consumer.list_topics(timeout=WAIT_MAX_S).topics
    unread = {(topic, partition) for topic in topics for partition in metadata[topic].partitions}
    keys = {topic: [] for topic in topics}

    consumer.subscribe(topics)
    while unread:
        record = consumer.poll(WAIT_MAX_S)
        assert record is not None, f"the end of {unread} was not reached"
        if record.error() is None:
            keys[record.topic()].append(record.key().decode())
        elif record.error().code() == KafkaError._PARTITION_EOF:
            unread.discard((record.topic(), record.partition()))
        else:
            # librdkafka reports a superseded JoinGroup request to the application, and joins again by itself.
            assert record.error().code() == KafkaError.REBALANCE_IN_PROGRESS, record.error()
    consumer.close()
    return {topic: sorted(found) for topic, found in keys.items()}


def check_cluster(brokers, side):
    """Every broker must describe the same cluster, which consists of exactly these brokers."""
    views = []
    for settings in brokers:
        admin = AdminClient(settings)
        views.append(admin.list_topics(timeout=WAIT_MAX_S))
    assert len({view.cluster_id for view in views}) == 1, "the brokers have formed separate clusters"

    for view in views:
        advertised = sorted(f"{broker.host}:{broker.port}" for broker in view.brokers.values())
        assert len(advertised) == len(brokers), f"the cluster consists of {advertised}"
        # Within the network, a broker may advertise its container's random host name.
        if side == "host":
            assert advertised == sorted(settings["bootstrap.servers"] for settings in brokers), advertised


def check_topic(admin, name, asked):
    partitions = admin.list_topics(timeout=WAIT_MAX_S).topics[name].partitions.values()
    (described,) = admin.describe_configs([ConfigResource("topic", name)]).values()
    (replicas_count,) = {len(partition.replicas) for partition in partitions}
    found = {key: entry.value for key, entry in described.result(WAIT_MAX_S).items()}
    found |= {"partitions": str(len(partitions)), "replicas": str(replicas_count)}

    differences = {key: (found[key], value) for key, value in asked.items() if found[key] != str(value)}
    assert not differences, f"{name}: (in force, asked for) {differences}"


def check_logins(expect, address, topic):
    """A refused client that still stores its record is also noticed later, when the topic is read."""
    record = [("intruder", b"")]
    wrong_passwords = [(user, "a wrong password") for user in expect["logins"]]
    for mechanism in expect.get("mechanisms", ["PLAIN"]):
        for user, password in expect["logins"].items():
            admin = AdminClient(settings_for(address, user, password, mechanism))
            assert topic in admin.list_topics(timeout=WAIT_MAX_S).topics, f"{user} cannot see {topic}"
        for user, password in [*wrong_passwords, *expect.get("strangers", {}).items()]:
            outcomes = produce(settings_for(address, user, password, mechanism), topic, record)
            assert outcomes == [KafkaError._AUTHENTICATION], f"{user} with {password!r} and {mechanism}: {outcomes}"
    assert produce(settings_for(address), topic, record) != [None], "an anonymous client is accepted"


def check_size(settings, topic, size_max):
    outcomes = produce(settings, topic, [("largest", bytes(size_max - BATCH_OVERHEAD_BYTES))])
    assert outcomes == [None], f"a batch just below {size_max} bytes: {outcomes}"
    outcomes = produce(settings, topic, [("too large", bytes(size_max))])
    assert outcomes == [KafkaError.MSG_SIZE_TOO_LARGE], f"a batch just above {size_max} bytes: {outcomes}"


def check(expect, side, names):
    login = next(iter(expect.get("logins", {}).items()), ())
    brokers = [settings_for(address, *login) for address in expect["kafka"][side]]
    defaults = KAFKA_DEFAULTS | expect.get("defaults", {})
    topic = names[-1]
    check_cluster(brokers, side)

    admin = AdminClient(brokers[0])
    for name, differences in expect.get("topics", {}).items():
        check_topic(admin, name, defaults | differences)
    if not expect.get("auto_create", True):
        producer = Producer(brokers[0])
        assert producer.list_topics(topic, WAIT_MAX_S).topics[topic].error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART
        admin.create_topics([NewTopic(topic)])[topic].result(WAIT_MAX_S)

    acknowledged = ["largest"]
    for index, settings in enumerate(brokers):
        keys = [f"{index}-{number}" for number in range(RECORDS_PER_BROKER)]
        outcomes = produce(settings, topic, [(key, b"hello") for key in keys])
        assert outcomes == [None] * len(keys), outcomes
        acknowledged += keys
        if login:
            check_logins(expect, settings["bootstrap.servers"], topic)
    check_size(brokers[-1], topic, defaults["max.message.bytes"])

    # As in Kafka, a changed default also applies to the topics of earlier starts.
    for name in names:
        check_topic(admin, name, defaults)
    for settings in brokers:
        found = read_keys(settings, names)
        assert found == dict.fromkeys(names, sorted(acknowledged)), f"{settings['bootstrap.servers']} serves {found}"
