"""The checks of ../README.md for pika, RabbitMQ's client. It publishes through one broker and consumes through another."""

import contextlib
import io
import os
import runpy
import time
from unittest.mock import patch

import pika
from confluent_kafka import Producer
from pika.exceptions import ChannelClosedByBroker, NackError, UnroutableError

ADDRESSES = [pika.URLParameters(f"amqp://{address}") for address in os.environ["AMQP_BROKERS"].split(",")]
WAIT_S = 20


def take(channel, queue):
    delivery, properties, body = next(channel.consume(queue, inactivity_timeout=WAIT_S))
    assert delivery, f"nothing comes from {queue}"
    return delivery, properties, body


def raised(kind, call, *arguments, **named):
    try:
        call(*arguments, **named)
    except kind as error:
        return error
    raise AssertionError(f"{call.__name__}{arguments} does not raise {kind.__name__}")


def snippet(_publisher, _consumer):
    with patch("pika.ConnectionParameters", lambda _: ADDRESSES[0]), contextlib.redirect_stdout(io.StringIO()) as printed:
        runpy.run_path(os.path.join(os.environ["EXAMPLES"], "amqp/hello.py"))
    assert printed.getvalue() == "Hello World!\n", printed.getvalue()


def routing(publisher, consumer):
    publisher.exchange_declare("pika-events", "topic")
    queues = {pattern: consumer.queue_declare("", exclusive=True).method.queue for pattern in ["*.paid", "order.#"]}
    for pattern, queue in queues.items():
        consumer.queue_bind(queue, "pika-events", pattern)
    for key in ["order.paid", "order.paid.twice", "bill.paid"]:
        publisher.basic_publish("pika-events", key, key, mandatory=True)
    raised(UnroutableError, publisher.basic_publish, "pika-events", "bill.sent", "", mandatory=True)
    got = [[consumer.basic_get(queue, auto_ack=True)[2] for _ in range(3)] for queue in queues.values()]
    assert got == [[b"order.paid", b"bill.paid", None], [b"order.paid", b"order.paid.twice", None]], got


def errors(publisher, consumer):
    consumer.queue_declare("pika-short", arguments={"x-max-length": 1, "x-overflow": "reject-publish"})
    publisher.basic_publish("", "pika-short", "confirmed")
    raised(NackError, publisher.basic_publish, "", "pika-short", "refused")
    error = raised(ChannelClosedByBroker, publisher.basic_get, "pika-none")
    assert error.args == (404, "NOT_FOUND - no queue 'pika-none' in vhost '/'"), error
    error = raised(ChannelClosedByBroker, consumer.queue_declare, "pika-short", durable=True)
    assert error.reply_code == 406 and "inequivalent arg 'durable'" in error.reply_text, error


def dead(publisher, consumer):
    for queue, successor, more in [("pika-work", "pika-wait", {}), ("pika-wait", "pika-work", {"x-message-ttl": 300})]:
        publisher.queue_declare(queue, arguments={"x-dead-letter-exchange": "", "x-dead-letter-routing-key": successor} | more)
    publisher.basic_publish("", "pika-work", "again")
    delivery, rejected_at = take(consumer, "pika-work")[0], time.monotonic()
    consumer.basic_reject(delivery.delivery_tag, requeue=False)
    _, properties, body = take(consumer, "pika-work")
    assert time.monotonic() - rejected_at > 0.29, "the message has not waited"
    deaths = [(death["queue"], death["reason"], death["count"]) for death in properties.headers["x-death"]]
    assert (body, deaths) == (b"again", [("pika-wait", "expired", 1), ("pika-work", "rejected", 1)]), (body, deaths)


def kafka(_publisher, consumer):
    producer = Producer({"bootstrap.servers": os.environ["BROKERS"], "log_level": 0})
    producer.produce("pika-kafka", b"from Kafka", b"key", headers={"h": b"1"})
    assert producer.flush(WAIT_S) == 0
    consumer.queue_declare("pika-kafka")
    delivery, properties, body = take(consumer, "pika-kafka")
    assert (got := (delivery.routing_key, properties.headers, body)) == ("key", {"h": "1"}, b"from Kafka"), got
    consumer.basic_ack(delivery.delivery_tag)
    # Without the ack, the end of its channel would make the record ready again.
    consumer.close()
    assert consumer.connection.channel().basic_get("pika-kafka")[0] is None


for check in [snippet, routing, errors, dead, kafka]:
    try:
        with pika.BlockingConnection(ADDRESSES[1]) as publishing, pika.BlockingConnection(ADDRESSES[2]) as consuming:
            confirmed = publishing.channel()
            confirmed.confirm_delivery()
            check(confirmed, consuming.channel())
        print("pika", check.__name__, "ok", flush=True)
    except Exception as error:
        print("pika", check.__name__, f"FAILED: {error!r}", flush=True)
