"""An authenticated connection to one broker, which sends any of Kafka's requests by the name of its API."""

import base64
import functools
import hashlib
import hmac
import uuid
from collections.abc import Iterator
from typing import Any

from kafka.protocol import admin, consumer, metadata, producer, sasl

import kafka_connection
import share_requests
from share_requests import ASSIGNMENT, BYTES, ERROR, SESSION, UUID

Fields = dict[str, Any]

PASSWORD = b"differential"
ITERATIONS = 4096
WAIT_S = 60
CONCURRENT_TRANSACTIONS = 51

# These modules have no type annotations.
codec: Any = share_requests
connections: Any = kafka_connection

THROTTLE: Fields = {"throttle_ms": "i"}
SUBSCRIBE: Fields = {"instance": BYTES, "rack": BYTES, "timeout_ms": "i", "topics": [BYTES], "pattern": BYTES}
DESCRIBE: Fields = {"groups": [BYTES], "with_operations": "?"}
FIRST_GROUP = THROTTLE | {"count": "b"} | ERROR
TOPIC: Fields = {"name": BYTES, "id": UUID}
SHARE_OFFSETS = [TOPIC | {"partitions": [{"index": "i", "offset": "q", "epoch": "i"} | ERROR]}]
# The APIs that kafka-python lacks, in the notation of share_requests.py.
LAYOUTS: dict[str, tuple[int, int, Any, Any]] = {
    "ConsumerGroupHeartbeat": (68, 1, SESSION | SUBSCRIBE | {"assignor": BYTES, "owned": ASSIGNMENT}, codec.HEARTBEAT[3]),
    "ConsumerGroupDescribe": (69, 1, DESCRIBE, FIRST_GROUP),
    "ShareGroupHeartbeat": codec.HEARTBEAT,
    "ShareGroupDescribe": (77, 1, DESCRIBE, FIRST_GROUP),
    "ShareFetch": codec.FETCH,
    "ShareAcknowledge": codec.ACKNOWLEDGE,
    "DescribeShareGroupOffsets": (
        90,
        0,
        {"groups": [{"group": BYTES, "topics": [{"name": BYTES, "partitions": ["i"]}]}]},
        THROTTLE | {"groups": [{"group": BYTES, "topics": SHARE_OFFSETS} | ERROR]},
    ),
    "AlterShareGroupOffsets": (
        91,
        0,
        {"group": BYTES, "topics": [{"name": BYTES, "partitions": [{"index": "i", "offset": "q"}]}]},
        THROTTLE | ERROR | {"topics": [TOPIC | {"partitions": [{"index": "i"} | ERROR]}]},
    ),
    "DeleteShareGroupOffsets": (92, 0, {"group": BYTES, "topics": [{"name": BYTES}]}, THROTTLE | ERROR | {"topics": [TOPIC | ERROR]}),
}


@functools.cache
def salted_password(salt: bytes, iterations: int) -> bytes:
    return hashlib.pbkdf2_hmac("sha256", PASSWORD, salt, iterations)


def values(response: Any, suffix: str) -> Iterator[Any]:
    """The values of all fields whose names end with `suffix`, at any depth."""
    if isinstance(response, list):
        for item in response:
            yield from values(item, suffix)
    elif isinstance(response, dict):
        for name, value in response.items():
            if name.endswith(suffix):
                yield value
            elif isinstance(value, list | dict):
                yield from values(value, suffix)


def errors(response: Fields) -> set[int]:
    return set(values(response, "error_code")) - {0}


class Client:
    def __init__(self, address: str, user: str, mechanism: str = "SCRAM-SHA-256") -> None:
        self.address = address
        self.cluster = connections.Cluster([address], WAIT_S)
        self.require("SaslHandshake", 1, mechanism=mechanism)
        if mechanism == "PLAIN":
            self.authenticate(f"\0{user}\0{PASSWORD.decode()}")
        else:
            self.prove_password(user)

    def authenticate(self, message: str) -> str:
        return bytes(self.require("SaslAuthenticate", 1, auth_bytes=message.encode())["auth_bytes"]).decode()

    def prove_password(self, user: str) -> None:
        """The exchange of RFC 5802."""
        first = f"n={user},r={uuid.uuid4().hex}"
        challenge = self.authenticate(f"n,,{first}")
        nonce, salt, iterations = (part[2:] for part in challenge.split(","))

        last = f"c=biws,r={nonce}"
        key = hmac.digest(salted_password(base64.b64decode(salt), int(iterations)), b"Client Key", "sha256")
        signature = hmac.digest(hashlib.sha256(key).digest(), f"{first},{challenge},{last}".encode(), "sha256")
        proof = bytes(one ^ other for one, other in zip(key, signature, strict=True))
        self.authenticate(f"{last},p={base64.b64encode(proof).decode()}")

    def close(self) -> None:
        self.cluster.close()

    def attempts(self) -> Iterator[None]:
        """Yields with growing pauses, and raises after `WAIT_S`."""
        yield from self.cluster.attempts()

    def call(self, api: str, version: int, /, **fields: Any) -> Fields:
        """The first response without a transient error."""
        for _ in self.attempts():
            response = self.exchange(api, version, fields)
            if not errors(response) & {*connections.PASSING_CODES, CONCURRENT_TRANSACTIONS}:
                break
        return response

    def require(self, api: str, version: int, /, **fields: Any) -> Fields:
        response = self.call(api, version, **fields)
        if errors(response):
            raise RuntimeError(f"{api} has failed on {self.address}: {response}")
        return response

    def exchange(self, api: str, version: int, fields: Fields) -> Fields:
        if api not in LAYOUTS:
            name = f"{api}Request"
            kind = next(getattr(it, name) for it in (admin, consumer, metadata, producer, sasl) if hasattr(it, name))
            return dict(self.cluster.exchange(self.address, kind, version, fields))

        assert version == LAYOUTS[api][1], f"{api} has no layout for version {version}"
        connection, _ = self.cluster.connections[self.address]
        with connection.makefile("rb") as responses:
            return dict(codec.exchange(connection, responses, LAYOUTS[api], dict.fromkeys(LAYOUTS[api][2]) | fields))
