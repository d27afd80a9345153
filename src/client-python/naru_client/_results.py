"""The stored form of the result or progress of a job. It is JSON, so a value that JSON lacks gets a wrapper."""

from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable
from typing import Any

from ._errors import NaruError
from ._records import BYTES_TYPES, encode_json

MERGE_STEPS_MAX = 16
REASON_CHARS_MAX = 300
# The only key of a wrapper. The last one protects a value that looks like a wrapper.
_WRAPPERS = _BYTES, _NOT_STORED, _LITERAL = "naru:bytes", "naru:not-stored", "naru:value"


def _wrapper_of(value: Any) -> str | None:
    has_one_key = isinstance(value, dict) and len(value) == 1
    return next((key for key in _WRAPPERS if key in value), None) if has_one_key else None


def encode_result(value: Any) -> bytes:
    if isinstance(value, BYTES_TYPES):
        return encode_json({_BYTES: b64encode(value).decode()})
    return encode_json({_LITERAL: value} if _wrapper_of(value) else value)


def encode_missing_result(reason: object) -> bytes:
    return encode_json({_NOT_STORED: str(reason)[:REASON_CHARS_MAX].encode(errors="replace").decode()})


def is_missing_result(result: bytes) -> bool:
    return result.startswith(b'{"%b":' % _NOT_STORED.encode())


def decode_result(stored: Any) -> tuple[Any, str | None]:
    """Returns the value, or None and the reason why it was not stored."""
    if (key := _wrapper_of(stored)) is None:
        return stored, None
    if key == _NOT_STORED:
        return None, str(stored[key])
    try:
        return b64decode(stored[key]) if key == _BYTES else stored[key], None
    except TypeError, ValueError:
        return stored, None


def require_result(stored: Any) -> Any:
    value, reason = decode_result(stored)
    if reason is not None:
        raise missing_result_error(reason)
    return value


def missing_result_error(reason: object) -> NaruError:
    return NaruError("result-not-stored", f"The job has completed, but its result could not be stored: {reason}")


async def follow_merge(result: dict[str, Any], read: Callable[[str], Awaitable[tuple[Any, str]]]) -> Any:
    """Returns the value of a result. `read` returns the result of an id, or None, and its ETag.

    After a failover, the covering job can itself be recorded as merged. Its id may also have been reused since.
    """
    for _ in range(MERGE_STEPS_MAX):
        if (id := result.get("mergedInto")) is None:
            break
        covering, etag = await read(id)
        # The header has quotes, and compression makes it weak.
        if not covering or ("mergedEtag" in result and not etag.endswith(f'"{result["mergedEtag"]}"')):
            return None
        result = covering
    return result.get("value")
