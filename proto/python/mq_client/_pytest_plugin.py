"""The fixtures that pytest finds through the package's entry point."""

# mypy: allow-untyped-decorators

from collections.abc import Iterator

import pytest

from ._client import Client
from .testing import Broker


@pytest.fixture
def mq_broker(monkeypatch: pytest.MonkeyPatch) -> Iterator[Broker]:
    """An empty broker for one test. MQ_BROKERS names it, so `Client()` in the code under test connects to it."""
    with Broker() as broker:
        monkeypatch.setenv("MQ_BROKERS", broker.address)
        for name in ("MQ_CA", "MQ_TOKEN", "MQ_USER", "MQ_PASSWORD"):
            monkeypatch.delenv(name, raising=False)
        yield broker


@pytest.fixture
def mq_client(mq_broker: Broker) -> Iterator[Client]:
    """A client of `mq_broker`."""
    with Client(mq_broker.address) as client:
        yield client
