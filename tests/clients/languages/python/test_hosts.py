"""The library inside a larger program: hooks and traces, proxies, buffers, long polls and the test broker."""

import asyncio
import io
import mmap
import os
import socket
import subprocess
import sys
from contextlib import contextmanager
from unittest import mock

import pytest
from mq_client import AsyncClient, AsyncProducer, Client, Error, Record
from mq_client.tracing import trace_handler, trace_send
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

from observe import PATIENCE, stored, wait_until

trace.set_tracer_provider(TracerProvider())
TRACING = {"send_hook": trace_send, "handler_hook": trace_handler}


def trace_id():
    return trace.get_current_span().get_span_context().trace_id


def test_the_send_hook_sees_every_kind_of_send_and_its_outcome(client, broker, new_topic, refusing):
    source = new_topic(count=1)
    topic = new_topic()
    record = Record(value=b"a")
    outcomes = []

    def hook(to, copy):
        copy.headers.add(key="to", value=to.encode())
        return outcomes.append

    async def send_from_tasks():
        async with AsyncClient(broker.address, send_hook=hook) as aio, aio.producer() as producer:
            await aio.produce(topic, record)
            await aio.produce_atomic({topic: record})
            await producer.send(topic, record)

    asyncio.run(send_from_tasks())
    with Client(broker.address, send_hook=hook) as hooked:
        hooked.produce(topic, record)
        hooked.produce_atomic({topic: record})
        hooked.producer().send(topic, record).result()
        hooked.producer().send(refusing, record).exception()
        with pytest.raises(Error):
            hooked.produce(refusing, record)
        client.produce(source, "last")
        with pytest.raises(Error):
            hooked.process(source, source, lambda batch: {refusing if batch.records[0].offset else topic: record}, max_records=1)

    assert [error is None for error in outcomes] == [True] * 6 + [False, False, True, False]
    assert [[it.value.decode() for it in copy.headers] for copy in stored(client, topic)] == [[topic]] * 7
    assert not record.headers


@pytest.mark.parametrize("kind", ["work", "consume", "consume_batches"])
def test_the_handler_hook_surrounds_each_pass_of_a_loop(broker, new_topic, kind):
    topic = new_topic(count=2)
    events = []

    @contextmanager
    def hook(_):
        events.append("enter")
        try:
            yield
        finally:
            events.append(sys.exc_info()[0])

    options = {"work": {"auto_accept": True}, "consume": {}, "consume_batches": {"max_records": 1}}[kind]
    client = Client(broker.address, handler_hook=hook)
    with client, pytest.raises(KeyError), getattr(client, kind)(topic, topic, **options) as reader:
        for number, _ in enumerate(reader):
            events.append(number)
            if number:
                raise KeyError
    assert events == ["enter", 0, None, "enter", 1, KeyError]


def test_a_trace_reaches_tasks_and_async_loops_and_ends_with_them(broker, new_topic, caplog):
    topic = new_topic()
    seen = []

    async def main():
        async with AsyncClient(broker.address, **TRACING) as client:
            with trace.get_tracer("test").start_as_current_span("request"):
                expected = trace_id()
                await client.produce(topic, "a")

            async def handler(_):
                seen.append(trace_id())
                worker.stop()

            worker = client.work(topic, topic)
            await worker.run(handler)
            async with client.consume(topic, topic) as consumer:
                async for _ in consumer:
                    seen.append(trace_id())
                    break
            assert (seen, trace_id()) == ([expected] * 2, 0)

    asyncio.run(main())
    assert not caplog.text


def test_a_trace_runs_through_process(client, broker, new_topic):
    source = new_topic()
    topic = new_topic()
    with Client(broker.address, **TRACING) as traced, pytest.raises(IndexError):
        traced.produce(source, ["a", "b"])
        results = [source, topic]
        traced.process(source, source, lambda batch: {results.pop(1): batch.records}, max_records=1)

    (original,) = stored(client, source)[0].headers
    (copy,) = stored(client, topic)[0].headers
    assert original.value != copy.value and original.value.split(b"-")[1] == copy.value.split(b"-")[1]


def test_calls_that_note_their_context_can_be_mocked_as_coroutines():
    producer = mock.create_autospec(AsyncProducer, instance=True)
    asyncio.run(producer.send("orders", "tea"))
    producer.send.assert_awaited_once()


def test_proxy_variables_are_ignored(broker, new_topic):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        environment = {name: value for name, value in os.environ.items() if "proxy" not in name.lower()}
        environment["https_proxy"] = f"http://127.0.0.1:{closed.getsockname()[1]}"
        program = f"import mq_client; mq_client.Client({broker.address!r}).produce({new_topic()!r}, 'a')"
        assert subprocess.call([sys.executable, "-c", program], env=environment, timeout=PATIENCE) == 0


def test_buffers_are_stored_exactly_or_refused(client, new_topic):
    topic = new_topic()
    client.produce(topic, [memoryview(b"abcd").cast("H"), memoryview(b"a-b-c-d")[::2]])
    for buffer in (mmap.mmap(-1, 4), io.BytesIO(b"ab\ncd")):
        with pytest.raises(TypeError, match="expected bytes"):
            client.produce(topic, buffer)
    assert [record.value for record in stored(client, topic)] == [b"abcd"] * 2


def test_more_long_polls_than_a_connection_has_streams_do_not_block_a_send(broker, new_topic):
    topic = new_topic()

    async def read(client):
        while not (await client.fetch(topic, wait=PATIENCE)).records:
            pass

    async def main():
        async with AsyncClient(broker.address) as client:
            await client.offset_at(topic)
            polls = asyncio.gather(*(read(client) for _ in range(300)))
            await asyncio.sleep(0)
            await client.produce(topic, "a")
            await polls
            return len(client._brokers._channels)

    assert asyncio.run(main()) == 4


def test_a_test_broker_ends_when_its_process_is_killed(tmp_path):
    program = "import sys, mq_client.testing as it; broker = it.Broker(); print(broker.address, flush=True); sys.stdin.read()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", program], env={**os.environ, "TMPDIR": str(tmp_path)}, **pipes) as test:
        port = int(test.stdout.readline().split(b":")[1])
        test.kill()

    def has_ended():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) != 0

    assert wait_until(has_ended)
