"""Combines the concurrent sends to one topic into requests.

One request is in flight at a time, which keeps the records in order. Every record has an idempotency key, so a retry
may combine the records differently. A send that needs several requests keeps its turn until the last of them.
"""

import asyncio
import copy
import math
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import takewhile
from time import monotonic
from typing import Any

from ._brokers import Brokers, Request
from ._errors import NaruError, is_content_rejected
from ._runtime import await_write

REQUEST_RECORDS_MAX = 1_000
# A larger record is sent in a request of its own.
REQUEST_BYTES_MAX = 512 * 1024


def count_fitting(groups: Iterable[list[bytes]]) -> int:
    """Returns how many of the leading groups fit in one request. The first always does."""
    count = records = size = 0
    for group in groups:
        records += len(group)
        size += sum(map(len, group))
        if count > 0 and (records > REQUEST_RECORDS_MAX or size > REQUEST_BYTES_MAX):
            break
        count += 1
    return count


def _split(records: list[bytes]) -> Iterator[list[bytes]]:
    start = 0
    while rest := records[start : start + REQUEST_RECORDS_MAX]:
        count = count_fitting([one] for one in rest)
        yield rest[:count]
        start += count


@dataclass(eq=False)
class _Send:
    """One call of `send` or `send_batch`. `records`, `deadline` and `may_be_stored` describe its current request."""

    records: list[bytes]
    later_parts: deque[list[bytes]]
    timeout_s: float
    deadline: float
    stored: list[Any] = field(default_factory=list)
    positions: asyncio.Future[list[Any]] = field(default_factory=asyncio.Future)
    has_started: bool = False
    may_be_stored: bool = False

    def fail(self, error: Exception) -> None:
        if isinstance(error, NaruError):
            error = copy.copy(error)
            error.outcome = "unknown" if self.may_be_stored else "partial" if self.stored else "none"
        self.positions.set_exception(error)

    def acknowledge(self, positions: list[Any]) -> None:
        self.stored += positions
        if self.later_parts:
            self.records, self.may_be_stored = self.later_parts.popleft(), False
            self.deadline = monotonic() + self.timeout_s
        else:
            self.positions.set_result(self.stored)


class SendQueue:
    def __init__(self, brokers: Brokers, path: str) -> None:
        self._brokers = brokers
        self._path = path
        # In call order, which is also the order of the deadlines.
        self._waiting: deque[_Send] = deque()

    async def send(self, records: list[bytes], timeout_s: float) -> list[Any]:
        parts = deque(_split(records))
        send = _Send(parts.popleft(), parts, timeout_s, monotonic() + timeout_s)
        self._waiting.append(send)
        try:
            return await await_write(send.positions)
        finally:
            send.later_parts.clear()  # A cancelled send ends with its current request.
            if not send.has_started and send.positions.cancel():
                self._waiting.remove(send)

    async def drain(self) -> None:
        while self._waiting:
            whole = takewhile(lambda send: not send.later_parts, self._waiting)
            count = max(1, count_fitting(send.records for send in whole))
            batch = [self._waiting.popleft() for _ in range(count)]
            for send in batch:
                send.has_started = True
            await self._deliver(batch)

    async def _deliver(self, batch: list[_Send]) -> None:
        """Gives each send its positions or its error."""
        while batch := [send for send in batch if not send.positions.done()]:
            try:
                await self._post(batch)
            except NaruError as error:
                for send in batch:
                    send.may_be_stored |= error.outcome != "none"
                if error.retryable:
                    self._expire(batch, error)
                elif len(batch) > 1 and is_content_rejected(error):
                    await self._deliver(batch[: len(batch) // 2])
                else:
                    for send in batch:
                        send.fail(error)
            except Exception as error:
                for send in batch:
                    send.fail(error)

    async def _post(self, batch: list[_Send]) -> None:
        body = b"[%b]" % b",".join(record for send in batch for record in send.records)
        # A later part of a send can have a later deadline than the sends behind it.
        deadline = min(batch[0].deadline, self._waiting[0].deadline if self._waiting else math.inf)
        produced = await self._brokers.call(Request("POST", self._path, body), deadline - monotonic())
        positions = iter(sorted(produced["records"], key=lambda position: position["record"]))
        for send in batch:
            send.acknowledge([next(positions) for _ in send.records])

    def _expire(self, batch: list[_Send], cause: NaruError) -> None:
        message = f"The record was not acknowledged within delivery_timeout_ms. {cause.message}"
        error = NaruError("delivery-timeout", message, retryable=True, problem=cause.problem)
        for send in batch:
            if send.deadline <= monotonic():
                send.fail(error)
        while self._waiting and self._waiting[0].deadline <= monotonic():
            self._waiting.popleft().fail(error)
