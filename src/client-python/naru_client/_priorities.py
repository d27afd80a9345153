"""Gives the last level to the records whose priority lies beyond it. The broker refuses them, and names that level."""

import json
from typing import Any

from ._errors import NaruError, warn

LEVELS_MAX = 8
WARNINGS_MAX = 100

_warned: set[str] = set()


def limit_priority(priority: Any) -> Any:
    """No topic has more levels, although other systems use larger numbers. An invalid value is left to the broker."""
    return min(priority, LEVELS_MAX) if type(priority) is int else priority


def lower_priorities(body: bytes | None, error: NaruError) -> bytes | None:
    """Returns the body with which to repeat a request that was refused for its priorities, and otherwise None."""
    topic, levels = error.problem.get("topic"), error.problem.get("levels", 1)
    if error.code != "unsupported" or error.outcome != "none" or levels == 1 or body is None:
        return None
    content = json.loads(body)
    records = content if isinstance(content, list) else content.get("records", [content])
    beyond = [one for one in records if one.get("topic", topic) == topic and one.get("priority", 0) > levels]
    if not beyond:
        return None
    for record in beyond:
        record["priority"] = levels
    _warn_once(f'A priority above {levels} counts as {levels}, which is the last level of topic "{topic}"')
    return json.dumps(content, separators=(",", ":"), ensure_ascii=False).encode()


def _warn_once(message: str) -> None:
    if message not in _warned and len(_warned) < WARNINGS_MAX:
        _warned.add(message)
        warn("ignored-option", message)
