"""The connections to the brokers, and when to turn to the next one. Both clients share this."""

from __future__ import annotations

import copy
import itertools
import math
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

import grpc  # type: ignore[import-untyped,unused-ignore]

from ._backoff import PAUSE_MIN, Backoff
from ._calls import Call, ProduceOnce
from ._errors import TOKEN_FAILED, Error, of_status
from ._hooks import HandlerHook, SendHook
from ._messages import POOL, message
from ._settings import Settings
from ._steering import DIVERT_AFTER, Outage, Steering

#: The longest timeout, in seconds. Brokers remember an idempotency key for at least twice as long.
TIMEOUT_MAX = 60.0
_HANDSHAKE_WAIT = 0.02
#: A broker allows 256 streams on a connection and nginx 128, and gRPC silently queues further calls.
_LONG_POLLS_PER_CONNECTION = 100

_CHANNEL_OPTIONS = [
    ("grpc.max_receive_message_length", -1),
    # A broker that hangs is left after ten seconds, whether it has accepted the connection or not.
    ("grpc.keepalive_time_ms", 5_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.ping_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.min_reconnect_backoff_ms", 5_000),
    # gRPC would wait for up to two minutes before it tries a broker again.
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    # A connection carries a limited number of streams, so clients do not share one.
    ("grpc.use_local_subchannel_pool", 1),
    # Variables such as https_proxy are set for downloads, and must not divert records and credentials.
    ("grpc.enable_http_proxy", 0),
]


class Brokers:
    """`api` is the module grpc or grpc.aio."""

    def __init__(
        self, api: Any, settings: Settings, timeout: float, send_hook: SendHook | None, handler_hook: HandlerHook | None
    ) -> None:
        if not 0 < timeout <= TIMEOUT_MAX:
            raise ValueError(f"timeout is {timeout}; expected at most {TIMEOUT_MAX} seconds")

        self.addresses = settings.addresses
        self.timeout = timeout
        self.send_hook = send_hook
        self.handler_hook = handler_hook
        self.is_closed = False
        self.current = self.addresses[0]
        self.outages: dict[str, Outage] = {}
        self._api = api
        self._settings = settings
        self._tls = settings.credentials()
        #: By broker and number. Long polls use the connections from 1 on.
        self._channels: dict[tuple[str, int], Any] = {}
        self._methods: dict[tuple[str, int, str], Any] = {}
        #: Each long poll holds a seat. Taking and returning one is atomic, since a signal could leave a lock held.
        self._new_seats = itertools.count()
        self._free_seats: list[int] = []

    def for_background(self) -> Brokers:
        """The same brokers with blocking connections of their own, which outlive the client's and its event loop."""
        brokers = copy.copy(self)
        brokers.is_closed = False
        brokers._api = grpc
        brokers._channels = {}
        brokers._methods = {}
        return brokers

    def call[T](self, call: Call[T], timeout: float = math.inf) -> T:
        """Makes a blocking call, and repeats it for up to `timeout` seconds or the client's timeout."""
        attempts = Attempts(self, call, timeout)
        while True:
            broker = self.current
            if (lookup := attempts.lookup()) is not None:
                with suppress(Error):
                    self.attempt(lookup, broker, attempts.lookup_timeout())
            try:
                return self.attempt(call, broker, attempts.begin())
            except Error as error:
                pause = attempts.pause_after(broker, error)
            time.sleep(pause)

    def attempt[T](self, call: Call[T], broker: str, timeout: float) -> T:
        metadata = self.metadata() + call.headers
        with self.connection_for(call) as connection:
            method = self.method(broker, call.method, connection=connection)
            try:
                return call.result(method(call.request, timeout=timeout, metadata=metadata))
            except grpc.RpcError as status:
                raise self.failed(broker, status, connection) from None

    def failed(self, broker: str, status: Any, connection: int = 0) -> Error:
        """The error of a blocking call. If the broker was not reached, first gives its connection a moment to recover.

        Older versions of grpcio advance a handshake only while a call waits, so calls that fail at once would fail for ever.
        """
        error = of_status(broker, status)
        if error.reason == "UNAVAILABLE":
            with suppress(grpc.RpcError, ValueError):  # the second: the client was closed meanwhile
                check = self._channel(broker, connection).unary_unary("/grpc.health.v1.Health/Check")
                check(b"", timeout=_HANDSHAKE_WAIT, wait_for_ready=True)
        return error

    def metadata(self) -> list[tuple[str, str]]:
        try:
            authorization = self._settings.authorization()
        except Exception as cause:
            raise Error(TOKEN_FAILED, f"the token function failed: {cause!r}", may_pass=True) from cause
        return [] if authorization is None else [("authorization", authorization)]

    @contextmanager
    def connection_for(self, call: Call[Any]) -> Iterator[int]:
        """The number of a connection with room for one attempt. However many long polls there are, they block no send."""
        if not call.wait:
            yield 0
            return

        try:
            seat = self._free_seats.pop()
        except IndexError:
            seat = next(self._new_seats)
        try:
            yield 1 + seat // _LONG_POLLS_PER_CONNECTION
        finally:
            self._free_seats.append(seat)

    def method(self, broker: str, name: str, is_stream: bool = False, connection: int = 0) -> Any:
        """The stub of a call such as "ProducerService.ProduceOnce". A unary one takes its request as bytes."""
        if self.is_closed:
            raise ValueError("the client is closed")
        if (broker, connection, name) not in self._methods:
            method = POOL.FindMethodByName(f"mq.v1.{name}")
            channel = self._channel(broker, connection)
            make = channel.stream_stream if is_stream else channel.unary_unary
            self._methods[broker, connection, name] = make(
                f"/{method.containing_service.full_name}/{method.name}",
                request_serializer=message(method.input_type.name).SerializeToString if is_stream else None,
                response_deserializer=message(method.output_type.name).FromString,
            )
        return self._methods[broker, connection, name]

    def _channel(self, broker: str, connection: int = 0) -> Any:
        if (broker, connection) not in self._channels:
            if self._tls is None:
                channel = self._api.insecure_channel(broker, _CHANNEL_OPTIONS)
            else:
                channel = self._api.secure_channel(broker, self._tls, _CHANNEL_OPTIONS)
            self._channels.setdefault((broker, connection), channel)  # another thread may have been faster
        return self._channels[broker, connection]

    def reset(self, broker: str) -> None:
        """Closes a blocking connection that no call uses, so that the next call makes a new one."""
        self._methods.clear()
        self._channels.pop((broker, 0)).close()

    def leave(self, broker: str) -> None:
        """Turns to the next broker, unless another call has done so."""
        if self.current == broker:
            self.current = self.addresses[(self.addresses.index(broker) + 1) % len(self.addresses)]

    def note_failure(self, broker: str, error: Error, backoff: Backoff) -> None:
        """Prepares the next attempt. Needed after the last attempt too, so that the next call starts at another broker."""
        backoff.note_failure(error)
        if error.may_pass:
            self.leave(broker)

    def close(self) -> list[Any]:
        """Returns the channels, for the caller to close."""
        self.is_closed = True
        return list(self._channels.values())

    def disconnect(self) -> None:
        """Closes blocking connections, which cancels their calls."""
        for channel in self.close():
            channel.close()


class Attempts:
    """The attempts of one call, which end at the client's timeout."""

    def __init__(self, brokers: Brokers, call: Call[Any], timeout: float = math.inf) -> None:
        timeout = min(timeout, brokers.timeout)
        self._brokers = brokers
        self._call = call
        self._steering = Steering(brokers.outages, call) if isinstance(call, ProduceOnce) and call.is_steered else None
        self._deadline = time.monotonic() + timeout + call.wait
        self._backoff = Backoff()
        self._first_limit = self._backoff.time_limit(timeout, len(brokers.addresses)) + call.wait
        self._is_in_doubt = False

    def lookup(self) -> Call[Any] | None:
        """The call to make once before the next attempt, if any. Its failure does not matter."""
        return None if self._steering is None else self._steering.lookup()

    def lookup_timeout(self) -> float:
        return min(DIVERT_AFTER, (self._deadline - time.monotonic()) / 2)

    def begin(self) -> float:
        """Prepares the next attempt, and returns how many seconds it may take. After a timeout, that is all the time left."""
        limit = math.inf if self._backoff.timeouts_count else self._first_limit
        if self._steering is not None:
            self._steering.choose()
            if self._steering.can_move:
                limit = min(limit, DIVERT_AFTER)
        return max(min(limit, self._deadline - time.monotonic()), PAUSE_MIN)

    def note_cancellation(self) -> None:
        """The program's own timeout may end each call to an unavailable partition before the broker does."""
        if self._steering is not None:
            self._steering.suspect_outage()

    def pause_after(self, broker: str, error: Error) -> float:
        """How long to wait before the next attempt, in seconds. Raises the error if there is none."""
        # A refusal says nothing about the attempts before it.
        self._is_in_doubt |= error.outcome_unknown
        error.outcome_unknown = self._is_in_doubt
        error.idempotency_key = self._call.idempotency_key
        if self._steering is not None:
            self._steering.note_failure(error)
        self._brokers.note_failure(broker, error, self._backoff)

        pause = self._backoff.pause
        may_repeat = error.may_pass and (self._call.is_idempotent or not self._is_in_doubt)
        if not may_repeat or self._brokers.is_closed or time.monotonic() + pause >= self._deadline:
            # Programs catch the exceptions of their own token functions.
            is_from_program = error.reason == TOKEN_FAILED and not self._is_in_doubt
            raise (error.__cause__ if is_from_program and error.__cause__ else error) from None
        return pause
