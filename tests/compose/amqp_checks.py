"""Observes a RabbitMQ service with pika and the management API. These are the keys of `x-expect`:

- `amqp`: the address for the `host` and for the Compose `network`. `management`: the address of that API for the host.
- `logins`: the password of each user. The first user is an administrator. `vhost`: their virtual host.
- `strangers`: further logins that must be refused. `readers`: the users who may not publish.
- `message_bytes_max`: the size of the largest body, if it is not RabbitMQ's default.
- `routes`: predefined bindings, each with its `exchange`, `key` and `queue`, and the number of messages that the queue `keeps`.
"""

import base64
import json
import urllib.error
import urllib.request

import pika
from pika.exceptions import ChannelClosedByBroker, ProbableAuthenticationError

WAIT_MAX_S = 60
MESSAGE_BYTES_MAX = 16 * 1024 * 1024
ACCESS_REFUSED = 403
PRECONDITION_FAILED = 406
PERSISTENT = pika.BasicProperties(delivery_mode=2)
ROUTED_BODIES = [b"1", b"2", b"3", b"4", b"5"]


def connect(expect, side, user, password):
    host, port = expect["amqp"][side].split(":")
    credentials = pika.PlainCredentials(user, password)
    return pika.BlockingConnection(pika.ConnectionParameters(host, int(port), expect.get("vhost", "/"), credentials))


def publish(connection, exchange, key, body):
    """Returns the code with which the broker refuses the message, or None if the broker confirms it."""
    try:
        with connection.channel() as channel:
            channel.confirm_delivery()
            channel.basic_publish(exchange, key, body, PERSISTENT, mandatory=True)
    except ChannelClosedByBroker as error:
        return error.reply_code
    return None


def read(connection, queue, *, removes):
    """Returns all bodies. Closing the channel requeues the messages that are not removed."""
    with connection.channel() as channel:
        return list(iter(lambda: channel.basic_get(queue, auto_ack=removes)[2], None))


def refused_logins(expect):
    return [*((user, "a wrong password") for user in expect["logins"]), *expect.get("strangers", {}).items()]


def check_logins(expect, side, queue):
    for user, password in expect["logins"].items():
        with connect(expect, side, user, password) as connection:
            if user in expect.get("readers", []):
                assert publish(connection, "", queue, b"intruder") == ACCESS_REFUSED, f"{user} may publish"

    for user, password in refused_logins(expect):
        try:
            connect(expect, side, user, password).close()
        except ProbableAuthenticationError:
            continue
        raise AssertionError(f"{user} is accepted with {password!r}")


def check_management(expect):
    def get_nodes(login):
        request = urllib.request.Request(f"http://{expect['management']}/api/nodes")
        if login:
            request.add_header("authorization", "Basic " + base64.b64encode(":".join(login).encode()).decode())
        try:
            return json.load(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=WAIT_MAX_S))
        except urllib.error.HTTPError as error:
            return error.code

    nodes = get_nodes(next(iter(expect["logins"].items())))
    assert isinstance(nodes, list) and len(nodes) == 1, nodes
    for login in [None, *refused_logins(expect)]:
        assert get_nodes(login) == 401, f"the management API accepts {login}"


def check_size(connection, size_max):
    connection.channel().queue_declare("sizes", durable=True)
    assert publish(connection, "", "sizes", bytes(size_max)) is None, f"a body of {size_max} bytes is refused"
    assert publish(connection, "", "sizes", bytes(size_max + 1)) == PRECONDITION_FAILED, f"a body above {size_max} bytes is accepted"
    assert read(connection, "sizes", removes=True) == [bytes(size_max)]


def check_route(connection, route):
    for body in ROUTED_BODIES:
        assert publish(connection, route["exchange"], route["key"], body) is None, route
    found = read(connection, route["queue"], removes=True)
    assert found == ROUTED_BODIES[-route.get("keeps", len(ROUTED_BODIES)) :], f"{route}: {found}"


def check(expect, side, names):
    queue = names[-1]
    with connect(expect, side, *next(iter(expect["logins"].items()))) as connection:
        connection.channel().queue_declare(queue, durable=True)
        assert publish(connection, "", queue, b"hello") is None
        check_logins(expect, side, queue)
        check_size(connection, expect.get("message_bytes_max", MESSAGE_BYTES_MAX))
        for route in expect.get("routes", []):
            check_route(connection, route)
        for name in names:
            found = read(connection, name, removes=False)
            assert found == [b"hello"], f"{name} has {found}"

    if "management" in expect and side == "host":
        check_management(expect)
