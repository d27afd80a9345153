"""Tells apart the threads, tasks and jobs that share a producer, so that each learns the outcome of its own records."""

import asyncio
import re
import threading
import weakref
from contextvars import ContextVar
from time import monotonic
from typing import Any

from ._errors import NaruError
from ._runtime import JobWrites, job_writes

# Each time that this many more callers have failed, the failures of those that have ended are merged.
FAILED_CALLERS_STEP = 1_024
# The name of a thread of a `ThreadPoolExecutor`. The group is the name of the pool.
POOL_THREAD_PATTERN = re.compile(r"(.+)_\d+")


class _Presence:
    """Only a context refers to it, so it disappears with a thread, a greenlet or a request of a server."""

    def __init__(self, task: asyncio.Task[Any] | None, parent: "Caller | None") -> None:
        self.caller = Caller(self, task, parent)


_presence: ContextVar[_Presence | None] = ContextVar("naru_caller", default=None)


class Caller:
    """One thread or task. A thread of a pool is a new caller for each job, and for each context that it is given."""

    def __init__(self, presence: _Presence, task: asyncio.Task[Any] | None, parent: "Caller | None") -> None:
        self.thread_id = threading.get_ident()
        self.task = None if task is None else weakref.ref(task)
        # The running callers of one kind are taken to be independent, like the requests of a server.
        self.kind = "task" if task is not None else _get_pool_name()
        self.job = job_writes.get()
        # The caller whose context this one has inherited. It may have delegated its flush, as `wait_for` does.
        self._parent = None if parent is None else weakref.ref(parent)
        # The ledger in which this caller is known to be listed, which spares `add` a lookup.
        self.ledger: FailureLedger | None = None
        self._presence = weakref.ref(presence)

    @property
    def has_ended(self) -> bool:
        if self.task is None:
            return self._presence() is None
        return (task := self.task()) is None or task.done()

    def get_parent(self) -> "Caller | None":
        return None if self._parent is None else self._parent()

    def may_help(self, other: "Caller") -> bool:
        """Whether this caller may have added its records for the other, which then has to report their failure."""
        if self.job is not None and self.job is not other.job:
            return False
        return self.has_ended or self.kind != other.kind or self.get_parent() is other

    @property
    def is_main_program(self) -> bool:
        return self.task is None and self.job is None and self.thread_id == threading.main_thread().ident


def _get_pool_name() -> str:
    match = POOL_THREAD_PATTERN.fullmatch(threading.current_thread().name)
    return "" if match is None else match[1]


def get_caller() -> Caller:
    loop = asyncio._get_running_loop()
    task = None if loop is None else asyncio.current_task(loop)
    caller = None if (presence := _presence.get()) is None else presence.caller
    if caller is not None and caller.job is job_writes.get():
        if caller.task is None:
            if task is None and caller.thread_id == threading.get_ident():
                return caller
        elif task is not None and caller.task() is task:
            return caller
    _presence.set(presence := _Presence(task, caller))
    return presence.caller


class FailureLedger:
    """Decides which flush raises the failure of an added record. Only `note_add` may run outside the I/O thread.

    Invariant: nothing but a caller's own flush takes its failure away from it, and nothing but a flush within a job
    takes a failure away from that job. Once a flush has raised a failure, a later one raises it only if it is known
    to be that caller's.
    """

    def __init__(self) -> None:
        # The callers that have added a record since their last flush.
        self._adders: weakref.WeakSet[Caller] = weakref.WeakSet()
        # The first failure of each caller since its last flush.
        self._own: weakref.WeakKeyDictionary[Caller, NaruError] = weakref.WeakKeyDictionary()
        # Those that no flush of a child has raised either.
        self._inheritable: weakref.WeakKeyDictionary[Caller, NaruError] = weakref.WeakKeyDictionary()
        # The failures that no flush has raised, each with the time of its caller's latest one.
        self._unreported: dict[Caller, tuple[NaruError, float]] = {}
        # Each flush that is waiting also learns of the failures that another flush takes meanwhile.
        self._flushes: dict[object, dict[Caller, tuple[NaruError, float]]] = {}

    def note_add(self, caller: Caller) -> None:
        self._adders.add(caller)
        caller.ledger = self

    def note_failure(self, caller: Caller, error: NaruError) -> None:
        self._own.setdefault(caller, error)
        self._inheritable.setdefault(caller, error)
        if caller.job is not None:
            caller.job.failures.setdefault((self, caller), error)
        is_new = caller not in self._unreported
        for failures in (self._unreported, *self._flushes.values()):
            failures[caller] = failures.get(caller, (error,))[0], monotonic()
        if is_new and len(self._unreported) % FAILED_CALLERS_STEP == 0:
            for ended in [one for one in self._unreported if one.has_ended][1:-1]:
                del self._unreported[ended]

    def begin_flush(self, flush: object) -> None:
        self._flushes[flush] = dict(self._unreported)

    def abandon_flush(self, flush: object) -> None:
        self._flushes.pop(flush, None)

    def end_flush(self, flush: object, caller: Caller) -> NaruError | None:
        """Returns the error that the flush raises."""
        errors = [self._own.pop(caller, None)]
        self._inheritable.pop(caller, None)
        has_added = caller in self._adders
        self._adders.discard(caller)
        caller.ledger = None
        if not has_added and (parent := caller.get_parent()) is not None:
            errors.append(self._inheritable.pop(parent, None))
        for other, (error, failed_at) in self._flushes.pop(flush).items():
            # Nobody else may be left to report the failure, as when a caller has shared its work with a pool.
            is_helper = other is not caller and other in self._own and other.may_help(caller)
            is_covered = not has_added or caller.is_main_program or is_helper
            if other is caller or (is_covered and self._may_report(other, caller.job, failed_at)):
                errors.append(error)
                # Any of the running jobs may have started a thread that belongs to no job, so each must learn of it.
                if caller.job is None or other.job is not None:
                    self._unreported.pop(other, None)
                is_orphan = other.has_ended and other in self._own and other.job is None
                # The parent of a finished helper must still learn of it, unless it has delegated this flush.
                if is_orphan and (parent := other.get_parent()) and parent not in (caller, caller.get_parent()):
                    self._own.setdefault(parent, error)
        if caller.job is not None:
            for ledger, other in list(caller.job.failures):
                if ledger is self and (other is caller or not has_added or other.has_ended):
                    errors.append(caller.job.failures.pop((ledger, other)))
        return next(filter(None, errors), None)

    def forget_job(self, job: JobWrites) -> None:
        """The worker has taken over the failures of this job."""
        for caller in [one for one in self._unreported if one.job is job]:
            del self._unreported[caller]

    def close(self, caller: Caller) -> NaruError | None:
        """Like a flush, but also returns any failure that no flush has raised."""
        self.begin_flush(flush := object())
        errors = [error for error, _ in self._unreported.values()]
        own = self.end_flush(flush, caller)
        self._unreported.clear()
        return own or next(iter(errors), None)

    def _may_report(self, other: Caller, job: JobWrites | None, failed_at: float) -> bool:
        """Whether a flush within `job`, or outside any job, may report the failure of `other`."""
        if job is None or other.job is job:
            return True
        if other.job is None:
            return failed_at >= job.started_at
        return not job.buffers and other in self._unreported and other.job.has_ended
