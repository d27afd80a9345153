"""What a handler receives: the job, and the signal that tells the handler to stop."""

import threading
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Any, Literal

from ._errors import AbortReason, JobAbortedError
from ._records import ConsumedRecord
from ._results import missing_result_error


class AbortSignal:
    """Aborts if the job is cancelled, loses its lease, exceeds `timeout_ms` or outlasts the deadline of `close`."""

    def __init__(self) -> None:
        self._reason: AbortReason | None = None
        # Whether the application has learned of the abort, and may therefore have left its work unfinished.
        self._is_noticed = False
        self._event = threading.Event()
        self._on_abort: Callable[[], object] | None = None
        # The signal is a job's only link to its worker, so that a copy of the job loses both together.
        self._report: Callable[[Any], None] | None = None

    @property
    def reason(self) -> AbortReason | None:
        if (reason := self._reason) is not None:
            self._is_noticed = True
        return reason

    @property
    def aborted(self) -> bool:
        return self.reason is not None

    def raise_if_aborted(self) -> None:
        if self.reason is not None:
            raise JobAbortedError(self.reason)

    def wait(self, seconds: float | None = None) -> bool:
        """Blocks like `time.sleep`, but returns True as soon as the signal aborts."""
        return self._event.wait(seconds) and self.aborted

    def __reduce__(self) -> tuple[type[AbortSignal], tuple[()]]:
        """Lets a job be copied or pickled, for example for a process pool.

        The copy gets a new signal that is not connected to the worker, so cancelling the job does not abort it.
        """
        return AbortSignal, ()

    def _abort(self, reason: AbortReason) -> None:
        if self._reason is None:
            self._reason = reason
            self._event.set()
            if self._on_abort is not None:
                self._on_abort()


@dataclass(frozen=True, repr=False)
class BatchResult:
    """The `JobResult` of a job in a batch, with its id. It is `missing` if the job had no result at the deadline."""

    id: str
    status: Literal["completed", "failed", "missing"]
    value: Any = None
    reason: str | None = None
    attempts: int | None = None
    merged_into: str | None = None
    # Why the result of a completed job could not be stored. Reading `value` then raises.
    result_error: str | None = None

    def __repr__(self) -> str:
        return f"BatchResult({', '.join(f'{name}={value!r}' for name, value in vars(self).items())})"

    if not TYPE_CHECKING:

        def __getattribute__(self, name: str) -> Any:
            if name == "value" and self.result_error is not None:
                raise missing_result_error(self.result_error)
            return object.__getattribute__(self, name)


@dataclass
class Job(ConsumedRecord):
    """A record that a queue has delivered. `attempt` starts at 1. `priority` is None if the topic has no levels.

    In the final job of a batch, `batch` has the outcome of each job, in the order in which they were sent.
    """

    queue: str
    attempt: int
    signal: AbortSignal
    is_last_attempt: bool = False
    priority: int | None = None
    batch: list[BatchResult] | None = None

    @cached_property
    def id(self) -> str:
        """The id that `JobQueue.add` has returned. A job without the header `job-id` is named by its position."""
        return self.headers.get("job-id") or f"{self.partition}-{self.offset}-{self.appended_at}"

    def report(self, value: Any) -> None:
        """Reports the progress of the job, as a JSON value of at most 1 KiB. It neither waits nor raises.

        The worker sends the latest value at most once a second, if the queue has a `progress` topic.
        """
        if self.signal._report is not None:
            self.signal._report(value)
