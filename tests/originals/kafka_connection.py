"""Single requests to a cluster that speaks Kafka's protocol, as dictionaries. kafka-python has the codec."""

import socket
import time

from kafka.protocol.consumer import group, offsets
from kafka.protocol.metadata import FindCoordinatorRequest, MetadataRequest
from kafka.protocol.parser import KafkaProtocol

# Clients send a request again after these codes: a leader or a coordinator is being elected, or is loading.
PASSING_CODES = {5, 6, 14, 15, 16, 78}


def message(kind, fields, version=None):
    """A message of kafka-python from nested dictionaries."""

    def value_of(name, value):
        field = kind.fields[name]
        if value is not None and field.is_struct_array():
            return [message(field.data_class, item) for item in value]
        return value

    return kind(version=version, **{name: value_of(name, value) for name, value in fields.items()})


def codes(response):
    """All error codes of a response."""
    if isinstance(response, list):
        return {code for item in response for code in codes(item)}
    if isinstance(response, dict):
        return {response.get("error_code", 0)} | codes(list(response.values()))
    return set()


class Cluster:
    """Connections to the brokers of one cluster."""

    def __init__(self, addresses, wait_s):
        self.addresses, self.wait_s = addresses, wait_s
        self.connections = {}
        self.calls_count = 0

    def close(self):
        for connection, _ in self.connections.values():
            connection.close()

    def exchange(self, address, kind, version, fields):
        if address not in self.connections:
            host, port = address.rsplit(":", 1)
            connection = socket.create_connection((host, int(port)), self.wait_s)
            self.connections[address] = connection, KafkaProtocol(client_id="differential")
        connection, protocol = self.connections[address]
        protocol.send_request(message(kind, fields, version))
        connection.sendall(protocol.send_bytes())
        while data := connection.recv(1 << 16):
            for _, response in protocol.receive_bytes(data):
                return response.to_dict(json=False)
        raise ConnectionError(f"{address} has closed the connection after {kind.name}")

    def attempts(self):
        """Yields until the time to wait is over."""
        deadline, pause_s = time.monotonic() + self.wait_s, 0.002
        while time.monotonic() < deadline:
            yield
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, 0.1)
        raise TimeoutError(f"no final answer within {self.wait_s} s")

    def call(self, route, kind, version, **fields):
        """The first response without a passing error. `route` returns the address for each attempt."""
        for _ in self.attempts():
            response = self.exchange(route(), kind, version, fields)
            if not codes(response) & PASSING_CODES:
                return response
        return None

    def any_broker(self):
        """Each broker in turn, so that one must know what another has changed."""
        self.calls_count += 1
        return self.addresses[self.calls_count % len(self.addresses)]

    def metadata(self, topic, version=12):
        fields = {"topics": [{"name": topic}], "allow_auto_topic_creation": False}
        return self.call(self.any_broker, MetadataRequest, version, **fields)

    def leader(self, topic, partition):
        """The route to a partition's leader, or to any broker if there is no such partition."""

        def route():
            metadata = self.metadata(topic)
            leaders = [it["leader_id"] for it in metadata["topics"][0]["partitions"] if it["partition_index"] == partition]
            brokers = [f"{it['host']}:{it['port']}" for it in metadata["brokers"] if it["node_id"] in leaders]
            return brokers[0] if brokers else self.any_broker()

        return route

    def coordinator(self, group_id):
        """The route to a group's coordinator."""

        def route():
            found = self.call(self.any_broker, FindCoordinatorRequest, 2, key=group_id, key_type=0)
            return f"{found['host']}:{found['port']}"

        return route

    def list_offset(self, topic, partition, timestamp, version):
        topics = [{"name": topic, "partitions": [{"partition_index": partition, "timestamp": timestamp}]}]
        route = self.leader(topic, partition)
        response = self.call(route, offsets.ListOffsetsRequest, version, replica_id=-1, topics=topics)
        return response["topics"][0]["partitions"][0]

    def join(self, group_id, subscription):
        """Makes the only member of a classic group, and returns the last response with the member's id and generation."""
        route = self.coordinator(group_id)
        fields = {
            "group_id": group_id,
            "session_timeout_ms": 300_000,
            "rebalance_timeout_ms": 300_000,
            "protocol_type": "consumer",
            "protocols": [{"name": "range", "metadata": subscription}],
        }
        member_id = self.call(route, group.JoinGroupRequest, 5, member_id="", **fields)["member_id"]
        joined = self.call(route, group.JoinGroupRequest, 5, member_id=member_id, **fields)
        member = {"member_id": member_id, "generation_id": joined["generation_id"]}
        if joined["error_code"]:
            return joined, member
        return self.call(route, group.SyncGroupRequest, 3, group_id=group_id, assignments=[], **member), member
