"""The status of a job, as its producer sees it."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Any

from ._errors import Error
from ._messages import POOL, optional_time


class JobState(StrEnum):
    """WAITING, DELAYED and RUNNING are unfinished. Every other state ends a wait."""

    #: There is no such job, or its outcome was not kept or is forgotten.
    UNKNOWN = "unknown"
    WAITING = "waiting"
    DELAYED = "delayed"
    RUNNING = "running"
    SUCCEEDED = "succeeded"
    DEAD = "dead"
    CANCELLED = "cancelled"
    EXPIRED = "expired"
    PURGED = "purged"
    FILTERED = "filtered"
    DELETED = "deleted"


_STATES = {POOL.FindEnumTypeByName("mq.v1.JobState").values_by_name[f"JOB_STATE_{it.name}"].number: it for it in JobState}


@dataclass(frozen=True)
class JobStatus:
    """What has become of a job. A field that does not apply to the state is None."""

    state: JobState
    partition: int
    #: None if no job has the ID.
    offset: int | None
    #: 1, plus the number of attempts that have failed.
    attempt: int | None
    #: The label of the worker that runs the job.
    worker: str | None
    #: The latest text that the running handler has passed to `Job.progress`.
    progress: str | None
    due_at: datetime | None
    ended_at: datetime | None
    result: bytes | None
    #: Why the job is dead or has expired, or why a job that has succeeded lacks its result.
    error: str | None

    @property
    def has_ended(self) -> bool:
        return self.state not in (JobState.WAITING, JobState.DELAYED, JobState.RUNNING)


class JobFailed(Error):
    """A job has ended without succeeding, or has succeeded but its result was not kept. `status` says which."""

    def __init__(self, job: str, status: JobStatus) -> None:
        problem = f"{job} has ended in the state {status.state}"
        if status.state is JobState.UNKNOWN:
            problem = f"{job} is unknown: it was never enqueued, or its outcome was not kept or is forgotten"
        super().__init__("JOB_FAILED", f"{problem}: {status.error}" if status.error else problem)
        self.status = status
        self.args = (job, status)  # pickle passes these to the constructor


def decode_status(status: Any) -> JobStatus:
    """Takes an mq.v1.JobStatus. A state that is newer than this library reads as UNKNOWN."""
    return JobStatus(
        state=_STATES.get(status.state, JobState.UNKNOWN),
        partition=status.partition,
        offset=status.offset if status.offset >= 0 else None,
        attempt=status.attempt or None,
        worker=status.worker or None,
        progress=status.progress or None,
        due_at=optional_time(status, "due_at"),
        ended_at=optional_time(status, "ended_at"),
        result=status.result if status.HasField("result") else None,
        error=status.error or None,
    )
