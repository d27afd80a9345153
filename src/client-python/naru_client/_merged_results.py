"""Finds the value of the run that has covered a merged job."""

from collections.abc import Awaitable, Callable
from typing import Any

MERGE_STEPS_MAX = 16


async def follow_merge(result: dict[str, Any], read: Callable[[str], Awaitable[Any]]) -> Any:
    """Returns the value of a result. After a failover, the covering job can itself be recorded as merged."""
    for _ in range(MERGE_STEPS_MAX):
        if (covering := result.get("mergedInto")) is None:
            break
        result = await read(covering) or {}
    return result.get("value")
