# mypy: allow-untyped-decorators
"""A web service that queues tasks in the topic `tasks`, and runs them in a pool of workers.

Usage: uvicorn service:app. Start several to share the tasks.
"""

import asyncio
import json
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import asdict, dataclass
from typing import Annotated

from fastapi import FastAPI, Header, HTTPException, Request
from mq_client import AsyncClient, AsyncWorker, Error, Job

CONCURRENCY = 16


@dataclass
class Task:
    name: str
    seconds: float


async def handle(job: Job) -> None:
    """Returning accepts the job, and an exception retries it. After a crash, a job can run again."""
    try:
        task = Task(**json.loads(job.record.value or b""))
    except (TypeError, ValueError) as error:
        job.reject(f"not a task: {error}")
        return

    print(f"started {task.name}", flush=True)
    await asyncio.sleep(task.seconds)  # the real work goes here
    print(f"finished {task.name}", flush=True)


async def run_pool(worker: AsyncWorker) -> None:
    try:
        await worker.run(handle, concurrency=CONCURRENCY)
    except Exception:
        # Otherwise the service would look healthy and run nothing. `lifespan` reports the error.
        signal.raise_signal(signal.SIGTERM)
        raise


@asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    client = AsyncClient()
    async with client:
        app.state.client = client
        worker = client.work("runners", "tasks")
        pool = asyncio.create_task(run_pool(worker))
        try:
            yield
        finally:
            # Running jobs finish and are acknowledged. The others go back to the queue.
            worker.stop()
            await pool


app = FastAPI(lifespan=lifespan)


@app.post("/tasks", status_code=202)
async def submit(task: Task, request: Request, idempotency_key: Annotated[str, Header()]) -> None:
    """Answers when the task is durable. A request that is repeated within five minutes queues nothing more."""
    try:
        await request.app.state.client.produce("tasks", json.dumps(asdict(task)), idempotency_key=idempotency_key)
    except Error as error:
        status = 400 if error.reason in ("INVALID_REQUEST", "BATCH_TOO_LARGE") else 503
        raise HTTPException(status, str(error)) from error
