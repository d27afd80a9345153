"""The records that applications send and receive, and their form in the JSON API."""

import json
from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from datetime import date, time
from decimal import Decimal
from typing import Any, Literal
from uuid import UUID

from ._arguments import to_list
from ._errors import NaruError

ValueFormat = Literal["auto", "bytes"]


def _to_text(value: object) -> str:
    """Encodes the standard types that JSON lacks, as JavaScript encodes a `Date`."""
    if isinstance(value, (date, time)):
        return value.isoformat()
    if isinstance(value, (Decimal, UUID)):
        return str(value)
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


_encoder = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_to_text)


@dataclass(frozen=True)
class ProducerRecord:
    """A record for `send_batch`. The fields are the arguments of `send`."""

    value: Any = None
    _: KW_ONLY
    key: str | bytes | None = None
    headers: Mapping[str, str] | None = None
    tags: Sequence[str] | None = None
    timestamp: int | None = None
    ttl_ms: int | None = None
    tombstone: bool = False
    idempotency_key: str | None = None


@dataclass(frozen=True)
class Sent:
    """The position of a stored record. `duplicate` is true if the topic already had the caller's `idempotency_key`."""

    topic: str
    partition: int
    offset: int
    appended_at: int
    duplicate: bool


@dataclass
class ConsumedRecord:
    """A delivered record. Times are in milliseconds since the Unix epoch. The value of a tombstone is None."""

    topic: str
    partition: int
    offset: int
    timestamp: int
    appended_at: int
    key: str | bytes | None
    value: Any
    tombstone: bool
    headers: dict[str, str]
    tags: list[str]


def encode_json(value: Any) -> bytes:
    return _encoder.encode(value).encode()


def decode_json(content: bytes) -> Any:
    try:
        return json.loads(content)
    except ValueError:
        return json.loads(content, parse_int=_parse_integer)


def _parse_integer(digits: str) -> int | str:
    """Python limits the digits of an integer. One record that exceeds the limit must not stop all of its readers."""
    try:
        return int(digits)
    except ValueError:
        return digits


def without_none(fields: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None}


def encode_record(record: ProducerRecord, extra_fields: Mapping[str, Any]) -> bytes:
    try:
        if record.tombstone and record.value is not None:
            raise ValueError("a tombstone cannot have a value")
        fields = {
            **_encode_field("key", record.key),
            "headers": dict(record.headers) if record.headers else None,
            "tags": to_list(record.tags) if record.tags else None,
            "timestamp": record.timestamp,
            "ttlMs": record.ttl_ms,
            **extra_fields,
        }
        content = {"tombstone": True} if record.tombstone else _encode_field("value", record.value)
        return encode_json(without_none(fields) | content)
    except (TypeError, ValueError, RecursionError) as cause:
        raise NaruError("invalid-record", f"The record cannot be sent: {cause}") from cause


def _encode_field(name: str, content: Any) -> dict[str, Any]:
    if isinstance(content, bytes | bytearray | memoryview):
        return {f"{name}Base64": b64encode(content).decode()}
    return {name: content}


def check_value_format(value_format: ValueFormat) -> ValueFormat:
    if value_format not in ("auto", "bytes"):
        raise ValueError(f'value_format must be "auto" or "bytes", got {value_format!r}')
    return value_format


def decode_record(wire: dict[str, Any], topic: str, value_format: ValueFormat) -> ConsumedRecord:
    value = b64decode(wire["valueBase64"]) if "valueBase64" in wire else wire.get("value")
    if value_format == "bytes" and "value" in wire:
        text = value if isinstance(value, str) else json.dumps(value, ensure_ascii=False, separators=(",", ":"))
        value = text.encode(errors="backslashreplace")
    return ConsumedRecord(
        topic=wire.get("topic", topic),
        partition=wire["partition"],
        offset=wire["offset"],
        timestamp=wire["timestamp"],
        appended_at=wire["appendedAt"],
        key=b64decode(wire["keyBase64"]) if "keyBase64" in wire else wire.get("key"),
        value=value,
        tombstone=wire.get("tombstone", False),
        headers=wire.get("headers", {}),
        tags=wire.get("tags", []),
    )
