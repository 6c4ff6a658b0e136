"""Makes up the steps of an AMQP program. amqp_session.py says how steps and answers are written.

A program has up to three work queues `$qN`. Each may send its dead letters to a queue `$dN` of its own, which may send
them back. The program remembers from the answers what exists and what it holds, so that most steps succeed.

RabbitMQ itself answers some programs differently each time. The comments that begin with "Race" say how we avoid those.
"""

import dataclasses

from amqp_values import (
    EXCHANGE_TYPES,
    HEADERS,
    KEYS,
    LONG_MS,
    ODD_QUEUE_ARGUMENTS,
    PATTERNS,
    PROPERTIES,
)

CHANNELS = [1, 2, 3]
STEPS_COUNT = 45
# A body is "m" and a serial number.
BODY_MAX_BYTES = 3
EXCHANGES = ["$x0", "$x1", "$x2"]


@dataclasses.dataclass
class Held:
    """A delivery that is not settled. `ends_run` is true if it is known which of its channel's deliveries came before."""

    tag: str
    queue: str
    ends_run: bool


@dataclasses.dataclass
class Consumer:
    queue: str
    no_ack: bool
    priority: int


@dataclasses.dataclass
class Channel:
    number: int
    is_transacted: bool = False
    has_shared_prefetch: bool = False
    consumers: dict = dataclasses.field(default_factory=dict)
    held: list = dataclasses.field(default_factory=list)
    held_at_commit: list = dataclasses.field(default_factory=list)
    has_uncommitted: bool = False


class Program:
    """The state of one program. Each method that makes up a step returns `(method, fields)`, or None if it has none."""

    def __init__(self, random):
        self.random = random
        self.channels = {}
        self.queues = {}
        self.exchanges = {}
        self.bindings = []
        self.serial = 0
        self.is_over = False
        self.work_queues = [f"$q{index}" for index in range(random.randint(1, 3))]
        self.quorum_share = random.choice([0, 0, 0.5, 1])
        self.has_limits = self.chance(0.6)
        # RabbitMQ does not promise when an expired message behind others dies, nor of what if it is also surplus. So
        # messages expire only in programs without lengths and priorities.
        self.has_expiry = self.has_limits and self.chance(0.3)
        self.plans = {}
        # Each program leaves some kinds of steps out, and so gets deeper into the others.
        self.weights = {move: weight for move, weight, share in MOVES if self.chance(share)}

    def chance(self, share):
        return self.random.random() < share

    def pick(self, choices):
        return self.random.choice(list(choices))

    def name(self, letter):
        self.serial += 1
        return f"{letter}{self.serial}"

    def steps(self):
        for method, fields in self.set_up():
            yield from self.take(1, method, fields)
        for _ in range(STEPS_COUNT):
            step = None
            while step is None:
                number = self.pick([1, *CHANNELS])
                step = self.make_up(self.channels.get(number, Channel(number)))
            yield from self.take(number, *step)
        yield from self.drain()

    def make_up(self, channel):
        # Race: a commit hands all its messages and acks to the queues at once, and limits depend on their order.
        if channel.has_uncommitted and self.has_limits:
            return self.end_transaction(channel)
        [move] = self.random.choices(list(self.weights), list(self.weights.values()))
        return move(self, channel)

    def drain(self):
        """Shows what is left in the queues, and in which order."""
        for number in list(self.channels):
            for tag in list(self.channels[number].consumers):
                yield from self.take(number, "Basic.Cancel", {"consumer_tag": tag})
        for number in list(self.channels):
            yield from self.take(number, *self.close(None))
        for queue in list(self.queues):
            yield from self.take(1, "Basic.Consume", {"queue": queue, "consumer_tag": self.name("c"), "no_ack": True})

    def take(self, number, method, fields):
        if self.is_over:
            return
        if number not in self.channels:
            yield [number, "Channel.Open", {}]
            self.channels[number] = Channel(number)
        answer = yield [number, method, fields]
        closed = answer.get("closed", {})
        self.is_over = "0" in closed
        if not closed:
            self.note_success(number, method, fields, answer)
        self.note_events(answer)

    def note_success(self, number, method, fields, answer):
        channel = self.channels[number]
        match method:
            case "Queue.Declare" if not fields.get("passive") and not fields["queue"].startswith("$odd"):
                self.queues.setdefault(fields["queue"], fields)
            case "Exchange.Declare" if not fields.get("passive") and fields["exchange"] in EXCHANGES:
                self.exchanges.setdefault(fields["exchange"], fields)
            case "Exchange.Delete":
                self.exchanges.pop(fields["exchange"], None)
            case "Queue.Bind" | "Exchange.Bind" if fields.get("queue") not in self.dead_letter_queues():
                self.bindings.append((method, fields))
            case "Basic.Consume":
                priority = fields.get("arguments", {}).get("x-priority", 0)
                channel.consumers[fields["consumer_tag"]] = Consumer(fields["queue"], "no_ack" in fields, priority)
            case "Basic.Cancel":
                channel.consumers.pop(fields["consumer_tag"], None)
            case "Basic.Get" if isinstance(answer["reply"], list) and "no_ack" not in fields:
                self.hold(channel, f"get:{answer['reply'][1]['message']['body']}", fields["queue"], ends_run=True)
            case "Basic.Qos":
                channel.has_shared_prefetch = "global_qos" in fields and fields["prefetch_count"] > 0
            case "Basic.Recover":
                channel.held, channel.held_at_commit = [], []
            case "Tx.Select" if not channel.is_transacted:
                channel.is_transacted = True
                channel.held_at_commit = list(channel.held)
            case "Tx.Commit":
                channel.held_at_commit, channel.has_uncommitted = list(channel.held), False
            case "Tx.Rollback":
                channel.held, channel.has_uncommitted = list(channel.held_at_commit), False
            case "Basic.Publish" | "Basic.Ack" | "Basic.Nack" | "Basic.Reject":
                channel.has_uncommitted = channel.is_transacted
            case "Channel.Close":
                del self.channels[number]

    def note_events(self, answer):
        for number in answer.get("closed", {}):
            self.channels.pop(int(number), None)
        for channel in self.channels.values():
            delivered = {tag: answer["delivered"][tag] for tag in channel.consumers if tag in answer.get("delivered", {})}
            for tag, messages in delivered.items():
                consumer = channel.consumers[tag]
                for message in [] if consumer.no_ack else messages:
                    # Race: two queues deliver to one channel in any order.
                    self.hold(channel, f"{tag}:{message['body']}", consumer.queue, ends_run=len(delivered) == 1)
            for tag in answer.get("cancelled", []):
                channel.consumers.pop(tag, None)
        for queue, count in answer.get("ready", {}).items():
            if count is None:
                self.queues.pop(queue, None)

    def hold(self, channel, tag, queue, ends_run):
        # A tag names the last delivery of its body, so an earlier copy can be settled only with `multiple`.
        for held in (channel.held, channel.held_at_commit):
            held[:] = [other for other in held if other.tag != tag] + [Held(tag, queue, ends_run)]

    # Declarations

    def set_up(self):
        for queue in self.work_queues:
            yield from self.plan(queue)
        if Program.bind in self.weights:
            for exchange in EXCHANGES[: self.random.randint(1, 3)]:
                yield "Exchange.Declare", self.exchange_fields(exchange)
                yield self.bind(None)

    def plan(self, queue):
        """Chooses the arguments of a work queue, and declares it with what takes its dead letters."""
        is_quorum = self.chance(self.quorum_share)
        arguments = {"x-queue-type": "quorum"} if is_quorum else {}
        if self.has_limits:
            arguments |= self.limits(is_quorum)
        if self.chance(0.15):
            arguments["x-single-active-consumer"] = True
        if self.chance(0.1):
            arguments["x-expires"] = LONG_MS
        if self.chance(0.6):
            yield from self.plan_dead_letters(queue, arguments)
        flags = {"durable": True}
        if not is_quorum and self.chance(0.25):
            flags = self.pick([{"exclusive": True}, {"durable": True, "auto_delete": True}, {}])
        self.plans[queue] = {"queue": queue, **flags, "arguments": arguments}
        yield "Queue.Declare", self.plans[queue]

    def limits(self, is_quorum):
        arguments = {}
        if not self.has_expiry and self.chance(0.6):
            arguments |= self.pick([{"x-max-length": length} for length in (0, 1, 2, 3)] + [{"x-max-length-bytes": 8}])
            if self.chance(0.15 if is_quorum else 0.5):
                overflows = ["drop-head", "reject-publish"] + ([] if is_quorum else ["reject-publish-dlx"])
                arguments["x-overflow"] = self.pick(overflows)
        if self.has_expiry and self.chance(0.6):
            arguments["x-message-ttl"] = self.pick([0, 0, LONG_MS])
        if is_quorum and self.chance(0.4):
            arguments["x-delivery-limit"] = self.pick([0, 1, 2])
        if not is_quorum and not self.has_expiry and self.chance(0.5):
            arguments["x-max-priority"] = self.pick([1, 3])
        return arguments

    def plan_dead_letters(self, queue, arguments):
        # Race: two sources reach one queue in any order. So `$dN` gets nothing but the dead letters of `$qN`.
        target, exchange = queue.replace("q", "d"), queue.replace("q", "dx")
        its_arguments = {}
        if not self.has_limits and self.chance(0.5):
            its_arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": queue}
        yield "Queue.Declare", {"queue": target, "durable": True, "arguments": its_arguments}
        if self.chance(0.4):
            arguments |= {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": target}
            return
        yield "Exchange.Declare", {"exchange": exchange, "type": "fanout"}
        yield "Queue.Bind", {"queue": target, "exchange": exchange, "routing_key": ""}
        arguments["x-dead-letter-exchange"] = exchange
        if self.chance(0.3):
            arguments["x-dead-letter-routing-key"] = "dead"

    def arguments(self, queue):
        return self.plans.get(queue, {}).get("arguments", {})

    def dead_letter_queues(self):
        return [queue for queue in self.queues if queue not in self.work_queues]

    def any_queue(self):
        return self.pick(self.queues) if self.queues and self.chance(0.97) else "$missing"

    def work_queue(self):
        return self.pick(self.work_queues) if self.chance(0.97) else "$missing"

    def any_exchange(self):
        return self.pick(self.exchanges) if self.exchanges and self.chance(0.95) else self.pick(EXCHANGES)

    def declare_queue(self, _channel):
        queue = self.pick(self.work_queues)
        fields = self.plans[queue]
        if queue not in self.queues or self.chance(0.15):
            return "Queue.Declare", fields
        if self.chance(0.1):
            return "Queue.Declare", {"queue": self.work_queue(), "passive": True}
        return "Queue.Declare", self.altered(fields)

    def declare_odd_queue(self, _channel):
        """Declares a queue that takes no part in the rest of the program."""
        fields = {"queue": self.name("$odd"), "durable": True, "arguments": self.pick([{}, {"x-queue-type": "quorum"}])}
        if self.chance(0.05):
            return "Queue.Declare", fields | {"queue": "amq.$reserved"}
        return "Queue.Declare", self.altered(fields)

    def altered(self, fields):
        arguments = dict(fields["arguments"])
        if self.chance(0.2):
            flag = self.pick(["durable", "exclusive", "auto_delete"])
            return fields | {flag: not fields.get(flag)}
        if arguments and self.chance(0.2):
            del arguments[self.pick(arguments)]
        else:
            name, values = self.pick(ODD_QUEUE_ARGUMENTS)
            arguments[name] = self.pick(values)
        return fields | {"arguments": arguments}

    def delete_queue(self, _channel):
        return "Queue.Delete", {"queue": self.work_queue()} | self.pick([{}, {}, {"if_unused": True}, {"if_empty": True}])

    def purge(self, _channel):
        return "Queue.Purge", {"queue": self.any_queue()}

    def exchange_fields(self, exchange):
        fields = {"exchange": exchange, "type": self.pick(EXCHANGE_TYPES)}
        fields |= {
            flag: True for flag, share in [("durable", 0.5), ("auto_delete", 0.15), ("internal", 0.05)] if self.chance(share)
        }
        if self.chance(0.25):
            fields["arguments"] = {"alternate-exchange": self.pick(EXCHANGES)}
        return fields

    def declare_exchange(self, _channel):
        exchange = self.pick(EXCHANGES)
        fields = self.exchanges.get(exchange) or self.exchange_fields(exchange)
        changes = [
            {"passive": True},
            {"type": self.pick(EXCHANGE_TYPES)},
            {"durable": not fields.get("durable")},
            {"auto_delete": not fields.get("auto_delete")},
            {"internal": not fields.get("internal")},
            {"arguments": {"alternate-exchange": self.pick([*EXCHANGES, 1])}},
            {"arguments": fields.get("arguments", {}) | {"x-of-the-application": 1}},
            {"exchange": self.pick(["", "amq.direct", "amq.$reserved"])},
        ]
        return "Exchange.Declare", fields | (self.pick(changes) if self.chance(0.6) else {})

    def delete_exchange(self, _channel):
        exchange = self.any_exchange() if self.chance(0.9) else self.pick(["", "amq.direct"])
        return "Exchange.Delete", {"exchange": exchange} | self.pick([{}, {"if_unused": True}])

    def bind(self, _channel):
        source = self.any_exchange() if self.chance(0.97) else ""
        kind = self.exchanges.get(source, {}).get("type")
        fields = {"routing_key": self.pick(PATTERNS if kind == "topic" else KEYS[:3])}
        if kind == "headers" or self.chance(0.1):
            match = self.pick(
                [{}, *({"x-match": match} for match in ["all", "any", "any", "all-with-x", "any-with-x", "most"])]
            )
            fields["arguments"] = self.pick(HEADERS) | match
        if self.chance(0.2):
            return "Exchange.Bind", {"destination": self.any_exchange(), "source": source} | fields
        return "Queue.Bind", {"queue": self.work_queue(), "exchange": source} | fields

    def unbind(self, channel):
        method, fields = self.pick(self.bindings) if self.bindings and self.chance(0.8) else self.bind(channel)
        return method.replace("Bind", "Unbind"), fields

    # Messages

    def publish(self, _channel):
        properties = {name: self.pick(values) for name, values in PROPERTIES.items() if self.chance(0.04)}
        if self.exchanges and self.chance(0.6):
            fields = {"exchange": self.any_exchange(), "routing_key": self.pick(KEYS)}
            if self.chance(0.6):
                properties["headers"] = self.pick(HEADERS)
            keys = [self.pick(KEYS)]
        else:
            fields = {"exchange": "", "routing_key": self.work_queue()}
            keys = [self.work_queue()]
        if self.chance(0.06):
            properties["headers"] = properties.get("headers", {}) | {self.pick(["CC", "BCC"]): keys}
        if self.has_limits and self.chance(0.4):
            # Quorum queues of RabbitMQ 4.2 prefer priorities above 4, and those of 4.3 have other rules.
            properties["priority"] = self.random.randint(0, 4)
        if self.has_expiry and self.chance(0.3):
            properties["expiration"] = str(self.pick([0, LONG_MS]))
        if self.chance(0.015):
            properties |= self.pick([{"expiration": "soon"}, {"expiration": "-1"}, {"headers": {"CC": "a"}}])
        if self.chance(0.001):
            properties["user_id"] = "other"
        if self.chance(0.3):
            fields["mandatory"] = True
        return "Basic.Publish", fields | {"body": self.name("m")} | ({"properties": properties} if properties else {})

    def source(self, channel):
        """A queue from which the channel may take messages."""
        # Race: what a closing channel requeues may die of a limit, and reach that channel's consumer of dead letters.
        takes_dead_letters = channel.number == CHANNELS[-1]
        queues = [
            queue for queue in self.queues if not self.has_limits or (queue not in self.work_queues) == takes_dead_letters
        ]
        if self.chance(0.02):
            return "$missing"
        return self.pick(queues) if queues else None

    def get(self, channel):
        queue = self.source(channel)
        if queue is None:
            return None
        # Quorum queues refuse it, and the program would end too often at that difference.
        if (
            "x-single-active-consumer" in self.arguments(queue)
            and "x-queue-type" in self.arguments(queue)
            and self.chance(0.9)
        ):
            return None
        return "Basic.Get", {"queue": queue} | ({"no_ack": True} if self.chance(0.2) else {})

    def consume(self, channel):
        queue = self.source(channel)
        if queue is None:
            return None
        # Race: queues compete for a shared prefetch, and a closing channel's consumers get each other's messages.
        if any(channel.has_shared_prefetch or other.queue == queue for other in channel.consumers.values()):
            return None
        fields = {"queue": queue, "consumer_tag": self.name("c")}
        if channel.consumers and self.chance(0.03):
            fields["consumer_tag"] = self.pick(channel.consumers)
        fields |= {flag: True for flag, share in [("no_ack", 0.15), ("exclusive", 0.07)] if self.chance(share)}
        # Race: consumers of equal priority share the messages in any way.
        taken = {
            other.priority for each in self.channels.values() for other in each.consumers.values() if other.queue == queue
        }
        if taken and "x-single-active-consumer" not in self.arguments(queue):
            # Race: a requeued message may be handed on before or after its place in a shared prefetch is free.
            if any(each.has_shared_prefetch for each in self.channels.values()):
                return None
            fields["arguments"] = {"x-priority": self.pick([min(taken) - 1, max(taken) + 1])}
        return "Basic.Consume", fields

    def cancel(self, channel):
        if channel.consumers or self.chance(0.05):
            return "Basic.Cancel", {"consumer_tag": self.pick(channel.consumers or ["unknown"])}
        return None

    def settle(self, channel):
        method = self.pick(["Basic.Ack", "Basic.Nack", "Basic.Reject"])
        fields = {} if method == "Basic.Ack" else {"requeue": self.chance(0.5)}
        if self.chance(0.01):
            return method, fields | {"delivery_tag": 1000}
        if not channel.held or (method == "Basic.Nack" and fields["requeue"] and self.holds_limited(channel)):
            return None
        # Race: the place in a shared prefetch may become free before the message is back, and go to the next one.
        if fields.get("requeue") and channel.has_shared_prefetch and channel.consumers:
            return None
        index = self.random.randrange(len(channel.held))
        held = channel.held[index]
        if method == "Basic.Reject" or not held.ends_run or self.chance(0.65):
            del channel.held[index]
            return method, fields | {"delivery_tag": held.tag}
        is_all = self.chance(0.2)
        del channel.held[: None if is_all else index + 1]
        return method, fields | {"delivery_tag": 0 if is_all else held.tag, "multiple": True}

    # Channels

    def set_prefetch(self, channel):
        fields = {"prefetch_count": self.pick([0, 1, 1, 2, 3])}
        # The conditions keep clear of the differences in prefetch that the docs list.
        counts_alike = channel.has_shared_prefetch or not (channel.held or channel.has_uncommitted)
        queues = [consumer.queue for each in self.channels.values() for consumer in each.consumers.values()]
        has_rivals = len(channel.consumers) > 1 or len(set(queues)) < len(queues)
        if self.quorum_share == 0 and not has_rivals and counts_alike and self.chance(0.35):
            return "Basic.Qos", fields | {"global_qos": True}
        return None if channel.consumers else ("Basic.Qos", fields)

    def recover(self, channel):
        return ("Basic.Recover", {"requeue": True}) if channel.held and not self.holds_limited(channel) else None

    def holds_limited(self, channel):
        """RabbitMQ 4.2 counts a nack and a recover towards the delivery limit. 4.3 does not, nor does mq."""
        return any("x-delivery-limit" in self.arguments(held.queue) for held in channel.held)

    def select_confirms(self, _channel):
        return "Confirm.Select", {}

    def select_transactions(self, _channel):
        return "Tx.Select", {}

    def end_transaction(self, channel):
        if channel.is_transacted or self.chance(0.02):
            return self.pick(["Tx.Commit", "Tx.Commit", "Tx.Rollback"]), {}
        return None

    def close(self, _channel):
        return "Channel.Close", {"reply_code": 200, "reply_text": "", "class_id": 0, "method_id": 0}


# Each kind of step, its weight, and the share of programs that have it.
MOVES = [
    (Program.publish, 30, 1),
    (Program.settle, 35, 1),
    (Program.get, 10, 0.8),
    (Program.consume, 8, 0.85),
    (Program.cancel, 4, 0.7),
    (Program.set_prefetch, 10, 0.7),
    (Program.recover, 2, 0.3),
    (Program.close, 2, 0.7),
    (Program.select_confirms, 3, 0.5),
    (Program.select_transactions, 4, 0.3),
    (Program.end_transaction, 12, 1),
    (Program.declare_queue, 4, 0.7),
    (Program.declare_odd_queue, 4, 0.25),
    (Program.delete_queue, 1, 0.4),
    (Program.purge, 1.5, 0.5),
    (Program.declare_exchange, 4, 0.4),
    (Program.delete_exchange, 1, 0.4),
    (Program.bind, 7, 0.55),
    (Program.unbind, 2, 0.5),
]
