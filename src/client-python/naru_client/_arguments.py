"""Validates the arguments that several classes share."""

import inspect
import math
from collections.abc import Sequence
from urllib.parse import quote


def check_integer(name: str, value: int | None, least: int = 1, most: int = 2**53) -> None:
    if value is not None and not (isinstance(value, int) and least <= value <= most):
        raise ValueError(f"{name} must be an integer from {least} to {most}, got {value!r}")


def check_handler(handler: object, may_be_async: bool) -> None:
    """Refuses a function whose code would not run when it is called, so that its work would count as done."""
    if not callable(handler) or inspect.isgeneratorfunction(handler) or inspect.isasyncgenfunction(handler):
        raise TypeError("A handler must be a function, and cannot be a generator")
    if inspect.iscoroutinefunction(handler) and not may_be_async:
        advice = "Use its twin for asyncio, such as AsyncJobQueue for JobQueue"
        raise TypeError(f"A blocking class cannot run an async function. {advice}")


def to_list(values: str | Sequence[str]) -> list[str]:
    """Treats a string as one item, and not as a sequence of characters."""
    return [values] if isinstance(values, str) else list(values)


def to_filter(name: str, values: str | Sequence[str] | None) -> list[str] | None:
    """Rejects an empty filter, which a query cannot tell from no filter."""
    if values is None:
        return None
    if not (items := to_list(values)):
        raise ValueError(f"{name} must not be empty")
    return items


def api_path(*segments: str) -> str:
    for segment in segments:
        if not isinstance(segment, str) or segment in ("", ".", ".."):
            raise ValueError(f"{segment!r} is not a valid name")
    return "/v1/" + "/".join(quote(segment, safe="") for segment in segments)


def check_finite(name: str, value: object) -> None:
    """Names the field of a request that holds a number that JSON lacks."""
    if isinstance(value, dict):
        for field, part in value.items():
            check_finite(field, part)
    elif isinstance(value, float) and not math.isfinite(value):
        advice = "For no limit, set a topic setting to -1, and any other setting to None"
        raise ValueError(f"{name} must be a finite number, got {value}. {advice}")
