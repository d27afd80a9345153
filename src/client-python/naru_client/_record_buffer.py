"""Holds the records that were passed to `add`, from the caller's thread until each is stored or has failed."""

import asyncio
import atexit
import contextlib
import math
import os
import sys
import weakref
from collections import deque
from collections.abc import Callable
from time import monotonic

from ._callers import Caller, FailureLedger, Origin
from ._errors import NaruError, warn
from ._exits import before_host_exit
from ._runtime import EXIT_TIMEOUT_S, call, get_runtime, submit
from ._send_queue import RANDOM_ID_BYTES, EncodedRecord, SendQueue
from ._termination import delay_termination, end_delay

# How long a record waits for others. The caller of `add` does not wait for it.
LINGER_S = 0.005
# The memory of a record, apart from its text.
RECORD_OVERHEAD_BYTES = 150
LOSS_WARNING_INTERVAL_S = 1
# An exiting process stops waiting when no buffered record has had an outcome for this long.
EXIT_SILENCE_S = 10
# The same after SIGTERM. It is short, because the program keeps running meanwhile.
TERMINATION_SILENCE_S = 1

# The buffers of each process. A forked child must neither repeat nor wait for the records of its parent.
_buffers: dict[int, weakref.WeakSet[RecordBuffer]] = {}
_exiting_processes: set[int] = set()


class RecordBuffer:
    """Any thread may call `add`. It takes no lock, because a signal handler could find it held."""

    def __init__(self, bytes_max: int, timeout_s: float, open_queue: Callable[[str], SendQueue]) -> None:
        self._bytes_max = bytes_max
        self._timeout_s = timeout_s
        self._open_queue = open_queue
        self._pid = os.getpid()
        # Callers write these three. A race can lose part of the size, but only until the next collection resets it.
        self._added: deque[tuple[str, EncodedRecord]] = deque()
        self._added_bytes = 0
        self._is_collection_due = False
        self._queued_bytes = 0
        self._queued_count = 0
        self._sends: set[asyncio.Future[object]] = set()
        # Those that an exit has reported as lost. A process can pass several hooks on its way out.
        self._abandoned_sends: set[asyncio.Future[object]] = set()
        self.ledger = FailureLedger(timeout_s)
        self._warned_at = -math.inf
        # The number of failed records that no warning has counted yet, and the latest error.
        self._unlogged: tuple[int, NaruError] | None = None

    @property
    def is_empty(self) -> bool:
        return not (self._added or self._queued_count)

    def add(self, path: str, record: EncodedRecord) -> bool:
        """Returns True if the caller must now wait for `make_room`."""
        self._added.append((path, record))
        self._added_bytes += len(record.text) + RECORD_OVERHEAD_BYTES
        if not self._is_collection_due:
            self._is_collection_due = True
            try:
                _register(self)
                submit(self._collect_later())
            except BaseException:
                self._is_collection_due = False
                raise
        return self._added_bytes + self._queued_bytes >= self._bytes_max or self._pid in _exiting_processes

    async def _collect_later(self) -> None:
        await asyncio.sleep(LINGER_S)
        self.collect()
        end_delay(self, self._is_idle)

    def _is_idle(self) -> bool:
        return self.is_empty and not self._is_collection_due and self._unlogged is None

    def collect(self) -> None:
        """Moves the added records to the queues of their topics."""
        self._is_collection_due, self._added_bytes = False, 0
        by_path: dict[str, list[EncodedRecord]] = {}
        for _ in range(len(self._added)):
            self._queued_count += 1
            path, record = self._added.popleft()
            by_path.setdefault(path, []).append(record)
        for path, records in by_path.items():
            self._queued_bytes += _size_of(records)
            jobs = {job for origin in _origins_of(records) for job in origin.jobs}
            for send in self._open_queue(path).add(records, self._timeout_s, self._settle):
                if send not in self._sends:
                    self._sends.add(send)
                    send.add_done_callback(self._sends.discard)
                for job in jobs:
                    job.track(send)

    async def make_room(self, path: str, record: EncodedRecord, caller: Caller) -> None:
        """Nothing sends records after the process has begun to exit, so a late one is sent now."""
        if self._pid in _exiting_processes:
            return await self.flush(caller)
        self.collect()
        try:
            while self._queued_bytes >= self._bytes_max:
                await asyncio.wait(self._sends, return_when=asyncio.FIRST_COMPLETED)
        except asyncio.CancelledError:
            # The caller sees its `add` fail, and may repeat it.
            if self._open_queue(path).withdraw(record):
                self._settle([record], None)
            raise

    async def wait(self) -> None:
        """Waits until the records that were added so far are stored or have failed."""
        self.collect()
        if self._sends:
            await asyncio.wait(self._sends)

    async def flush(self, caller: Caller) -> None:
        own, started_at = self.ledger.claim(caller), monotonic()
        try:
            await self.wait()
        except BaseException:
            own.is_claimed = False
            raise
        failure = self.ledger.report(caller, own, started_at)
        if failure is not None:
            raise failure

    def end(self, caller: Caller) -> None:
        """Raises unless all added records are stored. The caller has waited for them as long as it can."""
        self._log_failures()
        own = self.ledger.claim(caller)
        failure = self.ledger.report(caller, own, math.inf)
        if self._queued_count:
            own.is_claimed = False
            message = f"close() has timed out, and {self._queued_count} records passed to add() may be lost"
            warn("close-incomplete", message)
            failure = failure or NaruError("close-incomplete", message, outcome="unknown")
        if failure is not None:
            raise failure

    async def flush_at_exit(self, silence_s: float) -> None:
        self.collect()
        sends = self._sends - self._abandoned_sends
        while sends:
            done, sends = await asyncio.wait(sends, timeout=silence_s, return_when=asyncio.FIRST_COMPLETED)
            if not done:
                self._abandoned_sends = sends
                message = f"The process is exiting, and {self._queued_count} records passed to add() may be lost"
                warn("close-incomplete", message)
                break
        self._log_failures()

    def _settle(self, records: list[EncodedRecord], error: NaruError | None) -> None:
        self._queued_bytes -= _size_of(records)
        self._queued_count -= len(records)
        if error is not None:
            self._note_failure(records, error)
        end_delay(self, self._is_idle)

    def _note_failure(self, records: list[EncodedRecord], error: NaruError) -> None:
        for origin in _origins_of(records):
            self.ledger.note_failure(origin, error)
        # The caller may never flush, so every failure is logged.
        count, is_due = len(records), self._unlogged is not None
        self._unlogged = count + (self._unlogged[0] if self._unlogged else 0), error
        if (delay_s := self._warned_at + LOSS_WARNING_INTERVAL_S - monotonic()) <= 0:
            self._log_failures()
        # If a log handler adds records, the failure of one warning must not cause the next.
        elif all(origin.adds.thread_id == get_runtime().logs.thread.ident for origin in _origins_of(records)):
            self._unlogged = self._unlogged if is_due else None
        elif not is_due:
            get_runtime().loop.call_later(delay_s, self._log_failures)

    def _log_failures(self) -> None:
        if self._unlogged is not None:
            (count, error), self._unlogged, self._warned_at = self._unlogged, None, monotonic()
            advice = "To handle that, call flush() in the thread, task or job that adds them"
            warn(error.code, f"{count} records passed to add() have failed. {advice}. {error}")
            end_delay(self, self._is_idle)


def _origins_of(records: list[EncodedRecord]) -> list[Origin]:
    return [origin for origin in {record.origin for record in records} if origin is not None]


def _size_of(records: list[EncodedRecord]) -> int:
    """Excludes the random idempotency keys, which records can gain while they are queued."""
    text_bytes = sum([len(record.text) - RANDOM_ID_BYTES * record.has_random_id for record in records])
    return text_bytes + len(records) * RECORD_OVERHEAD_BYTES


def _register(buffer: RecordBuffer) -> None:
    if (buffers := _buffers.get(os.getpid())) is None:
        buffers = _buffers.setdefault(os.getpid(), weakref.WeakSet())
        # A child of `multiprocessing` exits without running the handlers of `atexit`.
        if (util := sys.modules.get("multiprocessing.util")) is not None:
            util.Finalize(None, _flush_at_exit, exitpriority=0)
            if util.is_exiting():  # The finalizers have run, and only threads keep the process alive.
                _exiting_processes.add(os.getpid())
    buffers.add(buffer)
    before_host_exit(_flush_at_exit)
    if os.getpid() not in _exiting_processes:
        delay_termination(buffer, _flush_at_termination)


async def _flush_at_termination() -> None:
    """Code that is still running cannot delay the exit, because each of its later calls of `add` waits for itself."""
    _exiting_processes.add(os.getpid())
    await asyncio.gather(*(buffer.flush_at_exit(TERMINATION_SILENCE_S) for buffer in list(_buffers[os.getpid()])))
    get_runtime().logs.flush(EXIT_TIMEOUT_S)


@atexit.register
def _flush_at_exit() -> None:
    _exiting_processes.add(os.getpid())
    for buffer in list(_buffers.get(os.getpid(), ())):
        # The I/O thread may be gone, or may be the one that exits.
        with contextlib.suppress(NaruError, RuntimeError):
            if not buffer.is_empty or buffer._unlogged:
                call(buffer.flush_at_exit(EXIT_SILENCE_S))
            get_runtime().logs.flush(EXIT_TIMEOUT_S)
