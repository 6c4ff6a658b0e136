"""The workers that programs get from `work`, and how they run handlers."""

from __future__ import annotations

import asyncio
import contextvars
import inspect
import math
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from queue import SimpleQueue
from typing import Any

from ._background import Steps, in_running_loop
from ._deliveries import Delivery
from ._errors import log
from ._job import ABANDON, ACCEPT, RETURN, Decision, Job, Signal
from ._jobs import Jobs, is_excused
from ._readers import AsyncReader, Reader, Stoppable, refuse_unstarted
from ._senders import begin_only_handling, binds_caller

_TIMED_OUT = Decision("RELEASE", reason="the hold time has passed")


class _Worker(Stoppable[Job]):
    """The base of the blocking and the asyncio worker."""

    _session: Jobs

    def stop(self, timeout: float | None = None) -> None:
        """Hands out nothing more, and ends a read that waits. Safe in a signal handler, and from any thread.

        Jobs that are still unsettled after `timeout` seconds are signalled, and are returned without counting an attempt.
        `run` then no longer waits for their handlers.
        """
        self._session.stop_within(timeout)

    def _leave_loop(self, error: BaseException | None) -> None:
        if isinstance(error, Exception):
            self._session.note_interruption(error)


class Worker(_Worker, Reader[Job]):
    """A worker on a queue, which connects at its first read."""

    def poll(self, max_records: int = 1, timeout: float | None = 1.0) -> list[Job]:
        """Up to `max_records` jobs. Waits up to `timeout` seconds for the first, and returns nothing after `stop`."""
        return self._poll(self._session.poll(max_records, timeout, pauses=False))

    def commit(self) -> None:
        """Returns when all decisions are durable. With `auto_accept=True`, first accepts the jobs that were handed out.

        Raises the first acknowledgement that has failed since the last call, such as LOCK_LOST.
        """
        self._session.run(self._session.commit())

    def run(self, handler: Callable[[Job], object], *, concurrency: int = 1) -> None:
        """Calls `handler` for each job, in `concurrency` threads, and closes the worker at the end.

        A job that the handler has not settled is retried if it raises, and unless `auto_accept` is False, is accepted if it
        returns. A future that it returns, as from a thread pool, is waited for first. Returned bytes or text are the result of
        a job that has an ID.
        After `stop`, running handlers are waited for. After an exception here, such as KeyboardInterrupt, they are not.
        """
        if inspect.iscoroutinefunction(handler):
            raise TypeError("the handler is a coroutine function; use AsyncClient")
        handlers = _Handlers(self._session, concurrency)
        started: SimpleQueue[Job | None] = SimpleQueue()

        context = contextvars.copy_context()

        def handle(job: Job) -> None:
            if not handlers.begin(job):
                return
            with handlers.running(job), self._session.hooked(job):
                result = handler(job)
                try:
                    refuse_unstarted(result)
                except TypeError as misuse:
                    handlers.abort(job, misuse)
                if handlers.accepts and isinstance(result, Future):
                    result = None if isinstance(result, Delivery) else result.result()  # the ack itself waits for a Delivery
                if result is not None:
                    job._returned = result

        def serve() -> None:
            while (job := started.get()) is not None:
                context.copy().run(handle, job)  # a job must not see the context variables of the thread's previous one

        try:
            for _ in range(concurrency):
                # The threads of a ThreadPoolExecutor would keep an interrupted program alive.
                threading.Thread(target=serve, name="mq-handler", daemon=True).start()
            while (job := handlers.next_now() or self._session.run(handlers.next_job())) is not None:
                started.put(job)
        finally:
            for _ in range(concurrency):
                started.put(None)
            self.close()


class AsyncWorker(_Worker, AsyncReader[Job]):
    """The same as `Worker`, for asyncio."""

    @binds_caller
    def poll(self, max_records: int = 1, timeout: float | None = 1.0) -> Coroutine[Any, Any, list[Job]]:
        return self._poll(self._begin_read(), self._session.poll(max_records, timeout, pauses=True))

    async def commit(self) -> None:
        await self._session.run_async(self._session.commit())

    async def run(self, handler: Callable[[Job], Awaitable[object]], *, concurrency: int = 1) -> None:
        """Runs each job in a task, which is cancelled when its job is signalled; `job.signal` says why.

        Cancelling this call cancels those tasks, and their jobs are delivered again.
        """
        handlers = _Handlers(self._session, concurrency)
        tasks: dict[Job, asyncio.Task[None]] = {}
        # A task that is cancelled before its first step never runs, and so would never give its job back.
        begun: set[Job] = set()
        self._session.on_signal = in_running_loop(lambda job: job in begun and tasks[job].cancel())

        async def serve(job: Job) -> None:
            begun.add(job)
            try:
                if not handlers.begin(job):
                    return
                with handlers.running(job), self._session.hooked(job):
                    result = handler(job)
                    if inspect.isawaitable(result):
                        if (returned := await result) is not None:
                            job._returned = returned
                    else:
                        handlers.abort(job, TypeError("the handler is not a coroutine function; use `async def`, or Client"))
            finally:
                begun.remove(job)
                del tasks[job]

        try:
            while (job := handlers.next_now() or await self._session.run_async(handlers.next_job())) is not None:
                tasks[job] = asyncio.create_task(serve(job))
        finally:
            self.stop()
            handlers.accepts = False  # a handler may catch its cancellation, and return
            for job, task in tasks.items():
                if job.signal is not Signal.STOPPING:  # a second cancellation would interrupt the handler's cleanup
                    task.cancel()
            try:
                if tasks:
                    await asyncio.wait(tasks.values(), timeout=self._session.time_to_stop_deadline())
            finally:
                await self.close()


class _Handlers:
    """Counts the handlers that run, and turns their outcomes into decisions."""

    def __init__(self, jobs: Jobs, concurrency: int) -> None:
        self.accepts = jobs.is_automatic
        jobs.use_handlers(concurrency)
        self._jobs = jobs
        self._concurrency = concurrency

    def next_now(self) -> Job | None:
        """The fast path of `next_job`: the next job, if that needs no waiting."""
        with self._jobs.lock:
            return None if self._jobs.is_stopped else self._take()

    def _take(self) -> Job | None:
        job = self._jobs.take_one() if len(self._jobs.handled) < self._concurrency else None
        if job is not None:
            self._jobs.handled.add(job)
        return job

    def next_job(self) -> Steps[Job | None]:
        """None: the worker has stopped, and the handlers have returned or were given up."""
        jobs = self._jobs
        job = yield from jobs.read(self._take)
        if job is not None:
            return job

        while jobs.handled and not jobs.is_closing and not jobs.has_given_up:
            yield math.inf
        jobs.raise_failure()
        return None

    def begin(self, job: Job) -> bool:
        """Called in the handler's own context. False: the job was signalled before it could begin, and is given back."""
        if job.signal is None:
            self._jobs.begin(begin_only_handling(self._jobs), (job,))
            return True
        self._jobs.decide_by_default(job, RETURN)
        self._end(job)
        return False

    @contextmanager
    def running(self, job: Job) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # noqa: BLE001 - one job must not end the worker
            if not is_excused(job):
                log.exception("the handler has failed on attempt %d of %s", job.attempt, job)
            self._jobs.decide_by_default(job, Decision.after(error))
        except (asyncio.CancelledError, GeneratorExit) as error:
            is_timed_out = job.signal is Signal.TIMED_OUT
            self._jobs.decide_by_default(job, _TIMED_OUT if is_timed_out else Decision.after(error, ABANDON.delay_ms))
        except BaseException as failure:  # noqa: BLE001 - `run` raises it; SystemExit would end only this thread
            self.abort(job, failure)
        else:
            if self.accepts:
                self._jobs.decide_by_default(job, ACCEPT if job._returned is None else job._success(job._returned))
        finally:
            self._end(job)

    def _end(self, job: Job) -> None:
        with self._jobs.lock:
            self._jobs.handled.discard(job)
            self._jobs.notify()

    def abort(self, job: Job, failure: BaseException) -> None:
        with self._jobs.lock:
            self._jobs.decide_by_default(job, Decision.after(failure, ABANDON.delay_ms))
            self._jobs.fail(failure)
