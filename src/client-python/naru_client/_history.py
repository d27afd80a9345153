"""Reads the history of a topic backwards, one page for each call."""

import asyncio
from dataclasses import dataclass
from time import monotonic
from typing import Any

from ._arguments import api_path
from ._brokers import Brokers, Request, backoff_delays
from ._errors import NaruError, warn
from ._records import ConsumedRecord, decode_record


@dataclass(frozen=True)
class HistoryPage:
    """Records, oldest first. `before` leads to the next older page, and is None at the beginning of the topic.

    A consumer that starts at `cursor` receives the later records.
    """

    records: list[ConsumedRecord]
    before: str | None
    cursor: str


async def read_history_page(
    brokers: Brokers, topic: str, query: dict[str, Any], before: str, timeout_s: float
) -> HistoryPage:
    async def fetch(position: dict[str, Any]) -> Any:
        request = Request("GET", api_path("topics", topic, "records"), query=query | position, may_read_archive=True)
        return await brokers.call(request, timeout_s)

    part = first = await fetch({"from": f"last:{query['limit']}", "until": before})
    if first.get("searchTruncated"):
        warn("search-truncated", "The search stopped early or skipped corrupt records. The next page continues it")
    records = first["records"]
    # A partition that is added in the meantime has only newer records.
    partitions = {one["partition"] for one in first["partitions"]}
    delays, deadline = backoff_delays(), monotonic() + timeout_s
    while not part["caughtUp"]:
        cursor = part["cursor"]
        part = await fetch({"cursor": cursor, "until": first["until"], "clamp": True})
        records += [record for record in part["records"] if record["partition"] in partitions]
        if part["cursor"] != cursor or part["caughtUp"]:
            deadline = monotonic() + timeout_s
        elif monotonic() < deadline:
            await asyncio.sleep(next(delays))
        else:
            raise NaruError("unreachable", f"A partition of the topic {topic!r} is unavailable", retryable=True)
    records.sort(key=lambda record: record["appendedAt"])
    decoded = [decode_record(record, topic, "auto") for record in records]
    return HistoryPage(decoded, first["before"], first.get("until", first["cursor"]))
