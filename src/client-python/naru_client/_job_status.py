"""What a `JobQueue` reports about its jobs."""

from dataclasses import dataclass
from typing import Any, Literal

from ._records import decode_record

JobState = Literal["delayed", "waiting", "in-flight", "retrying", "dead", "completed", "cancelled", "removed"]
# The reasons with which a wait fails for a job that has left its queue without a result.
_REMOVALS = ("purged", "expired", "skipped")


@dataclass(frozen=True)
class JobStatus:
    """A job is `removed` if it has left the queue in another way, which `reason` names.

    `value` is None while the job is delayed, and after its record was deleted. `deliver_at` is in Unix milliseconds.
    """

    id: str
    state: JobState
    value: Any = None
    attempts: int = 0
    reason: str | None = None
    deliver_at: int | None = None
    progress: Any = None
    result: Any = None


@dataclass(frozen=True)
class JobCounts:
    """The number of unfinished jobs in each state. A count is None if a broker could not provide it."""

    waiting: int | None
    delayed: int | None
    in_flight: int
    retrying: int
    dead: int


def decode_job_status(id: str, found: dict[str, Any]) -> JobStatus | None:
    job, delayed, result = found.get("job") or {}, found.get("delayed") or {}, found.get("result") or {}
    if not (job or delayed or result):
        return None
    state = _state_of(job, delayed, result)
    return JobStatus(
        id,
        state,
        decode_record(job, "", "auto").value if "offset" in job else None,
        job.get("attempts", result.get("attempts", 0)),
        job.get("ending", {}).get("cause") if job and state == "removed" else job.get("reason", result.get("reason")),
        delayed["deliverAt"] if state == "delayed" else None,
        found.get("progress", {}).get("value"),
        result.get("value"),
    )


def _state_of(job: dict[str, Any], delayed: dict[str, Any], result: dict[str, Any]) -> JobState:
    if job and job["state"] != "finished":
        state: JobState = job["state"]
        return state
    if delayed:
        return "cancelled" if delayed["isCancelled"] else "delayed"
    if "completed" in (job.get("outcome"), result.get("status")):
        return "completed"
    if not job:
        reason = result.get("reason")
        return "cancelled" if reason == "cancelled" else "removed" if reason in _REMOVALS else "dead"
    return "cancelled" if job.get("ending", {}).get("cause") == "cancelled" else "removed"
