"""The tests of the Python package, against the brokers in MQ_BROKERS."""

import asyncio
import contextlib
import dataclasses
import io
import itertools
import os
import pickle
import queue
import re
import socket
import threading
import unittest
import uuid
from pathlib import Path
from unittest import mock

import mq_client
from mq_client import AsyncClient, Client, Error, Queue, Record

ROOT = Path(__file__).resolve().parents[3]


@dataclasses.dataclass
class Order:
    number: int


class EnoughError(Exception):
    pass


def values(records):
    return [record.value.decode() for record in records]


def dead_address():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{unused.getsockname()[1]}"


class WithTopic:
    def setUp(self):
        self.client = Client()
        self.addCleanup(self.client.close)
        self.topic = self.new_topic()

    def new_topic(self):
        topic = uuid.uuid4().hex
        self.client.create_topic(topic, partitions=1)
        return topic

    def stored(self, topic):
        return values(self.client.fetch(topic, wait=0).records)

    @contextlib.contextmanager
    def refused(self, reason):
        with self.assertRaises(Error) as raised:
            yield
        self.assertEqual(raised.exception.reason, reason)


class Threads(WithTopic, unittest.TestCase):
    def test_records_are_fetched_as_they_were_produced(self):
        tombstone = Record(key=b"k", headers=[{"key": "h", "value": b"1"}])
        self.assertEqual(list(self.client.produce(self.topic, ["ä", b"b", tombstone], key="key").offsets), [0, 1, 2])

        batch = self.client.fetch(self.topic, 1)
        self.assertEqual([(it.key, it.HasField("value")) for it in batch.records], [(b"key", True), (b"k", False)])
        self.assertEqual((batch.records[1].headers[0].value, batch.next_offset), (b"1", 3))
        self.assertEqual(self.client.fetch(self.topic, 3, wait=0).next_offset, 3)
        with self.refused("UNKNOWN_PARTITION"):
            self.client.fetch(self.topic, partition=1)

    def test_a_call_with_a_key_may_be_repeated(self):
        answers = [self.client.produce(self.topic, "a", idempotency_key=self.topic) for _ in range(2)]
        self.assertEqual([(list(it.offsets), it.is_repeat) for it in answers], [([0], False), ([0], True)])
        with self.refused("INVALID_REQUEST"):
            self.client.produce(self.topic, "b", idempotency_key=self.topic)

    def test_a_dead_broker_is_passed_over_and_no_broker_is_an_error(self):
        with Client(f"{dead_address()},{os.environ['MQ_BROKERS']}") as client:
            client.produce(self.topic, "a")
        with Client(dead_address(), timeout=0.3) as client, self.refused("UNAVAILABLE"):
            client.produce(self.topic, "b")
        self.assertEqual(self.stored(self.topic), ["a"])

    def test_an_atomic_call_stores_all_or_nothing(self):
        other = self.new_topic()
        with self.refused("UNKNOWN_TOPIC"):
            self.client.produce_atomic({self.topic: "lost", "mistyped": "lost"})
        self.client.produce_atomic({self.topic: ["a", "b"], other: "c"}, group=other, offsets={(self.topic, 0): 1})

        self.assertEqual(self.stored(other), ["c"])
        self.assertEqual(values(itertools.islice(self.client.consume(other, self.topic), 1)), ["b"])

    def test_a_group_goes_on_at_the_record_at_which_a_loop_was_left(self):
        self.client.produce(self.topic, ["a", "b", "c"])
        self.assertEqual(values(itertools.islice(self.client.consume(self.topic, self.topic), 2)), ["a", "b"])
        self.assertEqual(values(itertools.islice(self.client.consume(self.topic, self.topic), 2)), ["b", "c"])
        with self.refused("UNKNOWN_TOPIC"):
            next(self.client.consume(self.topic, "mistyped"))

    def test_closing_the_client_ends_a_loop_in_another_thread(self):
        self.client.produce(self.topic, "a")
        got = queue.Queue()
        thread = threading.Thread(target=lambda: [got.put(it) for it in self.client.consume(self.topic, self.topic)])
        thread.start()
        got.get(timeout=30)
        self.client.close()
        thread.join(30)
        self.assertFalse(thread.is_alive())

    def test_a_handler_that_raises_stores_nothing_and_gets_its_records_again(self):
        self.client.produce(self.topic, ["a", "b"])
        results, seen = self.new_topic(), []

        def handler(batch):
            seen.extend(values(batch.records))
            if seen[-1] == "b":
                raise EnoughError
            return {results: [record.value.upper() for record in batch.records]}

        for _ in range(2):
            with self.assertRaises(EnoughError):
                self.client.process(self.topic, self.topic, handler)
        self.assertEqual((seen, self.stored(results)), (["a", "b", "b"], ["A"]))

    def test_results_that_cannot_be_stored_end_the_processing_although_no_more_records_come(self):
        self.client.produce(self.topic, "a")
        with self.refused("UNKNOWN_TOPIC"):
            self.client.process(self.topic, self.topic, lambda batch: {"mistyped": batch.records})

    def test_a_job_comes_again_unless_it_is_accepted_or_rejected(self):
        self.client.produce(self.topic, ["done", "bad", "flaky"])
        seen = []
        for job in self.client.work("workers", self.topic, auto_accept=True):
            seen.append((job.record.value.decode(), job.attempt))
            if seen[-1] == ("bad", 1):
                job.reject("it is bad")
            elif seen[-1] == ("flaky", 1):
                job.retry(delay=0)
            elif seen[-1] == ("flaky", 2):
                job.accept()
                break
        self.assertEqual(seen, [("done", 1), ("bad", 1), ("flaky", 1), ("flaky", 2)])

        self.client.produce(self.topic, "new")
        self.assertEqual(next(self.client.work("workers", self.topic)).record.value, b"new")

    def test_a_worker_that_leaves_uses_up_no_attempt_of_the_jobs_that_it_has_not_begun(self):
        self.client.produce(self.topic, list("abcdefg"))
        seen = []
        for _ in range(7):
            for job in self.client.work("workers", self.topic, prefetch=10):
                seen.append((job.record.value.decode(), job.attempt))
                job.accept()
                break
        self.assertEqual(seen, [(letter, 1) for letter in "abcdefg"])

    def test_a_login(self):
        def client(password):
            return Client(os.environ["SECURED_BROKER"], user="shop", password=password, ca_file=os.environ["SECURED_CA"])

        with client("wrong") as refused, self.refused("UNAUTHENTICATED"):
            refused.produce("hello", "a")
        with client(os.environ["SECURED_PASSWORD"]) as accepted:
            self.assertEqual(list(accepted.produce("hello", "a").offsets), [0])

    def test_the_lines_of_the_readme(self):
        (code,) = re.findall(r"```python\n(.*?)```", (ROOT / "README.md").read_text(), re.DOTALL)
        printed = io.StringIO()
        with contextlib.redirect_stdout(printed):
            for _ in range(2):
                exec(code, {})  # noqa: S102
        self.assertEqual(printed.getvalue(), "0 b'tea'\n1 b'rice'\n2 b'tea'\n3 b'rice'\n")


class Asyncio(WithTopic, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.aio = AsyncClient(f"{dead_address()},{os.environ['MQ_BROKERS']}")
        self.addAsyncCleanup(self.aio.close)

    async def test_many_tasks_produce_and_a_group_goes_on_where_it_was(self):
        await asyncio.gather(*(self.aio.produce(self.topic, "a") for _ in range(50)))
        self.assertEqual(len((await self.aio.fetch(self.topic)).records), 50)

        for expected in [[0, 1], [1]]:
            records = self.aio.consume(self.topic, self.topic)
            self.assertEqual([(await records.__anext__()).offset for _ in expected], expected)
            await records.aclose()
        with self.refused("UNKNOWN_TOPIC"):
            await self.aio.consume(self.topic, "mistyped").__anext__()

    async def test_processing_ends_when_its_task_is_cancelled(self):
        await self.aio.produce_atomic({self.topic: ["a", "b"]})
        results = self.new_topic()

        async def handler(batch):
            return {results: batch.records}

        task = asyncio.ensure_future(self.aio.process(self.topic, self.topic, handler))
        offset, copies = 0, []
        while len(copies) < 2:
            batch = await self.aio.fetch(results, offset)
            offset = batch.next_offset
            copies += values(batch.records)
        self.assertEqual(copies, ["a", "b"])

        task.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await task

    async def test_a_worker_accepts_a_job_by_asking_for_the_next(self):
        await self.aio.produce(self.topic, ["a", "b"])
        for expected in [["a", "b"], ["b"]]:
            jobs = self.aio.work("workers", self.topic, prefetch=2, auto_accept=True)
            self.assertEqual(values([(await jobs.__anext__()).record for _ in expected]), expected)
            await jobs.aclose()


class Queues(WithTopic, unittest.TestCase):
    def test_a_program_gives_the_same_results_as_on_the_standard_library(self):
        def program(jobs, empty):
            done = []

            def worker():
                while (item := jobs.get()) is not None:
                    done.append(item)
                    jobs.task_done()
                jobs.task_done()

            for number in range(20):
                jobs.put((number, {"tags": {"a"}}, Order(number)))
            seen = [jobs.qsize(), jobs.empty(), jobs.get_nowait()]
            jobs.task_done()

            threads = [threading.Thread(target=worker) for _ in range(3)]
            for thread in threads:
                thread.start()
            jobs.join()
            seen.append(sorted(done, key=lambda item: item[0]))

            for _ in threads:
                jobs.put(None)
            for thread in threads:
                thread.join()
            self.assertRaises(empty, jobs.get, timeout=0.05)
            self.assertRaises(ValueError, jobs.task_done)
            return seen

        durable = Queue(uuid.uuid4().hex, self.client, classes=[Order])
        self.assertEqual(program(durable, mq_client.Empty), program(queue.Queue(), queue.Empty))

    def test_an_item_stays_with_its_process_while_that_lives_and_comes_again_afterwards(self):
        with mock.patch("mq_client._durable_queue._LOCK", 3600), Client() as dying:
            held = Queue(self.topic, dying)
            held.put("slow")
            held.get()
            other = Queue(self.topic, self.client)
            self.assertRaises(queue.Empty, other.get, timeout=0.1)

        self.assertEqual(other.get(timeout=30), "slow")
        other.task_done()

    def test_the_lock_of_an_item_is_renewed(self):
        with mock.patch("mq_client._durable_queue._LOCK", 3600), mock.patch("mq_client._held_items._RENEWALS_PER_LOCK", 7200):
            held = Queue(self.topic, self.client)
        held.put("slow")
        held.get()

        # A renewal that extends a short lock would race with its expiry. One that shortens a long lock cannot.
        held._held.lock_ms = 1
        self.assertEqual(Queue(self.topic, self.client).get(timeout=30), "slow")

    def test_no_record_can_make_a_reader_run_code(self):
        jobs = Queue(self.topic, self.client)
        self.assertRaisesRegex(pickle.UnpicklingError, "Order", jobs.put, Order(1))

        self.client.produce(self.topic, [b"cos\nabort\n(tR.", b"no pickle"])
        jobs.put("good")
        with self.assertLogs("mq_client") as logs:
            self.assertEqual(jobs.get(), "good")
        self.assertEqual(len(logs.output), 2)
        jobs.task_done()


if __name__ == "__main__":
    unittest.main()
