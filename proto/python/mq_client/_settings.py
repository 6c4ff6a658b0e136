"""Where a client connects and how it logs in: its arguments, and the variables that it shares with mqctl."""

from __future__ import annotations

import base64
import os
import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc  # type: ignore[import-untyped,unused-ignore]

FilePath = str | os.PathLike[str]

_DEFAULT_PORT = 9650
_NAME = re.compile(r"[\w.-]+|\[[\da-fA-F:.]+\]")
_IPV6 = re.compile(r"[\da-fA-F]*:[\da-fA-F]*:[\da-fA-F:.]*")


@dataclass
class Settings:
    brokers: str | Iterable[str] | None
    user: str | None
    password: str | None
    token: str | Callable[[], str] | None
    tls: bool
    ca_file: FilePath | None
    cert_file: FilePath | None
    key_file: FilePath | None

    def __post_init__(self) -> None:
        if (self.user is None) != (self.password is None) or (self.user is not None and self.token is not None):
            raise ValueError("expected a user with a password, or a token")
        if (self.cert_file is None) != (self.key_file is None):
            raise ValueError("expected cert_file together with key_file")

        # A program that passes TLS arguments and no port has always reached gRPC's default, 443.
        has_default_port = not self.tls and self.ca_file is None
        given = self.brokers if self.brokers is not None else _variable("MQ_BROKERS") or f"127.0.0.1:{_DEFAULT_PORT}"
        texts = (text.strip() for text in (given.split(",") if isinstance(given, str) else given))
        self.addresses = [_address(text, has_default_port) for text in texts if text]
        if not self.addresses:
            raise ValueError("no broker is named; expected host:port, or several with commas")

        # The variables describe the cluster in MQ_BROKERS, and could break a program that names another one.
        if self.brokers is None:
            self._complete_from_environment()

        self._basic_header: str | None = None
        if self.user is not None:
            self._basic_header = "Basic " + base64.b64encode(f"{self.user}:{self.password}".encode()).decode()

    def _complete_from_environment(self) -> None:
        if not self.tls and self.ca_file is None:
            self.ca_file = _variable("MQ_CA")
        if self.user is None and self.token is None and self.cert_file is None:
            self.token = _variable("MQ_TOKEN")
            if self.token is None and _variable("MQ_PASSWORD") is not None:
                self.user = _variable("MQ_USER")
                self.password = _variable("MQ_PASSWORD")

    def credentials(self) -> Any:
        """A grpc.ChannelCredentials, or None without TLS."""
        paths = (self.ca_file, self.key_file, self.cert_file)
        if not self.tls and all(path is None for path in paths):
            return None
        return grpc.ssl_channel_credentials(*(None if path is None else Path(path).read_bytes() for path in paths))

    def authorization(self) -> str | None:
        """The value of the header. The program's token function may raise anything."""
        if self._basic_header is not None:
            return self._basic_header
        token = self.token() if callable(self.token) else self.token
        return None if token is None else f"Bearer {token}".strip()


def _variable(name: str) -> str | None:
    """A blank variable counts as unset."""
    value = os.environ.get(name, "")
    return value if value.strip() else None


def _address(text: str, has_default_port: bool) -> str:
    """Leaves gRPC's other targets, such as unix:PATH, as they are."""
    address = text.removeprefix("http://").removesuffix("/")
    if _IPV6.fullmatch(address):
        address = f"[{address}]"
    return f"{address}:{_DEFAULT_PORT}" if has_default_port and _NAME.fullmatch(address) else address
