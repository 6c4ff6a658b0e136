"""The workers that programs get from `work`, and how they run handlers."""

from __future__ import annotations

import asyncio
import inspect
import math
import threading
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from queue import SimpleQueue

from ._background import Steps
from ._deliveries import Delivery
from ._errors import log
from ._jobs import ABANDON, ACCEPT, Decision, Job, Jobs
from ._readers import AsyncReader, Reader


class Worker(Reader[Job]):
    """A worker on a queue, which connects at its first read."""

    _session: Jobs

    def poll(self, max_records: int = 1, timeout: float | None = 1.0) -> list[Job]:
        """Up to `max_records` jobs. Waits up to `timeout` seconds for the first, and returns nothing after `stop`."""
        return self._session.run(self._session.poll(max_records, timeout, pauses=False))

    def commit(self) -> None:
        """Returns when all decisions are durable. With `auto_accept=True`, first accepts the jobs that were handed out.

        Raises the first acknowledgement that has failed since the last call, such as LOCK_LOST.
        """
        self._session.run(self._session.commit())

    def run(self, handler: Callable[[Job], object], *, concurrency: int = 1) -> None:
        """Calls `handler` for each job, in `concurrency` threads, and closes the worker at the end.

        A job that the handler has not settled is retried if it raises, and unless `auto_accept` is False, is accepted if it
        returns. A future that it returns, as from a thread pool, is waited for first.
        After `stop`, running handlers are waited for. After an exception here, such as KeyboardInterrupt, they are not.
        """
        if inspect.iscoroutinefunction(handler):
            raise TypeError("the handler is a coroutine function; use AsyncClient")
        handlers = _Handlers(self._session, concurrency)
        started: SimpleQueue[Job | None] = SimpleQueue()

        def serve() -> None:
            while (job := started.get()) is not None:
                with handlers.running(job):
                    result = handler(job)
                    if inspect.isawaitable(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
                        handlers.abort(job, TypeError(f"the handler returned {result!r} instead of running the job"))
                    elif handlers.accepts and isinstance(result, Future) and not isinstance(result, Delivery):
                        result.result()  # the acknowledgement itself waits for a Delivery

        try:
            for _ in range(concurrency):
                # The threads of a ThreadPoolExecutor would keep an interrupted program alive.
                threading.Thread(target=serve, name="mq-handler", daemon=True).start()
            while (job := self._session.run(handlers.next_job())) is not None:
                started.put(job)
        finally:
            for _ in range(concurrency):
                started.put(None)
            self.close()


class AsyncWorker(AsyncReader[Job]):
    """The same as `Worker`, for asyncio."""

    _session: Jobs

    async def poll(self, max_records: int = 1, timeout: float | None = 1.0) -> list[Job]:
        return await self._session.run_async(self._session.poll(max_records, timeout, pauses=True))

    async def commit(self) -> None:
        await self._session.run_async(self._session.commit())

    async def run(self, handler: Callable[[Job], Awaitable[object]], *, concurrency: int = 1) -> None:
        """Runs each job in a task. Cancelling this call cancels those tasks, and their jobs are delivered again."""
        handlers = _Handlers(self._session, concurrency)
        tasks: set[asyncio.Task[None]] = set()

        async def serve(job: Job) -> None:
            with handlers.running(job):
                result = handler(job)
                if inspect.isawaitable(result):
                    await result
                else:
                    handlers.abort(job, TypeError("the handler is not a coroutine function; use `async def`, or Client"))

        try:
            while (job := await self._session.run_async(handlers.next_job())) is not None:
                task = asyncio.create_task(serve(job))
                tasks.add(task)
                task.add_done_callback(tasks.discard)
        finally:
            self.stop()
            handlers.accepts = False  # a handler may catch its cancellation, and return
            for task in tasks:
                task.cancel()
            try:
                await asyncio.gather(*tasks, return_exceptions=True)
            finally:
                await self.close()


class _Handlers:
    """Counts the handlers that run, and turns their outcomes into decisions."""

    def __init__(self, jobs: Jobs, concurrency: int) -> None:
        self.accepts = jobs.is_automatic
        jobs.use_handlers(concurrency)
        self._jobs = jobs
        self._concurrency = concurrency
        self._count = 0

    def next_job(self) -> Steps[Job | None]:
        """None: the worker has stopped, and the handlers have returned."""
        job = yield from self._jobs.read(lambda: self._jobs.take_one() if self._count < self._concurrency else None)
        if job is not None:
            self._count += 1
            return job

        while self._count and not self._jobs.is_closing:
            yield math.inf
        self._jobs.raise_failure()
        return None

    @contextmanager
    def running(self, job: Job) -> Iterator[None]:
        try:
            yield
        except Exception:  # noqa: BLE001 - one job must not end the worker
            log.exception("the handler has failed on attempt %d of %s", job.attempt, job)
            self._jobs.decide_by_default(job, Decision("RELEASE"))
        except (asyncio.CancelledError, GeneratorExit):
            self._jobs.decide_by_default(job, ABANDON)
        except BaseException as failure:  # noqa: BLE001 - `run` raises it; SystemExit would end only this thread
            self.abort(job, failure)
        else:
            if self.accepts:
                self._jobs.decide_by_default(job, ACCEPT)
        finally:
            with self._jobs.lock:
                self._count -= 1
                self._jobs.notify()

    def abort(self, job: Job, failure: BaseException) -> None:
        with self._jobs.lock:
            self._jobs.decide_by_default(job, ABANDON)
            self._jobs.fail(failure)
