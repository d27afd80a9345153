"""Combines the concurrent sends to one topic into requests.

One request is in flight at a time, which keeps the records in order. A send that needs several requests keeps its turn
until the last of them, unless another send would time out behind it. Every record gets an idempotency key, so a retry
may combine the records differently. The exception is a large send that has a request to itself: it gets one id, and its
retries are identical.
"""

import asyncio
import copy
import math
import secrets
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import takewhile
from time import monotonic
from typing import Any, NamedTuple

from ._brokers import Brokers, Request
from ._errors import NaruError, is_content_rejected
from ._runtime import await_write
from ._send_ids import SendIds

REQUEST_RECORDS_MAX = 1_000
# A larger record is sent in a request of its own.
REQUEST_BYTES_MAX = 512 * 1024
# For fewer records, an idempotency key for each costs the broker little.
SEND_ID_RECORDS_MIN = 100
# The share of its timeout for which a send waits behind the later parts of another.
PATIENCE_SHARE = 1 / 4


class EncodedRecord(NamedTuple):
    text: bytes
    has_idempotency_key: bool

    def with_idempotency_key(self) -> "EncodedRecord":
        if self.has_idempotency_key:
            return self
        return EncodedRecord(b'{"idempotencyKey":"%b",%b' % (secrets.token_hex(16).encode(), self.text[1:]), True)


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


def _split(records: list[EncodedRecord]) -> Iterator[list[EncodedRecord]]:
    start = 0
    while rest := records[start : start + REQUEST_RECORDS_MAX]:
        count = count_fitting([one.text] for one in rest)
        yield rest[:count]
        start += count


def _read_positions(produced: dict[str, Any]) -> Iterator[dict[str, Any]]:
    if "records" in produced:
        yield from sorted(produced["records"], key=lambda position: position["record"])
    elif "placement" in produced:
        batches = produced["placement"]["batches"]
        offsets = [batch["baseOffset"] for batch in batches]
        for index in produced["placement"]["records"]:
            yield {**batches[index], "offset": offsets[index], "duplicate": False}
            offsets[index] += 1
    else:
        message = (
            "The records are stored, but the broker no longer knows their offsets. Raise the topic's idempotencyMs"
        )
        raise NaruError("outcome-unknown", message, "unknown")


@dataclass(eq=False)
class _Send:
    """One call of the producer. `records`, `deadline`, `id` and `may_be_stored` describe its current request."""

    records: list[EncodedRecord]
    later_parts: deque[list[EncodedRecord]]
    timeout_s: float
    deadline: float
    stored: list[Any] = field(default_factory=list)
    positions: asyncio.Future[list[Any]] = field(default_factory=asyncio.Future)
    has_started: bool = False
    id: str | None = None
    may_be_stored: bool = False

    @property
    def can_take_id(self) -> bool:
        return len(self.records) >= SEND_ID_RECORDS_MIN and not any(one.has_idempotency_key for one in self.records)

    @property
    def is_overdue(self) -> bool:
        return self.deadline - monotonic() < (1 - PATIENCE_SHARE) * self.timeout_s

    def fail(self, error: Exception) -> None:
        if isinstance(error, NaruError):
            error = copy.copy(error)
            error.outcome = "unknown" if self.may_be_stored else "partial" if self.stored else "none"
        self.positions.set_exception(error)

    def acknowledge(self, positions: list[Any]) -> None:
        self.stored += positions
        if self.later_parts:
            self.records, self.id, self.may_be_stored = self.later_parts.popleft(), None, False
            self.deadline = monotonic() + self.timeout_s
        else:
            self.positions.set_result(self.stored)


class SendQueue:
    def __init__(self, brokers: Brokers, ids: SendIds, path: str) -> None:
        self._ids = ids
        self._brokers = brokers
        self._path = path
        # In the order of the deadlines, which is call order unless a send has given way.
        self._waiting: deque[_Send] = deque()

    async def send(self, records: list[EncodedRecord], timeout_s: float) -> list[Any]:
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
            count = max(1, count_fitting([one.text for one in send.records] for send in whole))
            batch = [self._waiting.popleft() for _ in range(count)]
            for send in batch:
                send.has_started = True
            await self._deliver(batch)

    async def _deliver(self, batch: list[_Send]) -> None:
        """Gives each send its positions or its error, or puts its later parts back in the queue."""
        while batch := [send for send in batch if not send.positions.done()]:
            try:
                await self._post(batch)
            except NaruError as error:
                for send in batch:
                    send.may_be_stored |= error.outcome != "none"
                if error.retryable:
                    self._expire(batch, error)
                elif batch[0].id and not batch[0].may_be_stored and self._ids.note_rejection(error):
                    batch[0].id = None
                elif len(batch) > 1 and is_content_rejected(error):
                    await self._deliver(batch[: len(batch) // 2])
                else:
                    for send in batch:
                        send.fail(error)
            except Exception as error:
                for send in batch:
                    send.fail(error)
            else:
                if not batch[0].positions.done() and self._waiting and self._waiting[0].is_overdue:
                    batch[0].has_started = False
                    self._waiting.append(batch.pop())

    async def _post(self, batch: list[_Send]) -> None:
        first = batch[0]
        # A later part of a send can have a later deadline than the sends behind it.
        deadline = min(first.deadline, self._waiting[0].deadline if self._waiting else math.inf)
        if first.id is None and len(batch) == 1 and first.can_take_id:
            first.id = await self._ids.create(self._path, deadline - monotonic())
        if first.id is None:
            for send in batch:
                send.records = [record.with_idempotency_key() for record in send.records]
        body = b"[%b]" % b",".join(record.text for send in batch for record in send.records)
        request = Request("POST", self._path, body, {"sendId": first.id})
        positions = _read_positions(await self._brokers.call(request, deadline - monotonic()))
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
