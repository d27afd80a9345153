"""What a `JobQueue` reports about its jobs."""

from dataclasses import dataclass
from typing import Any, Literal

from ._records import decode_record
from ._results import decode_result

JobState = Literal["delayed", "waiting", "in-flight", "retrying", "dead", "completed", "cancelled", "removed"]
# The fields that the record of a delayed job lacks.
_UNPLACED = {"partition": 0, "offset": 0, "appendedAt": 0, "timestamp": 0}


@dataclass(frozen=True)
class JobStatus:
    """A job is `removed` if it has left the queue in another way, which `reason` names.

    `value` is None while the job is delayed, and after its record was deleted. `deliver_at` is in Unix milliseconds.
    `attempts` is also 0 if the number is no longer known.
    `was_running` says that a worker had the job when it was cancelled, so that its work may have been done.
    `result_error` says why the result of a completed job could not be stored.
    `merged_into` is the id of the job whose run has covered this one, and `result` is what that run has returned.
    """

    id: str
    state: JobState
    value: Any = None
    attempts: int = 0
    reason: str | None = None
    deliver_at: int | None = None
    progress: Any = None
    result: Any = None
    was_running: bool = False
    result_error: str | None = None
    merged_into: str | None = None


@dataclass(frozen=True)
class JobCounts:
    """The number of unfinished jobs in each state. A count is None if a broker could not provide it."""

    waiting: int | None
    delayed: int | None
    in_flight: int
    retrying: int
    dead: int


def decode_job_status(job: dict[str, Any], content: dict[str, Any]) -> JobStatus:
    """Adds the record, the progress and the result in `content` to the broker's answer."""
    record = content.get("job")
    stored = content.get("result") or {}
    result, result_error = decode_result(stored.get("value"))
    return JobStatus(
        job["id"],
        job["state"],
        decode_record({**_UNPLACED, **record}, "", "auto").value if record else None,
        job.get("attempts", 0),
        job.get("reason"),
        job.get("deliverAt"),
        decode_result(content.get("progress", {}).get("value"))[0],
        result,
        job.get("wasRunning", False),
        result_error,
        stored.get("mergedInto"),
    )
