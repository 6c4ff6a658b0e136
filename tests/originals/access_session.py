"""Performs the steps of access_programs.py, each as the user that it names.

An address is `AMQP_HOST:PORT+HTTP_HOST:PORT`, and may end in `+USER:PASSWORD` of an administrator other than guest.

    [USER, "GET path", BODY]                   A request to the management API. The user `root` is that administrator.
    [USER, "Queue.Bind", FIELDS, VIRTUAL_HOST] An AMQP method, on the user's connection to that host.

In a step, `@` stands for a number that no other run has, and `$own` for the last queue that the server has named.
The answer is "ok", AMQP's reply code or HTTP's status. For a list of names, it is the names that have that number.
"""

import base64
import http.client
import json
import secrets
import time
from typing import Any

import pika

PASSWORD = "a long password"
QUEUES = ["app.jobs@", "orders.eu@", "orders.all@"]
EXCHANGES = ["app.events@", "orders.all@"]
# RabbitMQ closes an HTTP connection that is idle for 5 s.
IDLE_SECONDS_MAX = 2


class Session:
    def __init__(self, addresses: list[str], wait_s: float) -> None:
        self.amqp, management, *login = secrets.choice(addresses).split("+")
        self.root = login[0] if login else "guest:guest"
        self.http = http.client.HTTPConnection(management, timeout=wait_s)
        self.requested_at = 0.0
        self.wait_s = wait_s
        self.number = f"{secrets.randbelow(10**12):012}"
        self.own_queue = ""
        self.channels: dict[str, Any] = {}

    def perform(self, step: list[Any], _expected: object = None) -> object:
        user, name, fields, *host = json.loads(json.dumps(step).replace("@", self.number).replace("$own", self.own_queue))
        if user == "root":
            # RabbitMQ's connections remember tags and permissions.
            self.disconnect()
        if not host:
            return self.request(user, name, fields)
        try:
            self.call(self.channel(user, host[0]), name, fields)
        except pika.exceptions.ChannelClosedByBroker as closed:
            return closed.reply_code
        except pika.exceptions.ProbableAccessDeniedError as refused:
            if "(530)" not in str(refused):
                raise
            return 530
        return "ok"

    def request(self, user: str, line: str, body: object) -> object:
        method, path = line.split()
        login = self.root if user == "root" else f"{user}:{PASSWORD}"
        headers = {"authorization": "Basic " + base64.b64encode(login.encode()).decode(), "content-type": "application/json"}
        if time.monotonic() - self.requested_at > IDLE_SECONDS_MAX:
            self.http.close()
        self.requested_at = time.monotonic()
        self.http.request(method, f"/api/{path}", None if body is None else json.dumps(body).encode(), headers)
        response = self.http.getresponse()
        text = response.read()
        # RabbitMQ reports a denied publish with the status 400.
        if b"403 ACCESS_REFUSED" in text:
            return 401
        # The user may run this check. Its verdict depends on the queues that other programs are creating.
        if response.status == http.HTTPStatus.SERVICE_UNAVAILABLE and path.endswith("quorum-critical") and b"need this broker" in text:
            return "ok"
        if response.status >= http.HTTPStatus.MULTIPLE_CHOICES:
            return response.status
        if "columns=name" not in path:
            return "ok"
        return sorted(row["name"].replace(self.number, "@") for row in json.loads(text) if self.number in row["name"])

    def channel(self, user: str, host: str) -> pika.adapters.blocking_connection.BlockingChannel:
        if host not in self.channels:
            ip, port = self.amqp.rsplit(":", 1)
            login = pika.PlainCredentials(user, PASSWORD)
            parameters = pika.ConnectionParameters(ip, int(port), host, login, stack_timeout=self.wait_s)
            self.channels[host] = pika.BlockingConnection(parameters).channel()
        if self.channels[host].is_closed:
            self.channels[host] = self.channels[host].connection.channel()
        return self.channels[host]

    def call(self, channel: pika.adapters.blocking_connection.BlockingChannel, name: str, fields: dict[str, Any]) -> None:
        if name == "Basic.Publish":
            channel.basic_publish(fields["exchange"], fields["routing_key"], b"m", pika.BasicProperties(**fields["properties"]))
            # The reply comes after a refusal would have.
            channel.basic_qos()
        elif name == "Basic.Consume":
            channel.basic_consume(on_message_callback=lambda *_: None, **fields)
        elif name == "Exchange.Declare":
            channel.exchange_declare(exchange_type=fields.pop("type"), **fields)
        elif name == "Queue.Declare" and not fields["queue"]:
            self.own_queue = channel.queue_declare(**fields).method.queue
        else:
            getattr(channel, name.lower().replace(".", "_"))(**fields)

    def disconnect(self) -> None:
        while self.channels:
            connection = self.channels.popitem()[1].connection
            if connection.is_open:
                connection.close()

    def close(self) -> None:
        objects = [f"queues/%2F/{name}" for name in QUEUES] + [f"exchanges/%2F/{name}" for name in EXCHANGES]
        for path in [*objects, "policies/%2F/p@", "vhosts/h@", "vhosts/new@", "users/u.@"]:
            self.perform(["root", f"DELETE {path}", None])
        self.http.close()
