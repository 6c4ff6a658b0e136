"""Creates, uses and deletes a topic, groups, queues and connections on each port, and prints a line after each round.

The arguments are the seconds to run, and the brokers' addresses for gRPC, Kafka, AMQP, RocketMQ and ZeroMQ.
"""

import itertools
import os
import signal
import subprocess
import sys
import time
import urllib.request

import grpc
import pika
import zmq
from confluent_kafka import Consumer, Producer
from rocketmq.grpc_protocol import service_pb2 as wire
from rocketmq.grpc_protocol import service_pb2_grpc

ROUND_SECONDS_MIN = 2
ROUND_SECONDS_MAX = 180


def mqctl(address, line):
    options = ["-q", "--brokers", address, "-X", "connect.timeout.ms=60000", "-X", "request.timeout.ms=60000"]
    subprocess.run([os.environ["MQCTL"], *options, *line.split()], check=True, stdout=subprocess.PIPE)


def use_kafka(address, name):
    producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "log_level": 0})
    producer.produce(name, "from Kafka")
    assert producer.flush(60) == 0
    options = {"group.id": name, "group.protocol": "consumer", "auto.offset.reset": "earliest", "log_level": 0}
    consumer = Consumer(options | {"bootstrap.servers": address})
    consumer.subscribe([name])
    assert not consumer.poll(60).error()
    consumer.close()


def use_amqp(address, name):
    with pika.BlockingConnection(pika.URLParameters(f"amqp://{address}")) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        channel.exchange_declare(name, "fanout", auto_delete=True)
        queues = [channel.queue_declare("", exclusive=True), channel.queue_declare(f"{name}-queue", durable=True)]
        for declared in queues:
            channel.queue_bind(declared.method.queue, name)
        channel.basic_publish(name, "", "from AMQP")
        for declared in queues:
            assert channel.basic_get(declared.method.queue, auto_ack=True)[2] == b"from AMQP"
        channel.queue_delete(f"{name}-queue")


def use_rocketmq(address, name):
    """A push consumer that goes away with what it holds."""
    with grpc.insecure_channel(address) as channel:
        named = {"name": name}
        poll = wire.ReceiveMessageRequest(group=named, message_queue={"topic": named}, batch_size=32, auto_renew=True)
        options = {"metadata": [("x-mq-client-id", name)], "timeout": 60}
        receive = service_pb2_grpc.MessagingServiceStub(channel).ReceiveMessage
        # On a busy machine, a poll can end before the new queue has opened. The round's alarm limits the wait.
        while not [response for response in receive(poll, **options) if response.HasField("message")]:
            time.sleep(0.5)


def use_zeromq(address, name):
    with zmq.Context() as context, context.socket(zmq.SUB) as subscriber:
        monitor = subscriber.get_monitor_socket(zmq.EVENT_HANDSHAKE_SUCCEEDED)
        subscriber.subscribe(name)
        subscriber.connect(f"tcp://{address}")
        monitor.recv_multipart()
        monitor.close()


end = time.monotonic() + int(sys.argv[1])
brokers = zip(*(addresses.split(",") for addresses in sys.argv[2:]))
for number, (native, kafka, amqp, rocketmq, zeromq) in enumerate(itertools.cycle(brokers)):
    begun, name = time.monotonic(), f"round-{number}"
    if begun > end:
        break
    signal.alarm(ROUND_SECONDS_MAX)
    mqctl(native, f"topic create {name} --partitions 3")
    urllib.request.urlopen(f"http://{native}/v1/topics/{name}/records", b"from HTTP").close()
    use_kafka(kafka, name)
    use_amqp(amqp, name)
    use_rocketmq(rocketmq, name)
    use_zeromq(zeromq, name)
    mqctl(native, f"group delete {name} --yes")
    mqctl(native, f"topic delete {name} --purge --yes")
    print(number, flush=True)
    time.sleep(max(0, begun + ROUND_SECONDS_MIN - time.monotonic()))
