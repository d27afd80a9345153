"""Fetches pages of records for a consumer, and keeps its position in a cursor."""

import asyncio
import math
from dataclasses import dataclass, field
from time import monotonic
from typing import Any, Literal, NamedTuple

from ._brokers import Brokers, Request
from ._errors import error_of, warn

PARTITION_RETRY_S = 0.5


class GroupPartition(NamedTuple):
    """A partition that a group has assigned to a consumer, or has taken from it."""

    topic: str
    partition: int


Rebalance = tuple[Literal["assigned", "revoked", "lost"], list[GroupPartition]]


@dataclass
class Page:
    """The records of one response. The application's thread reads it, and writes only `processed` and the events."""

    records: list[dict[str, Any]] = field(default_factory=list)
    cursor: str | None = None
    resets: list[dict[str, Any]] = field(default_factory=list)
    is_caught_up: bool = False
    # The ids by which the cursor of a group's poll names its topics. Version 0.11.0 does not send them.
    topic_ids: dict[str, str] = field(default_factory=dict)
    # The number of leading records that the application has finished.
    processed: int = 0
    # After this time, the remaining records may belong to another member of the group.
    owned_until: float = math.inf
    # The changes of the assignment that the application must learn of before it gets these records.
    rebalances: list[Rebalance] = field(default_factory=list)

    @property
    def is_finished(self) -> bool:
        return self.processed == len(self.records) and not self.resets

    @property
    def has_next(self) -> bool:
        return self.processed < len(self.records) and monotonic() < self.owned_until


async def read_page(response: dict[str, Any]) -> Page:
    """Raises the permanent error of a partition once the other partitions have nothing more to deliver."""
    problems = [partition["problem"] for partition in response["partitions"] if "problem" in partition]
    page = Page(
        response["records"], response["cursor"], response.get("resets", []), response["caughtUp"] and not problems
    )
    page.topic_ids = response.get("topicIds", {})
    if problems and page.is_finished:
        for problem in problems:
            if not problem["retryable"]:
                raise error_of(problem)
        await asyncio.sleep(PARTITION_RETRY_S)
    return page


class CursorFeed:
    def __init__(self, brokers: Brokers, path: str, query: dict[str, Any], start: str, cursor: str | None) -> None:
        self._brokers = brokers
        self._path = path
        self._query = query
        self._start = start
        self.page = Page(cursor=cursor)

    async def advance(self, wait_ms: int) -> None:
        assert self.page.is_finished, "advancing would skip records"
        cursor = self.page.cursor
        start = self._start if cursor is None or self._start == "state" else None
        query = {**self._query, "cursor": cursor, "from": start, "clamp": True, "wait": f"{wait_ms}ms"}
        fetch = Request("GET", self._path, query=query, wait_ms=wait_ms, may_read_archive=True)
        response = await self._brokers.call(fetch)
        if response.get("searchTruncated"):
            warn("search-truncated", f'The search for "{start}" stopped early, so older records may be missing')
        self.page = await read_page(response)

    async def close(self) -> None:
        """The broker stores nothing for a consumer without a group."""
