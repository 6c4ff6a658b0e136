"""The values from which AMQP programs pick their keys, headers, properties and arguments."""

EXCHANGE_TYPES = ["direct", "fanout", "topic", "headers"]
KEYS = ["a", "b", "a.b", "a.b.c", "", "a..c"]
PATTERNS = [*KEYS, "#", "*", "a.*", "a.#", "#.c", "*.b.#", "#.#", "*.*"]
HEADERS = [{"k": 1}, {"k": 2}, {"k": "1"}, {"j": "v"}, {"k": 1, "j": "v"}, {"x-k": 1}, {"k": None}, {}]
# A time that does not run out during a program. The only other time is 0.
LONG_MS = 3_600_000
PROPERTIES = {
    "content_type": ["text/plain", ""],
    "content_encoding": ["gzip"],
    "delivery_mode": [1, 2],
    "correlation_id": ["call-1"],
    "reply_to": ["replies"],
    "message_id": ["id-1"],
    "timestamp": [1_700_000_000],
    "type": ["order"],
    "user_id": ["guest"],
    "app_id": ["shop"],
}
# What a second or a mistaken declaration of a queue adds.
ODD_QUEUE_ARGUMENTS = [
    ("x-max-length", [7, -1, "7"]),
    ("x-max-length-bytes", [1000, -1, "many"]),
    ("x-message-ttl", [LONG_MS + 1, -1, "1000"]),
    ("x-expires", [LONG_MS + 1, 0, -1]),
    ("x-overflow", ["drop-head", "sideways", 1]),
    ("x-max-priority", [2, 256, -1, "2"]),
    ("x-queue-type", ["classic", "quorum", "heap"]),
    ("x-queue-mode", ["lazy", "default", "eager"]),
    ("x-queue-version", [2]),
    ("x-single-active-consumer", [False, "yes"]),
    ("x-dead-letter-exchange", ["$nowhere", 1]),
    ("x-dead-letter-routing-key", ["nowhere", 1]),
    ("x-dead-letter-strategy", ["at-most-once", "twice"]),
    ("x-delivery-limit", [30, "3"]),
    ("x-consumer-timeout", [LONG_MS]),
    ("x-max-age", ["1D"]),
    ("x-queue-leader-locator", ["balanced", "nearest"]),
    ("x-of-the-application", [1]),
    ("owner", ["billing"]),
]
