"""The Python client of mq. `Client` is for threads, and `AsyncClient` has the same calls for asyncio."""

from queue import Empty

from ._async_client import AsyncClient
from ._client import Client
from ._consumer import AsyncConsumer, Consumer
from ._deliveries import Sent
from ._durable_queue import Queue
from ._errors import Error
from ._job import FencingToken, Job, Signal
from ._job_handles import AsyncJobHandle, JobHandle
from ._job_status import JobFailed, JobState, JobStatus
from ._messages import Batch, Record, Stored
from ._producer import AsyncProducer, Producer
from ._record_errors import DeadLetter, HandlerError, Retry, Skip, Stop
from ._schedules import ScheduleChange, ScheduleInfo, ScheduleRun
from ._worker import AsyncWorker, Worker

__all__ = [
    "AsyncClient",
    "AsyncConsumer",
    "AsyncJobHandle",
    "AsyncProducer",
    "AsyncWorker",
    "Batch",
    "Client",
    "Consumer",
    "DeadLetter",
    "Empty",
    "Error",
    "FencingToken",
    "HandlerError",
    "Job",
    "JobFailed",
    "JobHandle",
    "JobState",
    "JobStatus",
    "Producer",
    "Queue",
    "Record",
    "Retry",
    "ScheduleChange",
    "ScheduleInfo",
    "ScheduleRun",
    "Sent",
    "Signal",
    "Skip",
    "Stop",
    "Stored",
    "Worker",
]
