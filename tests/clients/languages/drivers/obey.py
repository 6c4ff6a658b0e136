"""The command `obey` of the Python driver. README.md says what each step does."""

import array
import contextvars
import ctypes
import io
import mmap
import os
import queue
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, nullcontext, suppress

from mq_client import (
    Client,
    DeadLetter,
    Error,
    HandlerError,
    JobFailed,
    Retry,
    Skip,
    Stop,
)
from mq_client.testing import Broker

AMBIENT = contextvars.ContextVar("ambient", default="unset")
HANDLER_STEPS = ("signal", "extend", "id", "progress")


def tracing_hooks():
    from mq_client.tracing import trace_handler, trace_send
    from opentelemetry import trace
    from opentelemetry.sdk.trace import TracerProvider

    trace.set_tracer_provider(TracerProvider())
    return {"send_hook": trace_send, "handler_hook": trace_handler}


def byte_values():
    middle = memoryview(bytes(range(6)))[1:5]
    spread = memoryview(bytes([1, 0, 2, 0, 3, 0, 4, 0]))[::2]
    mapped = mmap.mmap(-1, 4)
    mapped[:] = middle
    characters = ctypes.create_string_buffer(bytes(middle), 4)
    views = [middle, middle.cast("H"), spread]
    return [bytes(middle), bytearray(middle), *views, array.array("B", middle), io.BytesIO(middle), mapped, characters]


def result_text(result):
    return "none" if result is None else f"={result.decode()}"


def status_text(status):
    offset = -1 if status.offset is None else status.offset
    due_at = round(status.due_at.timestamp() * 1000) if status.due_at else 0
    fields = [status.state.name, offset, status.attempt or 0, status.worker, status.progress, due_at]
    return "|".join("" if it is None else str(it) for it in [*fields, result_text(status.result), status.error])


def in_thread(work):
    threading.Thread(target=contextvars.copy_context().run, args=[work], daemon=True).start()


class Remote:
    def __init__(self, address, options, say):
        host, port = address.rsplit(":", 1)
        self.address = (host, int(port))
        self.say = say
        self.is_tracing = "TRACE" in os.environ
        self.client = Client(**options, **(tracing_hooks() if self.is_tracing else {}))
        self.producer = self.client.producer(delivery_timeout=120)
        self.other_producer = Client(**options).producer(delivery_timeout=120)
        self.stops = []
        self.brokers = []
        self.latest_job = None

    @contextmanager
    def connect(self, *greeting):
        with socket.create_connection(self.address) as connection, connection.makefile(encoding="utf-8") as lines:

            def write(*words):
                connection.sendall(" ".join(map(str, words)).encode() + b"\n")

            write(*greeting)
            yield lines, write

    def obey(self, *greeting, job=None):
        with self.connect(*greeting) as (lines, write):
            for line in iter(lambda: read_line(lines), ""):
                step, _, rest = line.partition(" ")
                if step == "fail":
                    raise ValueError(rest)
                if step == "postpone":
                    job.postpone(int(rest) / 1000)
                    return None
                if step == "return":
                    word, count = rest.split()
                    return word * int(count)

                try:
                    reply = getattr(self, step)(*([job] if step in HANDLER_STEPS else []), *rest.split())
                except JobFailed as error:
                    reply = f"failed JOB_FAILED {status_text(error.status)}"
                except Error as error:
                    reply = f"failed {error.reason}"
                except TimeoutError:
                    reply = "failed TIMEOUT"
                except ValueError:
                    reply = "failed INVALID_REQUEST"
                write(reply or "ok")

    def caller(self):
        def run():
            AMBIENT.set("set")
            with self.root_span():
                self.obey("caller")

        in_thread(run)

    def root_span(self):
        if not self.is_tracing:
            return nullcontext()
        from opentelemetry import context, trace

        return trace.get_tracer("driver").start_as_current_span("caller", context.Context())

    def ambient(self):
        return AMBIENT.get()

    def send(self, topic, value, how):
        if how == "once":
            self.client.produce(topic, value, idempotency_key=value)
        elif how == "atomic":
            self.client.produce_atomic({topic: value})
        elif how == "other":
            self.other_producer.send(topic, value)
        else:
            self.observe(self.producer.send(topic, value), how)

    def once(self, topic, key, value, delay_ms):
        stored = self.client.produce(topic, value, idempotency_key=key, delay=int(delay_ms) / 1000 or None)
        return f"{stored.partitions[0]} {stored.offsets[0]} {str(stored.is_repeat).lower()}"

    def observe(self, future, how):
        if how == "wait":
            future.result()
        elif how == "success":
            future.add_done_callback(lambda done: done.result())
        elif how == "callback":
            errors = queue.SimpleQueue()
            future.add_done_callback(lambda done: errors.put(done.exception()))
            if error := errors.get():
                raise error

    def flush(self):
        self.producer.flush()

    def close(self):
        with self.client, self.other_producer:
            self.producer.close()

    def bytes(self, topic):
        stored_count = 0
        for value in byte_values():
            for send in (self.client.produce, lambda *arguments: self.producer.send(*arguments).result()):
                with suppress(TypeError):
                    send(topic, value)
                    stored_count += 1
        return str(stored_count)

    def trace(self):
        from opentelemetry import trace

        return trace.format_trace_id(trace.get_current_span().get_span_context().trace_id)

    def broker(self):
        self.brokers.append(Broker())
        return self.brokers[-1].address

    def work(self, topic, concurrency, hold_ms, stop_ms):
        def handle(job):
            return self.obey("job", topic, job.record.value.decode(), job.attempt, *job.fencing_token, job=job)

        worker = self.client.work(topic, topic, hold_max=int(hold_ms) / 1000 or None)
        self.stops.append(lambda: worker.stop(int(stop_ms) / 1000 or None))
        self.start(topic, lambda: worker.run(handle, concurrency=int(concurrency)))

    def consume(self, topic, ask=None):
        def handle(record):
            self.obey("record", topic, record.value.decode())

        consumer = self.client.consume(topic, topic)
        self.stops.append(consumer.stop)
        self.start(topic, lambda: consumer.run(handle, on_error=self.choose if ask else None))

    def choose(self, record, error, failure_count):
        with self.connect("failure", record.topic, record.value.decode(), failure_count, error) as (lines, _):
            choice, *arguments = (read_line(lines) or "stop").split()
        return {"retry": lambda ms: Retry(int(ms) / 1000), "skip": Skip, "dead": DeadLetter, "stop": Stop}[choice](*arguments)

    def process(self, topic, output):
        def handle(batch):
            return {output: [bytes(int(record.value)) for record in batch.records]}

        # Only closing its client ends `process`.
        client = Client()
        self.stops.append(lambda: in_thread(client.close))
        self.start(topic, lambda: client.process(topic, topic, handle))

    def start(self, topic, run):
        def run_and_report():
            try:
                run()
            except HandlerError as error:
                self.say("ended", error.topic, error.partition, error.offset, error)
            except Error as error:
                self.say("ended", topic, error.reason)
            else:
                self.say("ended", topic)

        in_thread(run_and_report)

    def stop(self):
        for stop in self.stops:
            stop()

    def signal(self, job):
        return job.wait_for_signal().value

    def extend(self, job, ms):
        job.extend(int(ms) / 1000)

    def id(self, job):
        return job.id or "-"

    def progress(self, job, text):
        job.progress(text)

    def enqueue(self, topic, id, value, delay_ms, replace=None):
        delay = int(delay_ms) / 1000 or None
        job = self.client.enqueue(topic, value, id=None if id == "-" else id, delay=delay, replace=replace is not None)
        self.latest_job = job
        return f"{job.partition} {job.offset} {str(job.existed).lower()}"

    def handle_of(self, topic, name, group=None):
        return self.latest_job if name == "^" else self.client.job(topic, name, group=group)

    def status(self, topic, name, group=None):
        return status_text(self.handle_of(topic, name, group).status())

    def wait(self, topic, name, timeout_ms):
        return status_text(self.handle_of(topic, name).wait(int(timeout_ms) / 1000))

    def result(self, topic, name, timeout_ms):
        return result_text(self.handle_of(topic, name).result(int(timeout_ms) / 1000))

    def call(self, topic, value, timeout_ms):
        return result_text(self.client.call(topic, value, timeout=int(timeout_ms) / 1000))

    def calls(self, topic, count):
        def is_echoed(number):
            return self.client.call(topic, str(number), timeout=60) == str(number).encode()

        with ThreadPoolExecutor(int(count)) as pool:
            return str(sum(pool.map(is_echoed, range(int(count)))))

    def cancel(self, topic, name):
        return str(self.handle_of(topic, name).cancel()).lower()

    def reschedule(self, topic, name, delay_ms):
        self.handle_of(topic, name).reschedule(delay=int(delay_ms) / 1000)

    def echo(self, topic):
        worker = self.client.work(topic, topic)
        self.stops.append(worker.stop)
        self.start(topic, lambda: worker.run(lambda job: job.record.value, concurrency=4))


def read_line(lines):
    """Empty at the end of the connection."""
    with suppress(ConnectionError):
        return lines.readline().rstrip("\n")
    return ""
