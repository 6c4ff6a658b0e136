"""Scenarios for deliveries.py: an AMQP queue whose consumers fail, and whose policy changes under a backlog.

An address is `AMQP_HOST:PORT+HTTP_HOST:PORT`.
"""

import contextlib
import itertools
import math
import socket
import time
from random import Random
from typing import Any

from pika import frame, spec

from application import (
    SILENCE_MAX_S,
    Application,
    DeliveredLessError,
    StalledError,
    Step,
    publish_step,
    restart_steps,
    work_step,
)
from policies_programs import change_policy

ACTIONS = ["crash", "crash", "close", "cancel", "release", "nack", "reject"]
HOUR_MS = 3_600_000
SHORT_TTL_MS = 300
EXPIRES_S = 4
DEFAULT_DELIVERY_LIMIT = 20
# RabbitMQ answers a change of a policy before its queues have applied it.
POLICY_DELAY_S = 0.5
CHANNEL = 1


def scenario(random):
    is_quorum = random.random() < 0.7
    arguments = {"x-queue-type": "quorum" if is_quorum else "classic"}
    if is_quorum and random.random() < 0.7:
        arguments["x-delivery-limit"] = random.choice([0, 1, 2, 2, 3, 5])
    for name, value in [("x-message-ttl", HOUR_MS), ("x-single-active-consumer", True)]:
        if random.random() < 0.15:
            arguments[name] = value
    poison_times = arguments.get("x-delivery-limit", random.choice([3, 3, DEFAULT_DELIVERY_LIMIT])) + 2

    def work(is_last):
        # RabbitMQ refuses `basic.get` beside a single active consumer.
        prefetches = [0, 1, 3, 10] + ["get"] * ("x-single-active-consumer" not in arguments)
        settings = {"prefetch": random.choice(prefetches), "acks": random.choice(["each", "each", "batch"])}
        return work_step(random, settings, ["close", "cancel", "crash"], is_last)

    steps = [["declare", {"arguments": arguments, "has_dead_letters": random.random() < 0.4}]]
    outlive_ttl, definition = ["pause", {"seconds": 3 * SHORT_TTL_MS / 1000}], {}
    for kind in ["publish", *random.choices(["publish", "work", "policy", "expires"], [6, 5, 8, 1], k=random.randint(1, 5))]:
        if kind == "publish":
            steps.append(publish_step(random, ACTIONS, poison_times))
        elif kind == "work":
            steps.append(work(is_last=False))
        elif kind == "expires":
            steps.append(["almost_expire", {"definition": definition}])
        else:
            definition = policy_definition(random, is_quorum)
            steps.append(["policy", {"definition": definition}])
        # Whether a worker is faster than a TTL would be a matter of luck.
        if kind in ("publish", "policy") and definition.get("message-ttl", HOUR_MS) < HOUR_MS:
            steps.append(outlive_ttl)
    return [*steps, work(is_last=True)]


def restart_scenario(random: Random) -> list[Step]:
    """Every message fits into the prefetch, so one that overflows or expires has been withheld."""
    is_quorum = random.random() < 0.8
    arguments: dict[str, Any] = {"x-queue-type": "quorum" if is_quorum else "classic"}
    if is_quorum and random.random() < 0.6:
        arguments["x-delivery-limit"] = random.choice([0, 1, 2, 5, 10])
    attempts_max = arguments.get("x-delivery-limit", DEFAULT_DELIVERY_LIMIT) + 1
    held_count = random.choice([1, 2, 2, 5, 40])
    arrivals_count = random.choice([1, 3, 8])

    # The policy is set after the held messages are published, so that its TTL applies only to later ones.
    definition: dict[str, Any] = {}
    if random.random() < 0.5:
        definition["message-ttl"] = random.choice([SHORT_TTL_MS, 1000])
    if random.random() < 0.5:
        definition["max-length"] = held_count + random.choice([0, 2])
        definition["overflow"] = random.choice(["drop-head", "reject-publish"])

    prefetches = [0, held_count + arrivals_count, 100] + ["get"] * (not definition and held_count <= 5)
    holder = {"prefetch": random.choice(prefetches), "acks": "each"}
    workers_count = random.choice([1, 2, 4])
    jobs_count = random.choice([4, 20, 60])
    concurrent = {"prefetch": math.ceil((held_count + jobs_count) / workers_count), "acks": "each"}
    return [
        ["declare", {"arguments": arguments, "has_dead_letters": random.random() < 0.4}],
        ["publish", {"count": held_count, "faults": []}],
        ["policy", {"definition": definition}],
        *restart_steps(random, attempts_max, held_count, arrivals_count, holder),
        ["work_concurrently", {"workers_count": workers_count, "arrivals_count": jobs_count, "settings": concurrent}],
    ]


def policy_definition(random, is_quorum):
    """An empty definition deletes the policy."""
    choices = [
        (0.5, "message-ttl", [0, SHORT_TTL_MS, SHORT_TTL_MS, HOUR_MS]),
        (0.25, "max-length", [2, 8, 20]),
        (0.1, "max-length-bytes", [20, 60]),
        (0.25, "overflow", ["drop-head", "reject-publish", "reject-publish"]),
        (0.3 * is_quorum, "delivery-limit", [-1, 1, 2, 4]),
    ]
    return {key: random.choice(values) for chance, key, values in choices if random.random() < chance}


class Connection:
    """A connection with one channel. pika's own would reject prefetched messages when it closes, and cannot crash."""

    def __init__(self, address):
        host, port = address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), SILENCE_MAX_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input, self.replies, self.messages, self.content_method = b"", [], [], None
        self.socket.sendall(frame.ProtocolHeader().marshal())
        self.reply()
        self.call(spec.Connection.StartOk({}, "PLAIN", "\0guest\0guest"), 0)
        self.send(spec.Connection.TuneOk(channel_max=1, frame_max=131072, heartbeat=0), 0)
        self.call(spec.Connection.Open("/"), 0)
        self.call(spec.Channel.Open())

    def send(self, method, channel=CHANNEL):
        self.socket.sendall(frame.Method(channel, method).marshal())

    def call(self, method, channel=CHANNEL):
        self.send(method, channel)
        return self.reply()

    def reply(self):
        while not self.replies:
            if not self.read(SILENCE_MAX_S):
                raise TimeoutError(f"no response within {SILENCE_MAX_S} s")
        return self.replies.pop(0)

    def read(self, wait_s):
        """Returns whether anything has come."""
        self.socket.settimeout(wait_s)
        try:
            data = self.socket.recv(1 << 16)
        except (TimeoutError, BlockingIOError):
            return False
        finally:
            self.socket.settimeout(SILENCE_MAX_S)
        if not data:
            raise ConnectionError("the broker has ended the connection without a code")
        self.input += data
        while (decoded := frame.decode_frame(self.input))[0]:
            self.input = self.input[decoded[0] :]
            self.note(decoded[1])
        return True

    def note(self, received):
        match received:
            case frame.Method(method=spec.Channel.Close(reply_code=spec.NOT_FOUND)):
                raise DeliveredLessError(f"the broker has deleted the queue: {received.method.reply_text}")
            case frame.Method(method=spec.Channel.Close() | spec.Connection.Close()):
                raise ConnectionError(received.method.reply_text)
            case frame.Method(method=spec.Basic.Deliver() | spec.Basic.GetOk()):
                self.content_method = received.method
            case frame.Method():
                self.replies.append(received.method)
            case frame.Body():
                self.messages.append((int(received.fragment), self.content_method.delivery_tag))
                if isinstance(self.content_method, spec.Basic.GetOk):
                    self.replies.append(self.content_method)

    def close(self):
        with self.socket:
            self.call(spec.Channel.Close(200, "", 0, 0))
            self.call(spec.Connection.Close(200, "", 0, 0), 0)


class Worker(Connection):
    def __init__(self, address, queue, prefetch, acks):
        super().__init__(address)
        self.queue, self.acks, self.is_subscribed = queue, acks, prefetch != "get"
        self.accepted_tag = None
        if self.is_subscribed:
            self.call(spec.Basic.Qos(prefetch_count=prefetch))
            self.call(spec.Basic.Consume(queue=queue, consumer_tag="worker"))

    def receive(self, wait_s):
        if not self.is_subscribed:
            self.call(spec.Basic.Get(queue=self.queue))
        if not self.messages:
            self.read(wait_s)
        batch, self.messages = self.messages, []
        return batch

    def settle(self, tag, verdict):
        if verdict == "accept":
            self.accepted_tag = tag
        elif verdict == "nack":
            self.send(spec.Basic.Nack(tag, requeue=True))
        else:
            self.send(spec.Basic.Reject(tag, requeue=verdict == "release"))
        if self.acks == "each":
            self.commit()

    def commit(self):
        if self.accepted_tag:
            self.send(spec.Basic.Ack(self.accepted_tag, multiple=self.acks == "batch"))
            self.accepted_tag = None

    def end(self, how):
        if how == "crash":
            # The broker sees the connection end without a word, and the test still sees all that was sent.
            with self.socket, contextlib.suppress(ConnectionError):
                self.socket.shutdown(socket.SHUT_WR)
                self.reply()
            return self.messages
        if how == "cancel" and self.is_subscribed:
            self.call(spec.Basic.Cancel("worker"))
        self.close()
        return self.messages


class Run(Application):
    def __init__(self, addresses):
        super().__init__()
        self.addresses = itertools.cycle(address.split("+")[0] for address in addresses)
        self.api_address = addresses[-1].split("+")[1]
        self.connection = Connection(next(self.addresses))
        self.connection.call(spec.Confirm.Select())
        self.queues, self.definition = [], {}

    def close(self):
        for connection in [self.connection, *self.workers.values()]:
            connection.socket.close()
        connection = Connection(next(self.addresses))
        for queue in reversed(self.queues):
            connection.call(spec.Queue.Delete(queue=queue))
        connection.close()
        self.set_policy({})

    def declare(self, arguments, has_dead_letters):
        self.has_dead_letters = has_dead_letters
        if has_dead_letters:
            dead = f"{self.name}-dead"
            self.declare_queue(dead, {})
            self.connection.call(spec.Basic.Consume(queue=dead, no_ack=True))
            arguments = arguments | {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": dead}
        self.declare_queue(self.name, arguments)

    def declare_queue(self, name, arguments):
        self.queues.append(name)
        self.connection.call(spec.Queue.Declare(queue=name, durable=True, arguments=arguments))

    def dead_letters(self):
        if self.has_dead_letters:
            self.connection.read(0)
        return {number for number, _ in self.connection.messages}

    def has_backlog(self):
        return self.connection.call(spec.Queue.Declare(queue=self.name, passive=True)).message_count > 0

    def send(self, numbers):
        frames = []
        for number in numbers:
            body = b"%04d" % number
            frames.append(frame.Method(CHANNEL, spec.Basic.Publish(routing_key=self.name)))
            frames += [frame.Header(CHANNEL, len(body), spec.BasicProperties(delivery_mode=2)), frame.Body(CHANNEL, body)]
        self.connection.socket.sendall(b"".join(it.marshal() for it in frames))
        unconfirmed = set(numbers)
        while unconfirmed:
            confirm = self.connection.reply()
            last = confirm.delivery_tag - 1
            named = {number for number in unconfirmed if number == last or (confirm.multiple and number < last)}
            unconfirmed -= named
            if isinstance(confirm, spec.Basic.Nack):
                self.history.append(f"refused{sorted(named)}")
                self.refused |= named

    def start_worker(self, **settings):
        return Worker(next(self.addresses), self.name, **settings)

    def set_policy(self, definition):
        if definition or self.definition:
            body = {"pattern": f"^{self.name}$", "definition": definition, "apply-to": "queues"} if definition else None
            status = change_policy(self.api_address, "PUT" if definition else "DELETE", self.name, body)
            assert status in (201, 204), f"the policy {definition} is answered with {status}"
        self.definition = definition

    def policy(self, definition):
        self.set_policy(definition)
        if not self.expected:
            time.sleep(POLICY_DELAY_S)

    def almost_expire(self, definition):
        """Sets `expires` on a queue that has been unused for longer than that, and removes it before it is due."""
        time.sleep(EXPIRES_S)
        began = time.monotonic()
        self.set_policy(definition | {"expires": EXPIRES_S * 1000})
        time.sleep(EXPIRES_S / 3)
        self.policy(definition)
        if time.monotonic() - began >= EXPIRES_S:
            raise StalledError
