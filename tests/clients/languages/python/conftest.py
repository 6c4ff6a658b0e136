"""One broker for the tests that do not restart it. The variable MQD names its program."""

import signal
import uuid

import pytest
from mq_client import Client
from mq_client.testing import Broker

from observe import PATIENCE


@pytest.fixture(scope="session")
def broker():
    with Broker() as shared:
        yield shared


@pytest.fixture(autouse=True)
def _patience(monkeypatch):
    monkeypatch.setattr("mq_client._background.CLOSE_WAIT", PATIENCE)
    monkeypatch.setattr("mq_client._jobs.CLOSE_WAIT", PATIENCE)
    signal.signal(signal.SIGALRM, lambda *_: pytest.fail("the test hangs"))
    signal.alarm(2 * PATIENCE)
    yield
    signal.alarm(0)


@pytest.fixture
def client(broker):
    with Client(broker.address) as connected:
        yield connected


@pytest.fixture
def new_topic(client):
    def create(partitions=1, count=0, configs=None):
        """A topic with `count` records in each partition. Its name also serves as that of a group."""
        topic = uuid.uuid4().hex
        client.create_topic(topic, partitions, configs)
        for partition in range(partitions if count else 0):
            client.produce(topic, map(str, range(count)), partition=partition)
        return topic

    return create


@pytest.fixture
def refusing(new_topic):
    """A topic that refuses records without a key."""
    return new_topic(configs={"cleanup.policy": "compact"})
