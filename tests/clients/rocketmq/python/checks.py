"""Prints ../expected.txt, by RocketMQ's client for Python."""

import os
import time
from concurrent.futures import ThreadPoolExecutor

from rocketmq import FilterExpression, TransactionResolution
from rocketmq.grpc_protocol import FilterType

from clients import message, producer, push_consumer, receive, wait_until


def listed(items):
    return f"[{', '.join(map(str, items))}]"


def texts(messages):
    return listed(sorted({it.body.decode() for it in messages}))


def fields(topic):
    receipt = producer(topic).send(message(topic, "hello", {"weight": "5"}, tag="air", keys="k1"))
    [got] = receive(topic, topic, 1)
    same = "the same" if got.message_id == receipt.message_id else "another"
    return f"{got.tag} {listed(got.keys)} {{weight={got.properties['weight']}}} attempt {got.delivery_attempt}, {same} id"


def filters(topic):
    sender = producer(topic)
    for text, tag, weight in [("a", "air", "5"), ("b", "sea", "900"), ("c", "rail", "70")]:
        sender.send(message(topic, text, {"weight": weight}, tag=tag))
    by_tag = receive(topic, topic, 2, FilterExpression("air || rail"))
    by_sql = receive(topic, f"{topic}-2", 1, FilterExpression("weight > 50 AND TAGS <> 'rail'", FilterType.SQL))
    return f"{texts(by_tag)} {texts(by_sql)}"


def order(topic):
    sender, seen = producer(topic), []
    for text in ["a0", "b0", "a1", "b1", "a2", "b2"]:
        sender.send(message(topic, text, message_group=text[0]))

    def succeeds(received):
        seen.append(text := received.body.decode())
        return text != "a1" or seen.count(text) > 1

    push_consumer(topic, topic, succeeds)
    wait_until(lambda: len(seen) >= 7)
    return " ".join(listed(text for text in seen if text[0] == group) for group in "ab")


def dead(topic):
    attempts = []
    producer(topic).send(message(topic, "poison"))
    push_consumer(topic, topic, lambda received: attempts.append(received.delivery_attempt))
    return f"{texts(receive(f'%DLQ%{topic}', f'{topic}-2', 1))} after attempts {attempts}"


def recall(topic):
    sender = producer(topic)
    due = int(time.time()) + 9
    sender.recall_message(topic, sender.send(message(topic, "recalled", delivery_timestamp=due)).recall_handle)
    sender.send(message(topic, "kept", delivery_timestamp=due))
    return texts(receive(topic, topic, 1))


def transactions(topic):
    commit, rollback = TransactionResolution.COMMIT, TransactionResolution.ROLLBACK
    sender = producer(topic, lambda text: commit if text in ("committed", "forgotten") else rollback)
    begun = {text: sender.begin_transaction() for text in ["abandoned", "forgotten", "rolled back", "committed"]}
    for text, transaction in begun.items():
        sender.send(message(topic, text), transaction)
    begun["rolled back"].rollback()
    begun["committed"].commit()
    return texts(receive(topic, topic, 2))


pool = ThreadPoolExecutor(6)
checks = [fields, filters, order, dead, recall, transactions]
for check, run in [(check, pool.submit(check, f"python-{check.__name__}")) for check in checks]:
    print(f"{check.__name__}: {run.exception() or run.result()}", flush=True)
os._exit(0)  # the clients' threads would go on
