"""The client for threads. `_async_client` mirrors it."""

from __future__ import annotations

import os
import queue
import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from typing import Any, TypeVar

import grpc  # type: ignore[import-untyped,unused-ignore]

from . import _calls, _groups, _jobs
from ._brokers import Attempts, Brokers, reconnect_pause
from ._errors import Error, of_status
from ._messages import Batch, Record, Records, Stored

T = TypeVar("T")

#: How long a stream that ends waits for the broker to store its last commits and acks, in seconds.
CLOSE_WAIT = 2.0


class Client:
    """A client of a cluster, which threads may share.

    `brokers` has the form "host:port,host:port"; the default is the variable MQ_BROKERS, or 127.0.0.1:9650. The client uses
    one, and turns to the next when that fails. A call is repeated for up to `timeout` seconds, and a loop reconnects for ever.
    A `token` may be a function, which is asked for each call.
    """

    def __init__(
        self,
        brokers: str | Iterable[str] | None = None,
        *,
        user: str | None = None,
        password: str | None = None,
        token: str | Callable[[], str] | None = None,
        tls: bool = False,
        ca_file: str | os.PathLike[str] | None = None,
        timeout: float = 30.0,
    ) -> None:
        self._brokers = Brokers(grpc, brokers, user, password, token, tls, ca_file, timeout)

    def create_topic(self, topic: str, partitions: int = 0, configs: Mapping[str, str] | None = None) -> None:
        """Creates a topic, unless it exists. With 0 partitions it gets the cluster's default."""
        try:
            self._call(_calls.create_topic(topic, partitions, configs))
        except Error as error:
            if error.reason != "TOPIC_EXISTS":
                raise

    def produce(
        self,
        topic: str,
        records: Records,
        *,
        key: bytes | str | None = None,
        partition: int | None = None,
        idempotency_key: str | None = None,
    ) -> Stored:
        """Stores a record or several, once and durably. `key` is for those that are only a value.

        With an `idempotency_key`, the program may repeat the call too, for five minutes by default.
        """
        return self._call(_calls.produce(topic, records, key, partition, idempotency_key))

    def produce_atomic(
        self,
        writes: Mapping[str, Records],
        *,
        group: str | None = None,
        offsets: Mapping[tuple[str, int], int] | None = None,
        idempotency_key: str | None = None,
    ) -> Stored:
        """Stores records by topic, and a group's next offsets by topic and partition: all or nothing."""
        commit = None if offsets is None else _calls.offsets(group or "", offsets)
        return self._call(_calls.atomic(writes, commit, idempotency_key))

    def fetch(self, topic: str, offset: int = 0, *, partition: int = 0, wait: float = 0.5) -> Batch:
        """The records from an offset on, up to about 1 MiB. There are none if none comes within `wait` seconds."""
        return self._call(_calls.fetch(topic, partition, offset, wait))

    def consume(self, group: str, topics: str | Iterable[str], *, from_end: bool = False) -> Generator[Record, None, None]:
        """This member's share of the records, each at least once. A new group begins at the start, or `from_end`."""
        batches = self.consume_batches(group, topics, from_end=from_end)
        try:
            for batch in batches:
                yield from batch.records
        finally:
            batches.close()

    def consume_batches(
        self, group: str, topics: str | Iterable[str], *, from_end: bool = False
    ) -> Generator[Batch, None, None]:
        """The same as `consume`, by partition. A batch is committed when the program asks for the next one."""
        start = _groups.start(group, topics, from_end, is_atomic=False)
        while not self._brokers.is_closed:
            with self._stream(_groups.METHOD) as (send, responses):
                send(start)
                for response in responses:
                    yield _groups.batch(response, is_atomic=False)
                    send(_groups.PROCESSED)

    def process(
        self,
        group: str,
        topics: str | Iterable[str],
        handler: Callable[[Batch], Mapping[str, Records]],
        *,
        from_end: bool = False,
    ) -> None:
        """Stores what `handler` returns for each batch, by topic, exactly once. Runs until it raises, or the client is closed.

        After a failure the handler may get the same records again, so it should have no other effect.
        """
        start = _groups.start(group, topics, from_end, is_atomic=True)
        while not self._brokers.is_closed:
            with self._stream(_groups.METHOD) as (send, responses), ThreadPoolExecutor(1) as storing:
                send(start)
                # The handler works on a batch while the one before is stored. Its results wait for that to succeed.
                stored = storing.submit(lambda: True)
                for response in responses:
                    batch = _groups.batch(response, is_atomic=True)
                    call = _calls.atomic(handler(batch) if batch.records else {}, batch.commit, None)
                    if not stored.result():
                        break
                    stored = storing.submit(self._store, call, send)
                stored.result()

    def _store(self, call: _calls.Call[Stored], send: Callable[[Any], None]) -> bool:
        """Stores the results of a batch. After a failure it ends the stream, whose next batch would skip this one."""
        is_stored = False
        try:
            self._call(call)
            is_stored = True
        except Error as error:
            if not self._brokers.is_closed:
                _groups.check_failed_call(error)
        finally:
            send(_groups.PROCESSED if is_stored else None)
        return is_stored

    def work(
        self, group: str, topics: str | Iterable[str], *, prefetch: int = 1, lock: float = 1800.0
    ) -> Generator[_jobs.Job, None, None]:
        """The jobs of a queue, each for one worker. If this one dies or leaves the loop, its jobs go to the others.

        It holds up to `prefetch` jobs, each for up to `lock` seconds.
        """
        worker = _jobs.Worker(group, topics, prefetch, lock)
        while not self._brokers.is_closed:
            try:
                with self._stream(_jobs.METHOD) as (send, responses):
                    worker.begin(send)
                    yield from _run_jobs(worker, responses)
            finally:
                self._acknowledge(group, worker.take_unconfirmed())

    def _acknowledge(self, group: str, acks: list[Any]) -> None:
        if not acks or self._brokers.is_closed:
            return
        try:
            _jobs.warn_of_failed_acks(self._call(_calls.acknowledge(group, acks)))
        except Error as error:
            _jobs.warn_of_failed_acks([str(error)])

    def close(self) -> None:
        """Closes the connections, which ends the loops of all threads."""
        for channel in self._brokers.close():
            channel.close()

    def __enter__(self) -> Client:  # noqa: PYI034 - Python 3.9 has no Self
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _call(self, call: _calls.Call[T]) -> T:
        attempts = Attempts(self._brokers, call.wait)
        while True:
            broker = self._brokers.current
            method = self._brokers.method(broker, call.method)
            try:
                return call.result(method(call.request, timeout=attempts.timeout(), metadata=self._brokers.metadata()))
            except grpc.RpcError as status:
                pause = attempts.pause_after(broker, of_status(broker, status))
            except Error as error:
                pause = attempts.pause_after(broker, error)
            time.sleep(pause)

    @contextmanager
    def _stream(self, name: str) -> Iterator[tuple[Callable[[Any], None], Iterator[Any]]]:
        """A function that sends, and the responses. These end where the caller should open another stream."""
        broker = self._brokers.current
        requests: queue.SimpleQueue[Any] = queue.SimpleQueue()
        stream = self._brokers.method(broker, name, is_stream=True)(iter(requests.get, None), metadata=self._brokers.metadata())

        def responses() -> Iterator[Any]:
            try:
                yield from stream
            except grpc.RpcError as status:
                if not self._brokers.is_closed:
                    time.sleep(reconnect_pause(self._brokers, broker, of_status(broker, status)))

        try:
            yield requests.put, responses()
        finally:
            requests.put(None)
            _wait_for_end(stream)


def _run_jobs(worker: _jobs.Worker, responses: Iterator[Any]) -> Generator[_jobs.Job, None, None]:
    try:
        for response in responses:
            worker.handle(response)
            while worker.waiting:
                job = worker.waiting.popleft()
                yield job
                job.accept()
    except GeneratorExit:
        worker.stop()
        with suppress(Error):
            for response in responses:
                if worker.has_stopped(response):
                    break
        raise


def _wait_for_end(stream: Any) -> None:
    """The broker ends a stream that is half-closed when it has stored all that came before."""
    if not stream.done():
        timer = threading.Timer(CLOSE_WAIT, stream.cancel)
        timer.daemon = True
        with suppress(grpc.RpcError, RuntimeError):  # no thread can start while the interpreter ends
            timer.start()
            for _ in stream:
                pass
        timer.cancel()
    stream.cancel()
