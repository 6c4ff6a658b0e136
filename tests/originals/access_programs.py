"""Programs in which a user with random tags, permissions and topic permissions tries AMQP and the management API.

mq must enforce authorization. A program imports a user and a few objects. It then alternates between the user's attempts
and changes of its access. access_session.py says how steps are written.
"""

from collections.abc import Generator
from http import HTTPStatus
from random import Random
from typing import Any
from urllib.parse import quote

import access_session
import policies_programs
from access_session import EXCHANGES, PASSWORD, QUEUES

Method = tuple[str, dict[str, Any]]
Step = list[Any]
Steps = Generator[Step, object, None]

JOBS = 3
DIVERGING = {"topic-permission-stays"}
Session = SettlingSession = access_session.Session
version = policies_programs.version

USER = "u.@"
HOSTS = ["/", "h@"]
TAGS = ["management", "management", "policymaker", "monitoring", "administrator", "impersonator"]
# None of these can match the random part of a server-named queue.
PATTERNS = ["", "^$", ".*", ".*", ".*", "^orders", r"^app\.", r"\.eu", r"^(amq\.gen.*|amq\.default)$", r"^(?!amq\.)", r"^amq\.|\.all"]
KEY_PATTERNS = ["", ".*", r"^eu\.", "^{username}$", "^{vhost}-", "new|^{client_id}"]
KEYS = ["", "#", "eu.new", "us.new", USER, "u-@", "h@-a"]
NAMES = "?columns=name&disable_stats=true"
ROUTES = [
    *["whoami", "overview", "nodes", "cluster-name", "users", f"users/{USER}", "permissions", "topic-permissions"],
    *["connections", "channels", "consumers", f"connections/username/{USER}", "connections/username/other"],
    *["policies", "operator-policies", "parameters", "global-parameters", "vhost-limits", "feature-flags", "bindings"],
    *["health/checks/alarms", "health/checks/node-is-quorum-critical", "health/checks/is-in-service"],
    *[f"vhosts{NAMES}", f"queues{NAMES}", f"exchanges{NAMES}", f"queues/HOST{NAMES}", f"exchanges/HOST{NAMES}"],
    *["vhosts/HOST", "vhosts/HOST/permissions", "vhosts/HOST/connections", "vhosts/HOST/channels", "consumers/HOST"],
    *["bindings/HOST", "policies/HOST", "policies/HOST/p@", "operator-policies/HOST", "vhost-limits/HOST", "definitions/HOST"],
    f"topic-permissions/HOST/{USER}",
]


def program(random: Random) -> Steps:
    return Program(random).steps()


def dropped_restrictions(earlier: list[Any]) -> set[str]:
    """The exchanges that were deleted after their topic permission was last set."""
    restricted: set[str] = set()
    dropped: set[str] = set()
    for _, name, fields, *_ in (step for step, answer in earlier if answer == "ok"):
        if name == "POST definitions":
            restricted.add(fields["topic_permissions"][0]["exchange"])
        elif name.startswith("PUT topic-permissions"):
            restricted.add(fields["exchange"])
            dropped.discard(fields["exchange"])
        elif name.startswith(("Exchange.Delete", "DELETE exchanges")):
            dropped |= restricted & {fields["exchange"] if fields else name.rpartition("/")[2]}
    return dropped


def intended(earlier: list[Any], step: Step, original: object, mq: object) -> str | None:
    """In each of these differences, mq is stricter."""
    dropped = dropped_restrictions(earlier)
    if dropped and step[1].startswith(("GET topic-permissions", "DELETE topic-permissions")):
        return "topic-permission-stays" if (original, mq) == (404, "ok") else None
    if mq in (401, 403) and any(exchange in str(step) for exchange in dropped):
        return "topic-permission-stays"
    if mq != HTTPStatus.UNAUTHORIZED:
        return None
    if step[1].endswith(("node-is-quorum-critical", "is-in-service")):
        return "health-check-access"
    return "denial-first" if original == HTTPStatus.NOT_FOUND else None


class Program:
    def __init__(self, random: Random) -> None:
        self.random = random
        self.pick = random.choice
        self.host = self.pick(HOSTS)
        self.has_own_queue = False

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def steps(self) -> Steps:
        yield ["root", "POST definitions", self.definitions()]
        for phase in range(3):
            if phase:
                yield from self.change_access()
            own = yield [USER, "Queue.Declare", {"queue": "", "exclusive": True}, self.host]
            self.has_own_queue = own == "ok"
            for index in range(12):
                name, fields = self.method(f"c{index}")
                # RabbitMQ 4.2.5 can fail with an internal error when it deletes a missing exchange.
                passive = [USER, "Exchange.Declare", fields | {"type": "topic", "passive": True}, self.host]
                if name != "Exchange.Delete" or (yield passive) == "ok":
                    yield [USER, name, fields, self.host]
                yield [USER, *self.request()]
            yield [USER, "Exchange.Declare", {"exchange": "amq.topic", "type": "topic", "passive": True}, self.pick(HOSTS)]
        if self.chance(0.3):
            yield [USER, "PUT vhosts/new@", {}]
            yield [USER, "Queue.Declare", {"queue": "", "exclusive": True}, "new@"]

    def definitions(self) -> dict[str, Any]:
        common = {"vhost": self.host, "durable": True, "auto_delete": False, "arguments": {}}
        permitted = [host for host in HOSTS if self.chance(0.9 if host == self.host else 0.3)]
        return {
            "vhosts": [{"name": "h@"}],
            "users": [{"name": USER} | self.user()],
            "permissions": [{"user": USER, "vhost": host} | self.permission() for host in permitted],
            "topic_permissions": [{"user": USER, "vhost": self.host} | self.topic_permission()],
            "queues": [common | {"name": name} for name in self.random.sample(QUEUES, 2)],
            "exchanges": [common | {"name": self.pick(EXCHANGES), "type": "topic"}],
        }

    def user(self) -> dict[str, Any]:
        return {"password": PASSWORD, "tags": ",".join(sorted(set(self.random.sample(TAGS, self.pick([0, 1, 1, 1, 2])))))}

    def permission(self) -> dict[str, str]:
        return {kind: self.pick(PATTERNS) for kind in ["configure", "write", "read"]}

    def topic_permission(self) -> dict[str, str]:
        return {"exchange": self.exchange(), "write": self.pick(KEY_PATTERNS), "read": self.pick(KEY_PATTERNS)}

    def change_access(self) -> Steps:
        path = f"permissions/{quote(self.host, safe='@')}/{USER}"
        yield ["root", f"PUT users/{USER}", self.user()]
        for route, body in [(path, self.permission()), (f"topic-{path}", self.topic_permission())]:
            yield ["root", f"DELETE {route}", None] if self.chance(0.1) else ["root", f"PUT {route}", body]

    def exchange(self) -> str:
        return self.pick([*EXCHANGES, "amq.topic", "amq.topic", "amq.direct"])

    def queue_fields(self) -> dict[str, Any]:
        arguments = {}
        if self.chance(0.4):
            arguments["x-dead-letter-exchange"] = self.pick(["", *EXCHANGES])
            if self.chance(0.5):
                arguments["x-dead-letter-routing-key"] = self.pick(QUEUES)
        return {"durable": True, "arguments": arguments}

    def exchange_fields(self) -> dict[str, Any]:
        arguments = {"alternate-exchange": self.pick(["", "amq.fanout"])} if self.chance(0.4) else {}
        return {"type": "topic", "durable": True, "arguments": arguments}

    def properties(self) -> object:
        copies = {"headers": {self.pick(["CC", "BCC"]): [self.pick(KEYS)]}}
        return self.pick([{}, {}, copies, {"user_id": self.pick([USER, "other"])}])

    def method(self, consumer_tag: str) -> Method:
        queue = "$own" if self.has_own_queue and self.chance(0.3) else self.pick(QUEUES)
        declared, exchange, key = self.pick(EXCHANGES), self.exchange(), self.pick(KEYS)
        bind = self.pick(["Bind", "Bind", "Unbind"])
        recipient = self.pick([queue, queue, "amq.rabbitmq.reply-to.gone"])
        frequent: list[Method] = [
            ("Queue.Declare", {"queue": self.pick(QUEUES)} | self.queue_fields()),
            (f"Queue.{bind}", {"queue": queue, "exchange": exchange, "routing_key": key}),
            ("Exchange.Declare", {"exchange": declared} | self.exchange_fields()),
            ("Basic.Publish", {"exchange": exchange, "routing_key": key, "properties": self.properties()}),
        ]
        others: list[Method] = [
            ("Queue.Declare", {"queue": queue, "passive": True}),
            ("Queue.Purge", {"queue": queue}),
            ("Queue.Delete", {"queue": queue}),
            ("Exchange.Declare", {"exchange": exchange, "type": "topic", "passive": True}),
            (f"Exchange.{bind}", {"destination": declared, "source": exchange, "routing_key": key}),
            ("Exchange.Delete", {"exchange": declared}),
            ("Basic.Publish", {"exchange": "", "routing_key": recipient, "properties": self.properties()}),
            ("Basic.Get", {"queue": queue}),
            ("Basic.Consume", {"queue": queue, "consumer_tag": consumer_tag}),
        ]
        return self.pick(2 * frequent + others)

    def request(self) -> tuple[str, object]:
        host = quote(self.host if self.chance(0.7) else self.pick(HOSTS), safe="@")
        if self.chance(0.45):
            return "GET " + self.pick(ROUTES).replace("HOST", host), None
        queue, exchange = f"queues/{host}/{self.pick(QUEUES)}", f"exchanges/{host}/{self.pick(EXCHANGES)}"
        binding = f"bindings/{host}/e/{self.exchange()}/{self.pick(['q', 'e'])}/orders.all@"
        key = {"routing_key": self.pick(KEYS)}
        message = key | {"payload": "m", "payload_encoding": "string", "properties": self.properties()}
        requests: list[tuple[str, object]] = [
            (f"GET {self.pick([queue, exchange])}", None),
            (f"DELETE {self.pick([queue, exchange])}", None),
            (f"PUT {queue}", self.queue_fields()),
            (f"DELETE {queue}/contents", None),
            (f"POST {queue}/get", {"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}),
            (f"PUT {exchange}", self.exchange_fields()),
            (f"POST exchanges/{host}/{self.pick([self.exchange(), 'amq.default'])}/publish", message),
            (f"POST {binding}", key),
            (f"DELETE {binding}/~", None),
            (f"PUT policies/{host}/p@", {"pattern": "@", "definition": {"max-length": 100}}),
            (f"DELETE policies/{host}/p@", None),
            ("DELETE connections/username/other", None),
        ]
        return self.pick(requests)
