"""Compares mq with RabbitMQ in what an installation does when it moves: fan-out, an import of definitions, a list of queues.

    moving.py MQ RABBITMQ

Each argument is `AMQP_HOST:PORT+HTTP_HOST:PORT` of a broker on this machine that you have started, and that takes guest/guest.
The two take turns. The AMQP frames are made by hand, since a client library would cost more than the brokers do.
"""

import base64
import json
import selectors
import socket
import statistics
import struct
import sys
import time
import urllib.request
from collections.abc import Callable

ROUNDS_COUNT = 3
READERS_COUNT = 500
MESSAGES_COUNT = 60
WARM_UP_COUNT = 10
INTERVAL_S = 0.1
QUEUES_COUNT = 5_000
BINDINGS_PER_QUEUE = 4
WAIT_MAX_S = 300
METHOD, HEADER, BODY = 1, 2, 3
HEADERS = {"authorization": "Basic " + base64.b64encode(b"guest:guest").decode(), "content-type": "application/json"}


def short(text: bytes) -> bytes:
    return bytes([len(text)]) + text


def frame(kind: int, channel: int, payload: bytes) -> bytes:
    return struct.pack(">BHI", kind, channel, len(payload)) + payload + b"\xce"


class Connection:
    """An AMQP connection with channel 1 open."""

    def __init__(self, address: str) -> None:
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket.sendall(b"AMQP\0\0\x09\x01")
        self.read()
        self.call(0, (10, 11), bytes(4) + short(b"PLAIN") + b"\0\0\0\x0c\0guest\0guest" + short(b"en_US"))
        self.socket.sendall(frame(METHOD, 0, struct.pack(">HHHIH", 10, 31, 2047, 131072, 0)))
        self.call(0, (10, 40), short(b"/") + bytes(2))
        self.call(1, (20, 10), bytes(1))

    def read(self) -> bytes:
        size = int.from_bytes(self.socket.recv(7, socket.MSG_WAITALL)[3:], "big")
        return self.socket.recv(size + 1, socket.MSG_WAITALL)

    def call(self, channel: int, method: tuple[int, int], fields: bytes) -> bytes:
        self.socket.sendall(frame(METHOD, channel, struct.pack(">HH", *method) + fields))
        answer = self.read()
        if struct.unpack_from(">HH", answer) in [(10, 50), (20, 40)]:
            sys.exit(f"the broker has refused {method}: {answer!r}")
        return answer[4:]

    def subscribe(self) -> None:
        """Consumes without acks from a new exclusive queue that is bound to amq.fanout."""
        declared = self.call(1, (50, 10), bytes(3) + b"\x04" + bytes(4))
        queue = declared[: 1 + declared[0]]
        self.call(1, (50, 20), bytes(2) + queue + short(b"amq.fanout") + bytes(6))
        self.call(1, (60, 20), bytes(2) + queue + short(b"c") + b"\x02" + bytes(4))

    def publish(self, body: bytes) -> None:
        method = frame(METHOD, 1, struct.pack(">HHH", 60, 40, 0) + short(b"amq.fanout") + bytes(2))
        self.socket.sendall(method + frame(HEADER, 1, struct.pack(">HHQH", 60, 0, len(body), 0)) + frame(BODY, 1, body))


def fan_out(broker: str) -> dict[str, float]:
    """The median time from a publish to one of its deliveries. A body is the time of its publish."""
    connections = [Connection(broker.split("+", maxsplit=1)[0]) for _ in range(READERS_COUNT + 1)]
    publisher, selector = connections[0], selectors.DefaultSelector()
    for reader in connections[1:]:
        reader.subscribe()
        selector.register(reader.socket, selectors.EVENT_READ, bytearray())

    latencies: list[float] = []
    begun, sent_count = time.monotonic(), 0
    while len(latencies) < READERS_COUNT * MESSAGES_COUNT:
        due_in_s = begun + sent_count * INTERVAL_S - time.monotonic()
        if due_in_s < -WAIT_MAX_S:
            sys.exit(f"only {len(latencies)} messages have arrived")
        if due_in_s <= 0 and sent_count < MESSAGES_COUNT:
            publisher.publish(struct.pack("d", time.monotonic()))
            sent_count += 1
            continue
        for key, _ in selector.select(due_in_s if due_in_s > 0 else INTERVAL_S):
            assert isinstance(key.fileobj, socket.socket)
            key.data.extend(key.fileobj.recv(1 << 16))
            latencies += [time.monotonic() - sent_at for sent_at in take_bodies(key.data)]

    for connection in connections:
        connection.call(0, (10, 50), struct.pack(">H", 200) + bytes(5))
        connection.socket.close()
    return {"fan-out, median": statistics.median(latencies[READERS_COUNT * WARM_UP_COUNT :])}


def take_bodies(received: bytearray) -> list[float]:
    """Removes the whole frames, and returns the times in their bodies."""
    times = []
    while len(received) >= (end := 8 + int.from_bytes(received[3:7], "big")):
        if received[0] == BODY:
            times.append(struct.unpack_from("d", received, 7)[0])
        del received[:end]
    return times


def request(broker: str, method: str, path: str, body: object = None) -> tuple[float, bytes]:
    """How long a request to the management API takes, and its answer."""
    data = None if body is None else json.dumps(body).encode()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    asked = urllib.request.Request(f"http://{broker.split('+')[1]}/api/{path}", data, HEADERS, method=method)
    begun = time.monotonic()
    with opener.open(asked, timeout=WAIT_MAX_S) as response:
        answer = response.read()
    return time.monotonic() - begun, answer


def import_and_list(broker: str) -> dict[str, float]:
    names = [f"q{number}" for number in range(QUEUES_COUNT)]
    binding = {"source": "amq.topic", "destination_type": "queue", "arguments": {}}
    definitions = {
        "queues": [{"name": name, "durable": True, "auto_delete": False, "arguments": {}} for name in names],
        "bindings": [
            binding | {"destination": name, "routing_key": f"{name}.{key}"} for name in names for key in range(BINDINGS_PER_QUEUE)
        ],
    }
    request(broker, "PUT", "vhosts/moving", {})
    import_s, _ = request(broker, "POST", "definitions/moving", definitions)
    list_s, listed = request(broker, "GET", "queues/moving")
    assert len(json.loads(listed)) == QUEUES_COUNT
    request(broker, "DELETE", "vhosts/moving")
    return {"import": import_s, "list": list_s}


def compare(measure: Callable[[str], dict[str, float]], brokers: list[str]) -> None:
    rounds = [[measure(broker) for broker in brokers] for _ in range(ROUNDS_COUNT)]
    for name in rounds[0][0]:
        mq, original = (statistics.median(one[at][name] for one in rounds) * 1_000 for at in range(2))
        ratios = " ".join(f"{ours[name] / theirs[name]:.2f}" for ours, theirs in rounds)
        print(f"{name:16} mq {mq:8.1f} ms   RabbitMQ {original:8.1f} ms   ratio {mq / original:.2f} (rounds: {ratios})", flush=True)


if __name__ == "__main__":
    match sys.argv[1:]:
        case [_, _] as addresses:
            compare(fan_out, addresses)
            compare(import_and_list, addresses)
        case _:
            sys.exit(__doc__)
