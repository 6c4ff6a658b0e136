"""The Python client of mq. `Client` is for threads, and `AsyncClient` has the same calls for asyncio."""

from queue import Empty

from ._async_client import AsyncClient
from ._client import Client
from ._durable_queue import Queue
from ._errors import Error
from ._jobs import Job
from ._messages import Batch, Record, Stored

__all__ = ["AsyncClient", "Batch", "Client", "Empty", "Error", "Job", "Queue", "Record", "Stored"]
