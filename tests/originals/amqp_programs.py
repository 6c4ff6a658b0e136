"""The AMQP side of differential.py, and how to recognise each intended difference from RabbitMQ."""

import collections
import contextlib
import copy
import time

import amqp_session
import amqp_steps

JOBS = 4
# An answer that has not changed for so long counts as final.
SETTLE_S = 2


def version(address):
    with contextlib.closing(Session([address], 0)) as session:
        return f"{session.server['product']} {session.server['version']}"


def program(random):
    return amqp_steps.Program(random).steps()


class Session(amqp_session.Session):
    """A session that does not wait for the original's answer once it has one that differs as intended."""

    def __init__(self, addresses, wait_s):
        super().__init__(addresses, wait_s)
        self.earlier = []

    def perform(self, step, expected):
        answer = super().perform(step, expected)
        self.earlier.append((step, expected))
        return answer

    def is_awaited(self, step, expected, answer):
        return answer == expected or intended(self.earlier, step, expected, answer) is not None


class SettlingSession(Session):
    """A session that takes a differing answer only once it is final. A rule may match one that lacks a late delivery."""

    def perform(self, step, expected):
        self.last_answer = None
        return super().perform(step, expected)

    def is_awaited(self, step, expected, answer):
        if answer != self.last_answer:
            self.last_answer = copy.deepcopy(answer)
            self.changed_at = time.monotonic()
        is_final = answer == expected or time.monotonic() - self.changed_at >= SETTLE_S
        return is_final and super().is_awaited(step, expected, answer)


def intended(earlier, step, original, mq):
    case = Case(earlier, step, original, mq)
    for name, leave_out in PASSING_RULES.items():
        case.original, case.mq = leave_out(case, case.original), leave_out(case, case.mq)
        if case.original == case.mq:
            return name
    return next((name for name, applies in DIVERGING_RULES.items() if applies(case)), None)


class Case:
    """Two answers that differ, and what the steps before them have declared."""

    def __init__(self, earlier, step, original, mq):
        self.original, self.mq = original, mq
        _, self.method, self.fields = step
        # The arguments of each queue that has existed, its count before this step, and the queue of each consumer.
        self.arguments, self.ready, self.queues = {}, {}, {"get": self.fields.get("queue")}
        # The queues that have got several messages in one step.
        self.filled_at_once = set()
        # The queues that each open channel has read, each with its consumer, and those of the channels that have closed.
        self.sources, self.abandoned = collections.defaultdict(set), set()
        self.has_exclusive = False
        self.has_requeued = False
        for earlier_step, answer in earlier:
            self.note(earlier_step, answer)
            self.ready |= answer.get("ready", {})
        self.note(step, original)

    def note(self, step, answer):
        channel, method, fields = step
        if method == "Queue.Declare" and "reply" in answer and fields["queue"] in answer.get("ready", {}):
            self.arguments[fields["queue"]] = fields.get("arguments", {})
        if method == "Basic.Consume" and "reply" in answer:
            self.queues[fields["consumer_tag"]] = fields["queue"]
            self.has_exclusive |= "exclusive" in fields
        if method in ("Basic.Consume", "Basic.Get"):
            self.sources[channel].add((fields["queue"], fields.get("consumer_tag", "get")))
        # For each queue, how many of its receivers this step has closed.
        self.closed_receivers = collections.Counter()
        for closed in [channel] if method == "Channel.Close" else answer.get("closed", {}):
            self.closed_receivers.update(queue for queue, _ in self.sources.pop(int(closed), set()))
        self.abandoned.update(self.closed_receivers)
        self.has_requeued |= fields.get("requeue", False)
        added = collections.Counter()
        for queue, count in answer.get("ready", {}).items():
            added[queue] += (count or 0) - (self.ready.get(queue) or 0)
        for consumer, messages in answer.get("delivered", {}).items():
            added[self.queues[consumer]] += len(messages)
        self.filled_at_once |= {queue for queue, count in added.items() if count > 1}

    def is_quorum(self, queue):
        return self.arguments.get(queue, {}).get("x-queue-type") == "quorum"

    def is_refused_only_by_original(self, code):
        return code in self.original.get("closed", {}).values() and "closed" not in self.mq

    def full_queues(self):
        """The queues that may refuse what this step publishes."""
        if self.method not in ("Basic.Publish", "Tx.Commit"):
            return
        for queue, arguments in self.arguments.items():
            length_max = arguments.get("x-max-length", arguments.get("x-max-length-bytes", 0) // amqp_steps.BODY_MAX_BYTES)
            is_refusing = arguments.get("x-overflow", "drop-head") != "drop-head"
            if is_refusing and self.ready[queue] is not None and self.ready[queue] >= length_max:
                yield queue

    def first_swap(self):
        """The queue, and the two messages that one receiver has got in the place of each other. None if there are none."""
        of_mq = received(self.mq)
        for receiver, messages in received(self.original).items():
            for one, other in zip(messages, of_mq.get(receiver, []), strict=False):
                if one["body"] != other["body"]:
                    return self.queues[receiver], [one, other]
        return None, []


def received(answer):
    """The messages of each consumer, and that of a get."""
    match answer.get("reply"):
        case ["Basic.GetOk", {"message": message}]:
            return answer.get("delivered", {}) | {"get": [message]}
    return answer.get("delivered", {})


def without_consumer_counts_of_quorum_queues(case, answer):
    counts = {queue: count for queue, count in answer.get("consumers", {}).items() if not case.is_quorum(queue)}
    return answer | {"consumers": counts}


def with_delivery_counts_of_rabbitmq_4_2(_case, answer):
    """4.2 has in `x-delivery-count` what 4.3 has in `x-acquired-count`."""
    answer = copy.deepcopy(answer)
    for messages in received(answer).values():
        for headers in (message.get("headers", {}) for message in messages):
            if "x-acquired-count" in headers:
                headers["x-delivery-count"] = headers.pop("x-acquired-count")
    return answer


def without_deliveries_of_dead_letters(case, answer):
    answer = copy.deepcopy(answer)
    for receiver, messages in received(answer).items():
        for message in messages:
            if case.is_quorum(case.queues.get(receiver)) and "x-death" in message.get("headers", {}):
                message.pop("redelivered", None)
                message["headers"].pop("x-delivery-count", None)
    return answer


def without_count_of_get_before_expiry(case, answer):
    answer = copy.deepcopy(answer)
    queue = case.fields.get("queue")
    ready_after = case.original.get("ready", {}).get(queue)
    if "get" in received(answer) and ready_after is not None and ready_after < case.ready[queue] - 1:
        answer["reply"][1].pop("message_count", None)
    return answer


def is_order_of_requeued(case):
    queue, messages = case.first_swap()
    if case.is_quorum(queue) and all("redelivered" in message for message in messages):
        return True
    # The order also decides which messages a length limit drops, and so how many fit into a limit in bytes.
    deaths = [message["headers"]["x-death"][0] for message in messages if "x-death" in message.get("headers", {})]
    is_other_dropped = len(deaths) == 2 and all(it["reason"] == "maxlen" and case.is_quorum(it["queue"]) for it in deaths)
    is_other_count = any(
        case.is_quorum(queue) and "x-max-length-bytes" in case.arguments[queue] and case.mq["ready"][queue] != count
        for queue, count in case.original.get("ready", {}).items()
        if queue in case.mq.get("ready", {})
    )
    return case.has_requeued and (is_other_dropped or is_other_count)


def is_order_of_dead_letters(case):
    queue, messages = case.first_swap()
    reasons = {message.get("headers", {}).get("x-last-death-reason") for message in messages}
    return len(reasons) == 1 and None not in reasons and queue in case.filled_at_once


def is_length_of_quorum_queue(case):
    return any(case.is_quorum(queue) for queue in case.full_queues())


def is_length_of_classic_queue(case):
    """The limit is in bytes, or 0."""
    return any(not case.arguments[queue].get("x-max-length") for queue in case.full_queues())


def is_requeue_beyond_length(case):
    """What the original has dropped may have reached another queue's consumer as a dead letter."""
    of_original = {(case.queues[it], message["body"]) for it, messages in received(case.original).items() for message in messages}
    may_requeue = case.fields.get("requeue") or case.method in ("Tx.Commit", "Channel.Close") or "closed" in case.original
    return may_requeue and any(
        "redelivered" in message and (case.queues[consumer], message["body"]) not in of_original
        for consumer, messages in case.mq.get("delivered", {}).items()
        if case.arguments[case.queues[consumer]].keys() & {"x-max-length", "x-max-length-bytes"}
        for message in messages
    )


def is_requeue_in_steps(case):
    """A closing channel had several receivers, and mq has kept one more message within a limit in bytes."""
    of_original, of_mq = (case.ready | answer.get("ready", {}) for answer in (case.original, case.mq))
    return any(
        count > 1 and "x-max-length-bytes" in case.arguments[queue] and of_mq[queue] == of_original[queue] + 1
        for queue, count in case.closed_receivers.items()
        if of_original.get(queue)
    )


def is_poison_isolation(case):
    """After a close, mq has kept a message that the original has given up, or holds one back to deliver it alone."""

    def total_and_ready(answer, queue):
        ready = (case.ready | answer.get("ready", {})).get(queue) or 0
        return ready + sum(len(messages) for it, messages in received(answer).items() if case.queues[it] == queue), ready

    limited = [queue for queue in case.abandoned if "x-delivery-limit" in case.arguments.get(queue, {})]
    return any(
        total_and_ready(case.mq, queue) > total_and_ready(case.original, queue) or has_died_otherwise(case, queue) for queue in limited
    )


def has_died_otherwise(case, queue):
    """Both have the same dead letters, but one that mq has spared from the delivery limit has overflowed or expired."""

    def reasons(answer):
        messages = [message for messages in received(answer).values() for message in messages]
        deaths = [(message["body"], death) for message in messages for death in message.get("headers", {}).get("x-death", [])]
        return {body: death["reason"] for body, death in deaths if death["queue"] == queue}

    of_original, of_mq = reasons(case.original), reasons(case.mq)
    changes = {(of_original.get(body), of_mq.get(body)) for body, _ in of_original.items() ^ of_mq.items()}
    limits = {"x-max-length": "maxlen", "x-max-length-bytes": "maxlen"}
    if case.arguments[queue].get("x-message-ttl") == 0:
        limits["x-message-ttl"] = "expired"
    return bool(changes) and changes <= {("delivery_limit", limits[name]) for name in limits.keys() & case.arguments[queue]}


def is_commit_after_delete(case):
    return case.method == "Tx.Commit" and case.original.get("closed") == {"0": 506} and "reply" in case.mq


def is_exclusive_consumer(case):
    is_refused = "reply" in case.original and 403 in case.mq.get("closed", {}).values()
    return case.method == "Basic.Consume" and case.is_quorum(case.fields["queue"]) and is_refused and case.has_exclusive


def is_argument_of_other_type(case):
    arguments = case.fields.get("arguments", {})
    name = "x-max-priority" if arguments.get("x-queue-type") == "quorum" else "x-delivery-limit"
    return case.method == "Queue.Declare" and name in arguments and case.is_refused_only_by_original(406)


def is_limit_as_text(case):
    is_text = isinstance(case.fields.get("arguments", {}).get("x-delivery-limit"), str)
    return is_text and "reply" in case.original and 406 in case.mq.get("closed", {}).values()


def is_conditional_delete(case):
    is_conditional = case.method == "Queue.Delete" and case.fields.keys() & {"if_empty", "if_unused"}
    return is_conditional and case.is_quorum(case.fields["queue"]) and case.original.get("closed") == {"0": 540}


def is_get_beside_single_consumer(case):
    return case.method == "Basic.Get" and case.is_quorum(case.fields["queue"]) and case.is_refused_only_by_original(405)


def is_user_id(case):
    return case.fields.get("properties", {}).get("user_id") == "other" and case.is_refused_only_by_original(406)


# After these differences a program goes on. Each function returns an answer without what may differ.
PASSING_RULES = {
    "quorum-consumer-count": without_consumer_counts_of_quorum_queues,
    "delivery-count": with_delivery_counts_of_rabbitmq_4_2,
    "dead-letter-deliveries": without_deliveries_of_dead_letters,
    "get-count": without_count_of_get_before_expiry,
}
DIVERGING_RULES = {
    "quorum-requeue-order": is_order_of_requeued,
    "dead-letter-order": is_order_of_dead_letters,
    "quorum-length": is_length_of_quorum_queue,
    "classic-length": is_length_of_classic_queue,
    "quorum-exclusive": is_exclusive_consumer,
    "requeue-beyond-length": is_requeue_beyond_length,
    "requeue-in-steps": is_requeue_in_steps,
    "poison-isolation": is_poison_isolation,
    "commit-after-delete": is_commit_after_delete,
    "shared-arguments": is_argument_of_other_type,
    "limit-as-text": is_limit_as_text,
    "quorum-conditional-delete": is_conditional_delete,
    "quorum-get": is_get_beside_single_consumer,
    "user-id": is_user_id,
}
DIVERGING = DIVERGING_RULES.keys()
