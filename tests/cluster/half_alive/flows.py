"""Sends and receives through one port until it is killed, and prints the name of each step that succeeds.

The arguments are the flow and the brokers' hosts. The clients have their defaults, unless LOW_TIMEOUTS is set. After an error
they try again, as an application would.
"""

import itertools
import os
import subprocess
import sys
import threading
import time
import urllib.request

FLOW, *HOSTS = sys.argv[1:]
LOW_TIMEOUTS = bool(os.environ["LOW_TIMEOUTS"])
PAUSE_SECONDS = 0.2
# Larger than a packet, so that a wrong MTU matters.
BODY = "x" * 2_000


def addresses(port, separator=","):
    return separator.join(f"{host}:{port}" for host in HOSTS)


def done(step):
    os.write(1, f"{step}\n".encode())


def keep_doing(work, *arguments):
    def loop():
        while True:
            try:
                work(*arguments)
            except Exception as error:  # noqa: BLE001 - the clients' errors have no common type
                print(time.strftime("%X"), work.__name__, repr(error), file=sys.stderr, flush=True)
            time.sleep(PAUSE_SECONDS)

    threading.Thread(target=loop).start()


def grpc():
    def mqctl(*words, **pipes):
        return subprocess.Popen([os.environ["MQCTL"], "--brokers", addresses(9650), *words], text=True, **pipes)

    def consume(step, *words):
        for _ in mqctl("consume", "grpc", *words, stdout=subprocess.PIPE).stdout:
            done(step)

    producer = mqctl("produce", "grpc", stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
    keep_doing(lambda: print(BODY, file=producer.stdin, flush=True))
    keep_doing(consume, "grpc-reader")
    keep_doing(consume, "grpc-group", "-g", "readers", "--auto-ack")
    keep_doing(consume, "grpc-queue", "--queue", "workers", "--auto-ack")


def http():
    def post(hosts):
        url = f"http://{next(hosts)}:9650/v1/topics/http/records"
        while True:
            urllib.request.urlopen(url, BODY.encode(), timeout=4 if LOW_TIMEOUTS else None).close()
            done("http-producer")
            time.sleep(PAUSE_SECONDS)

    keep_doing(post, itertools.cycle(HOSTS))


def kafka():
    from confluent_kafka import Consumer, KafkaException, Producer

    config = {"bootstrap.servers": addresses(9092)}
    if LOW_TIMEOUTS:
        config |= {"socket.timeout.ms": 2_000, "socket.connection.setup.timeout.ms": 1_000}
    of_producers = {"request.timeout.ms": 2_000} if LOW_TIMEOUTS else {}

    def produce(producer):
        producer.produce("kafka", BODY, on_delivery=lambda error, _: error or done("kafka-producer"))
        producer.poll(0)

    def transact():
        producer = Producer(config | of_producers | {"transactional.id": "writer"})
        producer.init_transactions()
        while True:
            producer.begin_transaction()
            producer.produce("transactions", BODY)
            try:
                producer.commit_transaction()
                done("kafka-transactions")
            except KafkaException:
                producer.abort_transaction()
            time.sleep(PAUSE_SECONDS)

    def consume(consumer, protocol):
        if consumer.consume(100, PAUSE_SECONDS):
            consumer.commit(asynchronous=False)
            done(f"kafka-{protocol}")

    keep_doing(produce, Producer(config | of_producers))
    keep_doing(transact)
    for protocol in ["classic", "consumer"]:
        consumer = Consumer(config | {"group.id": protocol, "group.protocol": protocol})
        consumer.subscribe(["kafka"])
        keep_doing(consume, consumer, protocol)


def amqp():
    import pika

    options = {"heartbeat": 1, "socket_timeout": 1, "stack_timeout": 1} if LOW_TIMEOUTS else {}

    def open_channel():
        channel = pika.BlockingConnection([pika.ConnectionParameters(host, **options) for host in HOSTS]).channel()
        channel.queue_declare("amqp", durable=True)
        return channel

    def publish():
        channel = open_channel()
        channel.confirm_delivery()
        while True:
            channel.basic_publish("", "amqp", BODY)
            done("amqp-publisher")
            channel.connection.sleep(PAUSE_SECONDS)

    def consume():
        channel = open_channel()
        for delivery, _, _ in channel.consume("amqp"):
            channel.basic_ack(delivery.delivery_tag)
            done("amqp-consumer")

    keep_doing(publish)
    keep_doing(consume)


def rocketmq():
    os.environ["ROCKETMQ"] = addresses(8081, ";")
    import rocketmq as client
    from clients import message, started

    config = client.ClientConfiguration(os.environ["ROCKETMQ"], client.Credentials())
    everything = {"rocketmq": client.FilterExpression()}

    class Listener(client.MessageListener):
        def consume(self, _):
            done("rocketmq-push")
            return client.ConsumeResult.SUCCESS

    def send(producer):
        producer.send(message("rocketmq", BODY))
        done("rocketmq-producer")

    def receive(consumer):
        for received in consumer.receive(16, 30):
            consumer.ack(received)
            done("rocketmq-simple")

    keep_doing(send, started(client.Producer(config, ["rocketmq"])))
    keep_doing(receive, started(client.SimpleConsumer(config, "simple", everything)))
    started(client.PushConsumer(config, "push", Listener(), everything))


def zeromq():
    import zmq

    def connected(kind):
        socket = zmq.Context.instance().socket(kind)
        for host in HOSTS:
            socket.connect(f"tcp://{host}:5557")
        return socket

    def pull(socket):
        while socket.recv():
            done("zeromq-pull")

    keep_doing(connected(zmq.PUSH).send_string, BODY)
    keep_doing(pull, connected(zmq.PULL))


globals()[FLOW]()
threading.Event().wait()
