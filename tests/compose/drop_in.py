"""Runs Compose services that were written for Kafka and RabbitMQ, with only their image, volume and health check changed.

Usage: drop_in.py IMAGE COMPOSE... In each file of `services`, `x-clients` has the addresses for the host and for another
container, and the login. The client container mounts this Python, because no image with one is at hand.
"""

import base64
import json
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from pathlib import Path

import pika
import yaml
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

HERE = Path(__file__).resolve().parent
PROJECT = "mq-drop-in"
WAIT_MAX_S = 60


def use_amqp(address, clients, name):
    def connect(password):
        host, port = address.split(":")
        login = pika.PlainCredentials(clients["user"], password)
        return pika.BlockingConnection(pika.ConnectionParameters(host, int(port), clients.get("vhost", "/"), login))

    with connect(clients["password"]) as connection:
        channel = connection.channel()
        channel.queue_declare(name, durable=True)
        channel.confirm_delivery()
        channel.basic_publish("", name, b"hello")
        assert channel.basic_get(name, auto_ack=True)[2] == b"hello"
    try:
        connect("a wrong password")
    except pika.exceptions.ProbableAuthenticationError:
        return
    raise AssertionError("a wrong password is accepted")


def use_management(clients):
    def status(password):
        login = base64.b64encode(f"{clients['user']}:{password}".encode()).decode()
        request = urllib.request.Request(f"http://{clients['management']}/api/queues", headers={"authorization": f"Basic {login}"})
        try:
            return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=WAIT_MAX_S).status
        except urllib.error.HTTPError as error:
            return error.code

    assert [status(clients["password"]), status("a wrong password")] == [200, 401]


def use_kafka(address, clients, name):
    settings = {"bootstrap.servers": address, "log_level": 0}
    if "user" in clients:
        settings |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": clients["user"]}
        errors = []
        stranger = Producer(settings | {"sasl.password": "a wrong password", "error_cb": lambda error: errors.append(error.code())})
        deadline = time.monotonic() + WAIT_MAX_S
        while KafkaError._AUTHENTICATION not in errors:
            assert time.monotonic() < deadline, "a wrong password is accepted"
            stranger.poll(0.1)
        settings["sasl.password"] = clients["password"]

    producer, failures = Producer(settings), []
    if not clients.get("auto_create", True):
        assert producer.list_topics(name, WAIT_MAX_S).topics[name].error.code() == KafkaError.UNKNOWN_TOPIC_OR_PART
        admin = AdminClient(settings)
        admin.create_topics([NewTopic(name, 1, 1)])[name].result(WAIT_MAX_S)
    producer.produce(name, b"hello", on_delivery=lambda error, _: failures.append(error))
    assert producer.flush(WAIT_MAX_S) == 0 and failures == [None], failures
    partitions_count = len(producer.list_topics(name, WAIT_MAX_S).topics[name].partitions)
    assert partitions_count == clients.get("partitions", partitions_count)

    consumer = Consumer(settings | {"group.id": name, "auto.offset.reset": "earliest"})
    consumer.subscribe([name])
    record = consumer.poll(WAIT_MAX_S)
    if record.error():
        raise KafkaException(record.error())
    assert record.value() == b"hello"
    consumer.close()


def use(clients, side, name):
    """`side` is 0 on the host, and 1 in another container."""
    if "amqp" in clients:
        use_amqp(clients["amqp"][side], clients, name)
    else:
        use_kafka(clients["kafka"][side], clients, name)
    if "management" in clients and side == 0:
        use_management(clients)


def run(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=3 * WAIT_MAX_S).stdout.strip()


def start(compose):
    run(*compose, "up", "-d")
    container, deadline = run(*compose, "ps", "-q"), time.monotonic() + WAIT_MAX_S
    while run("docker", "inspect", "-f", "{{.State.Health.Status}}", container) != "healthy":
        assert time.monotonic() < deadline, run(*compose, "logs", "--no-color")
        time.sleep(0.5)


def check(path, image, compose):
    file = yaml.safe_load(path.read_text())
    clients = json.loads(json.dumps(file.pop("x-clients")).replace("$$", "$"))
    (service,) = file["services"].values()
    service |= {"image": image, "volumes": ["data:/data"]}
    service.pop("healthcheck", None)
    path.write_text(yaml.safe_dump(file | {"volumes": {"data": None}}))

    compose = [*compose, "-p", PROJECT, "-f", str(path)]
    mounts = [f"--volume={it}:{it}:ro" for it in {"/usr", "/lib", "/lib64", sys.prefix, sys.base_prefix, str(HERE)} if Path(it).exists()]
    in_container = ["docker", "run", "--rm", "--user=0", f"--network={PROJECT}_default", *mounts, f"--entrypoint={sys.executable}", image]
    try:
        start(compose)
        use(clients, 0, "first")
        run(*compose, "down")
        start(compose)
        use(clients, 0, "second")
        run(*in_container, str(HERE / "drop_in.py"), "--client", json.dumps(clients))
    finally:
        run(*compose, "down", "--volumes")


def main():
    if sys.argv[1] == "--client":
        use(json.loads(sys.argv[2]), 1, "third")
        return
    with tempfile.TemporaryDirectory() as directory:
        for path in sorted(Path(shutil.copytree(HERE / "services", f"{directory}/services")).glob("*.yaml")):
            check(path, sys.argv[1], sys.argv[2:])
            print(f"{path.stem}: clients work from the host and from another container", flush=True)


if __name__ == "__main__":
    main()
