"""Performs the steps of a program on one AMQP connection, and says all that each step has caused.

A step is `[channel, method, fields]`, with pika's names of the fields. `$` in a text stands for the prefix of this run's
names. A delivery tag is written `CONSUMER:BODY` or `get:BODY`, because the numbers depend on which queue was faster.

An answer has those of these keys that are not empty:

    reply       the method that answers the step, and its fields
    closed      for each channel that the broker has closed, the code; channel 0 is the connection
    delivered   for each consumer, its messages in order
    cancelled   the consumers that the broker has cancelled
    returned    the messages that have come back
    confirms    "ack" or "nack" for each message, by its number
    ready       the count of ready messages, for each queue where it has changed; null if the queue is gone
    consumers   the count of consumers, for each queue where it has changed

It uses only pika's codec. pika's channels would hide frames, and refuse some of the mistakes that programs make.
"""

import collections
import datetime
import decimal
import socket
import time
import uuid

from pika import frame, spec

# The channels from this number on are the session's own.
FIRST_PROBE_CHANNEL = 10
FRAME_OVERHEAD_BYTES = 8
# RabbitMQ answers a passive declaration before other work of the queue, so one quiet round proves nothing.
QUIET_ROUNDS = 2
PAUSE_MIN_S = 0.003
PAUSE_MAX_S = 0.1
MESSAGE_POLLS_COUNT = 10
# No answer is late because of the machine for so long. It is apart from `wait_s`, which may be short.
SILENCE_MAX_S = 120
METHODS = {method.NAME: method for method in spec.methods.values()}
UNANSWERED = {"Basic.Publish", "Basic.Ack", "Basic.Nack", "Basic.Reject"}
MAKING_READY = {"Basic.Publish", "Basic.Nack", "Basic.Reject", "Basic.Recover", "Tx.Commit", "Channel.Close"}
LIMITS = {"x-max-length", "x-max-length-bytes", "x-message-ttl", "x-delivery-limit"}
CAPABILITIES = dict.fromkeys(["basic.nack", "consumer_cancel_notify", "publisher_confirms"], True)

Counts = collections.namedtuple("Counts", ["ready", "consumers"])
GONE = Counts(ready=None, consumers=0)


class ConnectionClosedError(Exception):
    """The broker has closed the connection with a code."""


class Channel:
    """What the client must remember of an open channel."""

    def __init__(self):
        self.replies = collections.deque()
        self.tags = {}
        self.last_tag = 0
        self.published_count = None
        self.unconfirmed = set()
        self.has_consumed = False


class Session:
    """One run of a program."""

    def __init__(self, addresses, wait_s):
        self.wait_s = wait_s
        self.prefix = f"differential-{uuid.uuid4().hex[:12]}-"
        self.address = addresses[uuid.uuid4().int % len(addresses)]
        self.created = set()
        self.counts = {}
        self.limited_queues = set()
        self.probe_channels = {}
        self.has_barrier_queue = False
        self.connect()

    def connect(self):
        host, port = self.address.rsplit(":", 1)
        self.socket = socket.create_connection((host, int(port)), SILENCE_MAX_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        self.output = [frame.ProtocolHeader().marshal()]
        self.channels = {0: Channel()}
        self.events = {}
        self.server = self.reply(0).server_properties
        self.call(0, spec.Connection.StartOk({"capabilities": CAPABILITIES}, "PLAIN", "\0guest\0guest"))
        self.send(0, spec.Connection.TuneOk(channel_max=100, frame_max=131072, heartbeat=0))
        self.call(0, spec.Connection.Open("/"))

    def close(self):
        """Deletes what the program has created, on a new connection: the program may have lost its own."""
        self.disconnect()
        if not self.created:
            return
        self.connect()
        for kind, name in sorted(self.created, reverse=True):
            self.open(1)
            self.call(1, METHODS[f"{kind}.Delete"](**{kind.lower(): self.prefixed(name)}))
        self.disconnect()

    def disconnect(self):
        with self.socket, self.input:
            if 0 in self.channels:
                self.call(0, spec.Connection.Close(200, "", 0, 0))

    def perform(self, step, expected):
        self.events = {}
        counts_before = self.counts
        try:
            if expected is None and not self.has_barrier_queue and "quorum" in repr(step):
                self.create_barrier_queue()
            self.request(*step)
            if expected is None:
                self.until_quiet()
            else:
                self.until_expected(step, expected, counts_before)
        except ConnectionClosedError:
            return {"closed": {"0": self.events["closed"]["0"]}}
        except Exception:
            self.channels.clear()  # `close` must not wait for an answer on this connection
            raise
        return self.answer(counts_before)

    def answer(self, counts_before):
        changes = {"ready": {}, "consumers": {}}
        for name, counts in self.counts.items():
            before = counts_before.get(name, GONE)
            if counts.ready != before.ready:
                changes["ready"][name] = counts.ready
            if counts != GONE and counts.consumers != before.consumers:
                changes["consumers"][name] = counts.consumers
        return self.events | {key: changed for key, changed in changes.items() if changed}

    def request(self, number, name, fields):
        kind, verb = name.split(".")
        if verb == "Declare" and fields[kind.lower()].startswith("$"):
            self.created.add((kind, fields[kind.lower()]))
        if name == "Queue.Declare" and LIMITS & fields.get("arguments", {}).keys():
            self.limited_queues.add(fields["queue"])
        if name == "Channel.Open":
            self.channels[number] = Channel()
        channel = self.channels[number]
        fields = self.prefixed(fields)
        if isinstance(fields.get("delivery_tag"), str):
            fields["delivery_tag"] = channel.tags[fields["delivery_tag"]]
        body, properties = fields.pop("body", None), fields.pop("properties", {})
        self.send(number, METHODS[name](**fields))
        if name == "Basic.Publish":
            self.send_content(number, body.encode(), properties)
        if name in UNANSWERED:
            self.ping([number])
            return
        reply = self.reply(number)
        if reply is not None:
            self.note_reply(number, reply)

    def note_reply(self, number, reply):
        channel = self.channels[number]
        if isinstance(reply, spec.Channel.CloseOk):
            del self.channels[number]
        elif isinstance(reply, spec.Confirm.SelectOk):
            channel.published_count = channel.published_count or 0
        elif isinstance(reply, spec.Basic.ConsumeOk):
            channel.has_consumed = True
        elif isinstance(reply, spec.Queue.DeclareOk):
            name = self.shown(reply.queue)
            self.probe_channels.setdefault(name, FIRST_PROBE_CHANNEL + 1 + len(self.probe_channels))
            self.counts = self.counts | {name: Counts(reply.message_count, reply.consumer_count)}
        shown = {key: value for key, value in vars(reply).items() if key in ("message_count", "message")}
        self.events["reply"] = [reply.NAME, shown] if shown else reply.NAME

    def until_quiet(self):
        """Waits until the original has nothing more to say."""
        while any(channel.unconfirmed for channel in self.channels.values()):
            self.receive()
        quiet_count = 0
        while quiet_count < QUIET_ROUNDS:
            before = repr((self.events, self.counts))
            self.sync_quorum_queues()
            self.probe(set(self.counts))
            quiet_count = quiet_count + 1 if repr((self.events, self.counts)) == before else 0

    def sync_quorum_queues(self):
        """RabbitMQ's quorum queues share one log, so a purge of any of them waits for what the others have written."""
        if self.has_barrier_queue:
            self.call(FIRST_PROBE_CHANNEL, spec.Queue.Purge(queue=self.prefixed("$barrier")))

    def create_barrier_queue(self):
        self.created.add(("Queue", "$barrier"))
        self.open(FIRST_PROBE_CHANNEL)
        arguments = {"x-queue-type": "quorum"}
        self.call(FIRST_PROBE_CHANNEL, spec.Queue.Declare(0, self.prefixed("$barrier"), durable=True, arguments=arguments))
        self.has_barrier_queue = True

    def until_expected(self, step, expected, counts_before):
        """Waits for what the original has given. Whatever comes beyond that shows in this answer or in a later one."""
        deadline = time.monotonic() + self.wait_s
        watched = self.watched(step, expected)
        pause_s = PAUSE_MIN_S
        while True:
            # The counts cost most of a program's time, and are seldom final before the messages have come.
            self.await_messages(expected, pause_s)
            self.probe(watched)
            answer = self.answer(counts_before)
            is_final = reply_name(answer) != reply_name(expected) or time.monotonic() > deadline
            if is_final or self.is_awaited(step, expected, answer):
                return
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, PAUSE_MAX_S)

    def await_messages(self, expected, pause_s):
        """Gives the expected deliveries and confirms a few round trips to come."""
        for _ in range(MESSAGE_POLLS_COUNT):
            if messages_count(self.events) >= messages_count(expected):
                return
            time.sleep(pause_s)
            self.ping([number for number, channel in self.channels.items() if channel.has_consumed or channel.unconfirmed])

    def watched(self, step, expected):
        """The queues to ask mq about. A wrong change of another one shows when that is next used, or drained at the end."""
        _, method, fields = step
        if "closed" in expected or "expiration" in fields.get("properties", {}):
            return set(self.counts)
        named = {fields.get("queue")} if method.startswith("Basic.") else set()
        # A limit can drop a message without a change of the counts. The next step must not overtake that.
        limited = self.limited_queues if method in MAKING_READY else set()
        return {*expected.get("ready", {}), *expected.get("consumers", {}), *named, *limited}

    def is_awaited(self, _step, expected, answer):
        return answer == expected

    def probe(self, names):
        """Asks for the counts of these queues, and then collects the deliveries that are on their way."""
        # A declaration of a missing queue closes its channel, so each queue has its own.
        asked = {name: self.probe_channels[name] for name, count in self.counts.items() if name in names and count != GONE}
        for name, number in asked.items():
            self.open(number)
            self.send(number, spec.Queue.Declare(queue=self.prefixed(name), passive=True))
        counts = {}
        for name, number in asked.items():
            reply = self.reply(number)
            counts[name] = Counts(reply.message_count, reply.consumer_count) if reply else GONE
        self.counts = self.counts | counts
        self.ping([number for number, channel in self.channels.items() if channel.has_consumed])

    def ping(self, numbers):
        for number in numbers:
            self.send(number, spec.Exchange.Declare(exchange="amq.direct", passive=True))
        for number in numbers:
            self.reply(number)

    def open(self, number):
        if number not in self.channels:
            self.channels[number] = Channel()
            self.call(number, spec.Channel.Open())

    def call(self, number, method):
        self.send(number, method)
        return self.reply(number)

    def send(self, number, method):
        self.output.append(frame.Method(number, method).marshal())

    def send_content(self, number, body, properties):
        self.output.append(frame.Header(number, len(body), spec.BasicProperties(**properties)).marshal())
        self.output.append(frame.Body(number, body).marshal())
        channel = self.channels[number]
        if channel.published_count is not None:
            channel.published_count += 1
            channel.unconfirmed.add(channel.published_count)

    def reply(self, number):
        """The next answer on the channel, or None if the broker closes the channel."""
        while number in self.channels:
            if self.channels[number].replies:
                return self.channels[number].replies.popleft()
            self.receive()
        return None

    def flush(self):
        if self.output:
            self.socket.sendall(b"".join(self.output))
            self.output.clear()

    def read_frame(self):
        self.flush()
        head = self.input.read(FRAME_OVERHEAD_BYTES - 1)
        if not head:
            raise ConnectionError("the broker has ended the connection without a code")
        return frame.decode_frame(head + self.input.read(int.from_bytes(head[3:], "big") + 1))[1]

    def receive(self):
        received = self.read_frame()
        number, method = received.channel_number, received.method
        channel = self.channels[number]
        match method:
            case spec.Connection.Close() | spec.Channel.Close():
                self.receive_close(number, method.reply_code)
            case spec.Basic.Deliver():
                message = self.read_delivery(channel, method, method.consumer_tag)
                self.events.setdefault("delivered", {}).setdefault(method.consumer_tag, []).append(message)
            case spec.Basic.GetOk():
                method.message = self.read_delivery(channel, method, "get")
                channel.replies.append(method)
            case spec.Basic.Return():
                self.events.setdefault("returned", []).append(self.read_message(method) | {"code": method.reply_code})
            case spec.Basic.Cancel():
                self.events["cancelled"] = sorted([*self.events.get("cancelled", []), method.consumer_tag])
            case spec.Basic.Ack() | spec.Basic.Nack():
                earlier = {tag for tag in channel.unconfirmed if method.multiple and tag < method.delivery_tag}
                for tag in earlier | {method.delivery_tag}:
                    channel.unconfirmed.remove(tag)
                    self.events.setdefault("confirms", {})[str(tag)] = method.NAME.removeprefix("Basic.").lower()
            case _:
                channel.replies.append(method)

    def receive_close(self, number, code):
        del self.channels[number]
        if number < FIRST_PROBE_CHANNEL:
            self.events.setdefault("closed", {})[str(number)] = code
        self.send(number, spec.Channel.CloseOk() if number else spec.Connection.CloseOk())
        if number == 0:
            self.flush()
            raise ConnectionClosedError

    def read_delivery(self, channel, method, source):
        assert method.delivery_tag == channel.last_tag + 1, f"tag {method.delivery_tag} follows {channel.last_tag}"
        channel.last_tag = method.delivery_tag
        message = self.read_message(method)
        channel.tags[f"{source}:{message['body']}"] = method.delivery_tag
        return message | ({"redelivered": True} if method.redelivered else {})

    def read_message(self, method):
        header, body = self.read_frame(), b""
        while len(body) < header.body_size:
            body += self.read_frame().fragment
        properties = {name: value for name, value in vars(header.properties).items() if value is not None}
        return self.shown({"body": body.decode(), "route": [method.exchange, method.routing_key]} | properties)

    def prefixed(self, value):
        return map_leaves(value, lambda leaf: leaf.replace("$", self.prefix) if isinstance(leaf, str) else leaf)

    def shown(self, value):
        """The value without what differs from run to run: the prefix, and times."""

        def show(leaf):
            if isinstance(leaf, datetime.datetime):
                return "TIME"
            if isinstance(leaf, bytes | decimal.Decimal):
                return repr(leaf)
            return leaf.replace(self.prefix, "$") if isinstance(leaf, str) else leaf

        return map_leaves(value, show)


def reply_name(answer):
    reply = answer.get("reply")
    return reply[0] if isinstance(reply, list) else reply


def messages_count(answer):
    return sum(map(len, answer.get("delivered", {}).values())) + len(answer.get("confirms", {}))


def map_leaves(value, function):
    if isinstance(value, dict):
        return {key: map_leaves(item, function) for key, item in sorted(value.items())}
    if isinstance(value, list):
        return [map_leaves(item, function) for item in value]
    return function(value)
