"""Decides who learns that a record passed to `add` has failed.

1. A job waits for the records of its handler's thread or task, and fails with them. A flush raises the failures of its
   own thread or task, which then concern no other flush.
2. Any other record may have been added for anyone. Its failure fails every job that was running when it was added.
   Every flush raises it, until one has done so and the delivery timeout has passed. A job's flush ignores older ones.
3. `dismiss_error` ends that period.
"""

import asyncio
import math
import os
import threading
import weakref
from collections.abc import Callable, Iterable
from contextvars import ContextVar
from time import monotonic
from typing import Any, NamedTuple

from ._errors import NaruError

# Beyond this number, the failures that no thread or task has claimed are merged into one.
UNCLAIMED_FAILURES_MAX = 1_024


class Adds:
    """The records that one thread or task has passed to one producer since its previous flush."""

    def __init__(self, ledger: FailureLedger, job: JobWrites | None) -> None:
        self.ledger = ledger
        # Set if that thread or task is the handler of a job.
        self.job = job
        self.thread_id = threading.get_ident()
        self.failure: NaruError | None = None
        # True once a flush of that thread or task waits for the records, and will therefore raise their failure.
        self.is_claimed = False
        # Other flushes raise the failure if they start before this time.
        self.doubted_until = math.inf


class Origin(NamedTuple):
    """Where a buffered record comes from, and the jobs that depend on it."""

    adds: Adds
    jobs: frozenset[JobWrites]


class JobWrites:
    """The writes on which a job depends. The worker settles the job only after them."""

    # The jobs of this process whose handlers are running. Only the I/O thread replaces the set.
    running: frozenset[JobWrites] = frozenset()

    def __init__(self) -> None:
        self.pending: set[asyncio.Future[Any]] = set()
        # Each makes a buffer pass its records to `track`. Any thread may extend the set.
        self.collectors: set[Callable[[], None]] = set()
        self.failed: set[Adds] = set()
        JobWrites.running |= {self}

    def enter_handler(self) -> None:
        """Declares the current thread or task to be the job's own."""
        _caller.set(Caller(_get_task(), self))

    def leave_handler(self) -> None:
        JobWrites.running -= {self}
        for collect in list(self.collectors):
            collect()

    def track(self, write: asyncio.Future[Any]) -> None:
        if write not in self.pending:
            self.pending.add(write)
            write.add_done_callback(self.pending.discard)

    def find_failure(self, ledger: FailureLedger | None = None) -> NaruError | None:
        # The thread of a pool may have flushed these records on behalf of another job.
        unraised = [adds for adds in self.failed if not (adds.is_claimed and adds.job is self)]
        failed = [adds for adds in unraised if ledger in (None, adds.ledger)]
        return next((adds.failure for adds in failed if adds.job is self), None) or _to_doubt(failed)


class Caller:
    """One thread or task. Another one that inherits its context is a new caller, because it can serve anyone."""

    def __init__(self, task: asyncio.Task[Any] | None, job: JobWrites | None = None) -> None:
        self.thread_id = threading.get_ident()
        self.task = None if task is None else weakref.ref(task)
        self.job = job
        # That of its latest record, which spares `add` a lookup.
        self.origin: Origin | None = None


job_writes: ContextVar[JobWrites | None] = ContextVar("naru_job_writes", default=None)
_caller: ContextVar[Caller | None] = ContextVar("naru_caller", default=None)


def _get_task() -> asyncio.Task[Any] | None:
    loop = asyncio._get_running_loop()
    return None if loop is None else asyncio.current_task(loop)


def get_caller() -> Caller:
    # This runs for every record, so it does not call `_get_task`.
    loop, caller = asyncio._get_running_loop(), _caller.get()
    task = None if loop is None else asyncio.current_task(loop)
    if caller is not None:
        if caller.task is None:
            if task is None and caller.thread_id == threading.get_ident():
                return caller
        elif task is not None and caller.task() is task:
            return caller
    _caller.set(caller := Caller(task))
    return caller


class FailureLedger:
    """The failures of one producer. Only `origin_of` and `dismiss` may run outside the I/O thread."""

    def __init__(self, period_s: float) -> None:
        self._period_s = period_s
        self._open: weakref.WeakKeyDictionary[Caller, Adds] = weakref.WeakKeyDictionary()
        # The failed records that belong to no job, until their own flush has raised them.
        self._failed: set[Adds] = set()

    def origin_of(self, caller: Caller, collect: Callable[[], None]) -> Origin:
        running = JobWrites.running
        if (origin := caller.origin) is not None:
            known, jobs = origin
            if known.ledger is self and (jobs is running or known.job in running):
                return origin
        job = caller.job if caller.job in running else None
        if (adds := self._open.get(caller)) is None or adds.job is not job:
            adds = self._open[caller] = Adds(self, job)
        caller.origin = origin = Origin(adds, running if job is None else frozenset([job]))
        for dependent in origin.jobs:
            dependent.collectors.add(collect)
        return origin

    def note_failure(self, origin: Origin, error: NaruError) -> None:
        adds = origin.adds
        adds.failure, adds.doubted_until = adds.failure or error, math.inf
        for job in origin.jobs:
            job.failed.add(adds)
        if len(self._failed) >= UNCLAIMED_FAILURES_MAX:
            merged = Adds(self, None)
            merged.failure, self._failed = error, {merged}
        if adds.job is None:
            self._failed.add(adds)

    def claim(self, caller: Caller) -> Adds:
        """Returns the caller's own records. If their failure is not raised after all, reset `is_claimed`."""
        adds, caller.origin = self._open.pop(caller, None) or Adds(self, None), None
        adds.is_claimed = True
        return adds

    def report(self, caller: Caller, own: Adds, started_at: float) -> NaruError | None:
        """Returns the error of a flush. With a start at infinity, it repeats none that has been raised."""
        self._failed.discard(own)
        if own.failure is not None:
            return own.failure
        running = JobWrites.running
        if caller.job is not None and caller.job in running:
            return caller.job.find_failure(self)
        # A handler may have delegated its flush.
        doubted = [adds for job in running for adds in job.failed if adds.ledger is self]
        if job_writes.get() not in running:
            doubted += self._failed
        doubted = [adds for adds in doubted if not adds.is_claimed and adds.doubted_until >= started_at]
        for adds in doubted:
            adds.doubted_until = min(adds.doubted_until, monotonic() + self._period_s)
        return _to_doubt(doubted)

    def dismiss(self) -> None:
        for adds in self._failed.copy():
            if adds.doubted_until < math.inf:
                adds.doubted_until = -math.inf


def _to_doubt(failed: Iterable[Adds]) -> NaruError | None:
    for cause in filter(None, (adds.failure for adds in failed)):
        message = (
            "A record that another thread or task has passed to add() has failed, and it may have been added for this "
            f"one. Let each flush its own records, or call dismiss_error() once you have handled this. {cause.message}"
        )
        return NaruError(cause.code, message, "unknown", cause.retryable, cause.problem)
    return None


def _reset_after_fork() -> None:
    JobWrites.running = frozenset()
    job_writes.set(None)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_after_fork)
