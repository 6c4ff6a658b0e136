"""Errors, and whether a call is worth another attempt."""

from __future__ import annotations

import logging
import traceback
from typing import Any

log = logging.getLogger("mq_client")

#: The codes with which gRPC or a proxy says that a broker was not reached, or has gone.
_TRANSPORT_CODES = {"UNAVAILABLE", "DEADLINE_EXCEEDED", "UNKNOWN", "INTERNAL", "CANCELLED"}
#: The reasons that pass although the broker does not call them retriable. All calls but `run_schedule` may be repeated.
_PASSING_REASONS = {"OUTCOME_UNKNOWN", "RESPONSES_NOT_READ", "SESSION_EXPIRED"}
#: How grpcio reports a call that never had a connection.
_NOT_SENT_DETAILS = ("failed to connect to all addresses", "DNS resolution failed")

#: The length of the reason that a dead letter keeps, in characters.
_REASON_LENGTH_MAX = 200

TOKEN_FAILED = "TOKEN_FAILED"


class Error(Exception):
    """A call has failed.

    `reason` is the broker's, such as "UNKNOWN_TOPIC", or else the gRPC code, such as "UNAVAILABLE". If `may_pass` is set, the
    client has tried until its timeout. If `outcome_unknown` is set, an attempt may have been carried out. To repeat a
    write without storing it twice, pass the error's `idempotency_key` to the same call.
    """

    def __init__(
        self, reason: str, message: str, may_pass: bool = False, outcome_unknown: bool = False, retry_after: float = 0.0
    ) -> None:
        super().__init__(reason, message, may_pass, outcome_unknown, retry_after)
        self.reason = reason
        self.message = message
        self.may_pass = may_pass
        self.outcome_unknown = outcome_unknown
        self.retry_after = retry_after
        self.idempotency_key: str | None = None

    def with_outcome(self, unknown: bool) -> Error:
        """A copy that speaks for all attempts. A refusal says nothing about the attempts before it."""
        error = Error(self.reason, self.message, self.may_pass, unknown, self.retry_after)
        error.__cause__ = self.__cause__
        return error

    def __str__(self) -> str:
        doubt = "; an attempt may have been carried out" if self.outcome_unknown else ""
        if self.idempotency_key is not None and (self.may_pass or self.outcome_unknown):
            doubt += f"; repeat the call with idempotency_key={self.idempotency_key!r}"
        return f"{self.message} ({self.reason}){doubt}"


def closed_error() -> Error:
    """For a call that was waiting in the background when its client was closed."""
    return Error("CLOSED", "the client is closed")


def describe(error: BaseException) -> str:
    """The type and the message, also of an exception whose `__str__` fails."""
    return "".join(traceback.format_exception_only(type(error), error)).strip()


def reason_text(text: str | bytes | None) -> str:
    """A reason as the broker keeps it. A lone surrogate, as in an undecodable file name, would make its request invalid."""
    if not isinstance(text, (str, bytes, type(None))):
        raise TypeError(f"reason has the type {type(text).__name__}; expected a str")
    decoded = text.decode(errors="replace") if isinstance(text, bytes) else text or ""
    return decoded[:_REASON_LENGTH_MAX].encode(errors="replace").decode()


def of_status(broker: str, status: Any) -> Error:
    """The error of a grpc.RpcError."""
    trailers = {key: value for key, value in status.trailing_metadata() or ()}
    reason = trailers.get("mq-reason")
    if reason is None:
        code = status.code().name
        is_transport = code in _TRANSPORT_CODES
        was_sent = not (status.details() or "").startswith(_NOT_SENT_DETAILS)
        return Error(code, f"{broker}: {status.details()}", is_transport, is_transport and was_sent)

    may_pass = trailers.get("mq-retriable") == "true" or reason in _PASSING_REASONS
    retry_after = int(trailers.get("mq-retry-after-ms", 0)) / 1000
    return Error(reason, status.details(), may_pass, reason == "OUTCOME_UNKNOWN", retry_after)


def of_item(item: Any) -> Error:
    """The error of an mq.v1.ItemError."""
    known = item.DESCRIPTOR.fields_by_name["reason"].enum_type.values_by_number.get(item.reason)
    reason = known.name.removeprefix("ERROR_REASON_") if known else str(item.reason)
    may_pass = item.retriable or reason in _PASSING_REASONS
    return Error(reason, item.message, may_pass, reason == "OUTCOME_UNKNOWN", item.retry_after_ms / 1000)
