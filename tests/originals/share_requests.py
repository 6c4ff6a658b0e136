"""The requests of Kafka's share groups, which kafka-python lacks.

A layout is a format of `struct`, `BYTES` for a string or bytes, a list with the layout of an array's items, or a
dictionary with the layouts of a structure's fields.
"""

import io
import socket
import struct

from application import SILENCE_MAX_S

BYTES, UUID = "bytes", "16s"
ERROR = {"error_code": "h", "error_message": BYTES}
SESSION = {"group": BYTES, "member": BYTES, "epoch": "i"}
ACKS = [{"id": UUID, "partitions": [{"index": "i", "acks": [{"first": "q", "last": "q", "types": ["b"]}]}]}]
LEADER = {"leader": {"id": "i", "epoch": "i"}}
RECORDS = {"records": BYTES, "acquired": [{"first": "q", "last": "q", "delivery_count": "h"}]}
LIMITS = {"wait_ms": "i", "bytes_min": "i", "bytes_max": "i", "records_max": "i", "batch_size": "i", "is_strict": "?"}


def response_with(partition):
    topics = [{"id": UUID, "partitions": [{"index": "i"} | ERROR | partition]}]
    return {"throttle_ms": "i"} | ERROR | {"lock_ms": "i", "topics": topics}


# The key, the version, the request, and as much of the response as is needed.
HEARTBEAT = (
    76,
    1,
    SESSION | {"rack": BYTES, "topics": [BYTES]},
    {"throttle_ms": "i"} | ERROR | {"member": BYTES, "epoch": "i", "interval_ms": "i", "has_assignment": "b"},
)
ASSIGNMENT = [{"id": UUID, "partitions": ["i"]}]
FETCH = (
    78,
    2,
    SESSION | LIMITS | {"is_renewal": "?", "topics": ACKS, "forgotten": ASSIGNMENT},
    response_with({"ack_error_code": "h", "ack_error_message": BYTES} | LEADER | RECORDS),
)
ACKNOWLEDGE = (79, 2, SESSION | {"is_renewal": "?", "topics": ACKS}, response_with(LEADER))


def varint(number):
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def read_varint(source):
    [byte] = source.read(1)
    return byte if byte < 0x80 else byte & 0x7F | read_varint(source) << 7


def encode(layout, value):
    if value is None:
        return varint(0)
    if isinstance(layout, dict):
        return b"".join(encode(field, value[name]) for name, field in layout.items()) + varint(0)
    if isinstance(layout, list):
        return varint(len(value) + 1) + b"".join(encode(layout[0], item) for item in value)
    if layout == BYTES:
        return varint(len(value) + 1) + value.encode("ascii")
    return struct.pack(">" + layout, value)


def decode(layout, source):
    if isinstance(layout, dict):
        fields = {name: decode(field, source) for name, field in layout.items()}
        assert read_varint(source) == 0, "these versions have no tagged fields"
        return fields
    if isinstance(layout, list):
        return [decode(layout[0], source) for _ in range(read_varint(source) - 1)]
    if layout == BYTES:
        return source.read(max(read_varint(source) - 1, 0))
    return struct.unpack(">" + layout, source.read(struct.calcsize(layout)))[0]


def exchange(connection, responses, kind, fields):
    key, version, request_layout, response_layout = kind
    # The header has the correlation id 0, an empty client id, and no tagged fields.
    request = struct.pack(">hhihb", key, version, 0, 0, 0) + encode(request_layout, fields)
    connection.sendall(encode("i", len(request)) + request)
    source = io.BytesIO(responses.read(decode("i", responses)))
    decode({"correlation_id": "i"}, source)
    response = {name: decode(field, source) for name, field in response_layout.items()}
    if response.get("has_assignment") == 1:
        response["assignment"] = decode(ASSIGNMENT, source)
    return response


class Connection:
    def __init__(self, address):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), SILENCE_MAX_S)
        self.input = self.socket.makefile("rb")

    def close(self):
        self.input.close()
        self.socket.close()

    def call(self, kind, **fields):
        return exchange(self.socket, self.input, kind, fields)
