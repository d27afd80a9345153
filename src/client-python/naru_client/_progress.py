"""Sends the progress that a queue's running jobs report. Progress is best effort, so no report can fail a job."""

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable, Hashable
from time import monotonic
from typing import Any

from ._errors import warn
from ._results import encode_result
from ._runtime import spawn

PROGRESS_BYTES_MAX = 1_024
REPORT_INTERVAL_S = 1
# This many values of the maximum size fit in one request.
REPORTS_PER_REQUEST_MAX = 500


class ProgressReporter[L: Hashable]:
    """`send` sends one JSON value for each lease, and returns False if the request has failed."""

    def __init__(self, send: Callable[[list[L], list[bytes]], Awaitable[bool]]) -> None:
        self._send = send
        # The latest value of each job, until it is stored or the job is settled.
        self._unsent: dict[L, bytes] = {}
        self._reporting: set[L] = set()
        # Only one request is in flight, so that an older value cannot overtake a newer one.
        self._sending: asyncio.Task[None] | None = None
        # Any thread may add to this set.
        self._warned: set[str] = set()

    def open(self, lease: L) -> Callable[[Any], None]:
        """Returns the function with which any thread of this process reports the progress of a job."""
        loop, pid = asyncio.get_running_loop(), os.getpid()
        self._reporting.add(lease)
        # The value that the I/O thread has not taken yet, so that a tight loop does not flood that thread.
        latest: bytes | None = None
        is_due = False

        def take() -> None:
            nonlocal is_due
            is_due = False
            if lease in self._reporting and latest is not None:
                self._unsent[lease] = latest
                if self._sending is None or self._sending.done():
                    self._sending = spawn(self._send_all())

        def report(value: Any) -> None:
            nonlocal is_due, latest
            if value is not None and os.getpid() == pid and (encoded := self._encode(value)) is not None:
                latest = encoded
                if not is_due:
                    is_due = True
                    with contextlib.suppress(RuntimeError):  # The I/O thread is gone.
                        loop.call_soon_threadsafe(take)

        return report

    def refuse(self, _: Any) -> None:
        self._warn_once("setting", 'Progress is not stored, because the queue has no "progress" topic. Set one')

    def _encode(self, value: Any) -> bytes | None:
        try:
            if len(encoded := encode_result(value)) > PROGRESS_BYTES_MAX:
                raise ValueError(f"its JSON is larger than {PROGRESS_BYTES_MAX} bytes")
        except (TypeError, ValueError, RecursionError) as error:
            self._warn_once("value", f"The progress of a job is not stored: {error}")
            return None
        return encoded

    def forget(self, lease: L) -> None:
        self._reporting.discard(lease)
        self._unsent.pop(lease, None)

    def close(self) -> None:
        if self._sending is not None:
            self._sending.cancel()

    async def _send_all(self) -> None:
        while self._unsent:
            started_at, reports = monotonic(), list(self._unsent.items())
            for start in range(0, len(reports), REPORTS_PER_REQUEST_MAX):
                some = dict(reports[start : start + REPORTS_PER_REQUEST_MAX])
                if await self._send(list(some), list(some.values())):
                    self._unsent = {lease: one for lease, one in self._unsent.items() if some.get(lease) != one}
            await asyncio.sleep(started_at + REPORT_INTERVAL_S - monotonic())

    def _warn_once(self, cause: str, message: str) -> None:
        if cause not in self._warned:
            self._warned.add(cause)
            warn("progress-unavailable", message)
