"""Sends jobs to `POST /v1/queues/NAME/jobs`, which has the rules for ids and knows whether the queue exists.

One request is in flight at a time, and takes the jobs that were added meanwhile, so they keep the order of the calls.
A key function can depend on the context of its caller, so calls share a request only if their keys are equal.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from contextvars import Context, copy_context
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Literal

from ._brokers import KEY_TIMEOUT_S
from ._credentials import KeySource, read_key
from ._errors import NaruError, is_content_rejected
from ._job_status import JobState
from ._runtime import Operation, spawn
from ._tracing import leave_trace

JOBS_PER_REQUEST_MAX = 1_000
# Stays below the default body limit of nginx.
REQUEST_BYTES_MAX = 768 * 1024
# What the jobs of Celery and RQ have, each with the method of the queue that does its work.
_GUESSED_METHODS = {
    **dict.fromkeys(("get", "wait", "result", "return_value"), "result"),
    **dict.fromkeys(("status", "ready", "get_status"), "get"),
    **dict.fromkeys(("revoke", "cancel"), "cancel"),
}


@dataclass(frozen=True)
class AddedJob:
    """`duplicate` is true if the queue already had a job with the caller's `id`. The other fields describe that job."""

    id: str
    duplicate: bool
    state: JobState = field(default="waiting", compare=False)
    attempts: int = field(default=0, compare=False)
    deliver_at: int | None = field(default=None, compare=False)

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            hint = f". Use queue.{_GUESSED_METHODS[name]}(job.id)" if name in _GUESSED_METHODS else ""
            raise AttributeError(f"AddedJob has no attribute {name!r}{hint}")


# The jobs of one request have the same kind of id.
IdKind = Literal["random", "own", "reused"]


@dataclass(frozen=True)
class EncodedJob:
    record: bytes
    id_kind: IdKind


class _Call:
    """Collects the outcomes of a call's jobs, which arrive in order. A future for each job would cost far more."""

    def __init__(self, job_count: int) -> None:
        self.context = copy_context()
        # What the key function has returned in that context, if it was needed.
        self.key: str | None = None
        self.future: asyncio.Future[list[AddedJob | NaruError]] = asyncio.Future()
        self._job_count = job_count
        self._outcomes: list[AddedJob | NaruError] = []

    def settle(self, outcome: AddedJob | NaruError) -> None:
        self._outcomes.append(outcome)
        if len(self._outcomes) == self._job_count and not self.future.done():
            self.future.set_result(self._outcomes)


Pending = tuple[EncodedJob, _Call]
PostJobs = Callable[[Sequence[bytes], IdKind], Operation[dict[str, Any]]]


class JobSender:
    def __init__(self, post: PostJobs, key: KeySource) -> None:
        self._post = post
        self._key_function = key if callable(key) else None
        self._pending: deque[Pending] = deque()
        self.draining: asyncio.Task[None] | None = None

    def send(self, jobs: Sequence[EncodedJob]) -> asyncio.Future[list[AddedJob | NaruError]]:
        """`jobs` must not be empty."""
        call = _Call(len(jobs))
        self._pending.extend((job, call) for job in jobs)
        if self.draining is None or self.draining.done():
            self.draining = spawn(self._drain())
        return call.future

    async def _drain(self) -> None:
        while self._pending:
            taken = await self._take()
            if (outage := await taken[0][1].context.run(spawn, self._store(taken))) is None:
                continue
            # Otherwise, each further request would wait for its own timeout.
            # The failure of a key function concerns only the callers that have the same context.
            failed = _identify_values(taken[0][1].context)
            is_own = self._key_function is not None and not await _has_key(self._key_function, taken[0][1])
            while self._pending and (not is_own or _identify_values(self._pending[0][1].context) == failed):
                self._pending.popleft()[1].settle(NaruError(outage.code, outage.message, "none", True))

    async def _take(self) -> list[Pending]:
        taken = [self._pending.popleft()]
        size = len(taken[0][0].record)
        while self._pending and len(taken) < JOBS_PER_REQUEST_MAX:
            job, call = self._pending[0]
            size += len(job.record)
            if size > REQUEST_BYTES_MAX or job.id_kind != taken[0][0].id_kind:
                break
            if self._key_function and not await _have_equal_keys(self._key_function, taken[-1][1], call):
                break
            taken.append(self._pending.popleft())
        return taken

    async def _store(self, taken: list[Pending]) -> NaruError | None:
        """Settles the jobs. Returns the error if the brokers have been unavailable until the timeout."""
        leave_trace()
        try:
            listed = (await self._post([job.record for job, _ in taken], taken[0][0].id_kind))["jobs"]
        except NaruError as error:
            if len(taken) > 1 and is_content_rejected(error):
                half = len(taken) // 2
                first = await self._store(taken[:half])
                return await self._store(taken[half:]) or first
            for _, call in taken:
                call.settle(error)
            return error if error.retryable else None
        except Exception as error:
            for _, call in taken:
                if not call.future.done():
                    call.future.set_exception(error)
            return None
        for (job, call), added in zip(taken, listed, strict=True):
            if "conflict" in added:
                call.settle(NaruError("key-conflict", added["conflict"]))
            else:  # Only a retry of this call can have stored a random id.
                duplicate = added["duplicate"] and job.id_kind != "random"
                # A broker of 0.11.0 reports neither.
                state, attempts = added.get("state", "waiting"), added.get("attempts", 0)
                call.settle(AddedJob(added["id"], duplicate, state, attempts, added.get("deliverAt")))
        return None


async def _have_equal_keys(key_function: Callable[[], str], one: _Call, other: _Call) -> bool:
    """The function runs on a thread of the client, so only the context tells it who is calling."""
    if one is other or _identify_values(one.context) == _identify_values(other.context):
        return True
    return await _has_key(key_function, one) and await _has_key(key_function, other) and one.key == other.key


async def _has_key(key_function: Callable[[], str], call: _Call) -> bool:
    try:
        call.key = call.key or await call.context.run(spawn, read_key(key_function, KEY_TIMEOUT_S))
    except NaruError:
        return False  # The call's own request retries the function, and reports its failure.
    return True


def _identify_values(context: Context) -> dict[object, int]:
    """Comparing the values themselves would run the application's code."""
    return {variable: id(value) for variable, value in context.items()}
