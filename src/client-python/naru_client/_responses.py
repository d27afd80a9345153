"""Decides whether an HTTP response is the broker's.

A proxy can return its own page with any status, before or after the broker has executed the request. The status and the
media type therefore prove nothing, and only the content counts.
"""

import functools
import json
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from ._credentials import hide_secrets
from ._errors import NaruError, error_of

EXCERPT_CHARS_MAX = 120
# A field that the successful response of each route has in every release. A route is the method and the path after
# `/v1/`, with `_` for every second segment. The first match applies. If a response has several forms, `|` separates
# their fields.
_REQUIRED_FIELDS = [
    (r"^GET (topics.*)?records$|/(receive|poll)$", "records"),
    (r"^POST (topics.*)?(records|batches)$|^(PUT|DELETE) .*/(keys/_|offsets|dead|scheduled)$", "count"),
    (r"queues/_/(n?ack|release|postpone|extend|visibility|retry|redrive|discard)$", "count"),
    (r" topics/_(/(resize|partitions|(queues|webhooks|scheduled)/_(/(pause|resume|purge|order|rotate))?))?$", "topic"),
    (r" queues/_$", "queue"),
    (r"^POST queues/_/jobs$", "jobs|duplicate"),
    (r"^GET queues/_/result$", "status"),
    (r"^DELETE .*members/_$", "member"),
    (r"members/_(/heartbeat)?$", "generation"),
    (r" schedules/_", "name"),
    (r"queues/_/cancel$", "isCancelled"),
    (r"/dead/_$", "reasons"),
    (r"/push/_$", "outcome"),
    (r"^POST .*/erasures$", "topic"),
    (r" producers$", "producerId"),
    (r" tickets$", "ticket"),
    (r" tickets/_$", "creator"),
    (r" whoami$", "principal"),
]
# The response of each of these routes has a field that is named like its last segment.
_LIST_ROUTE = re.compile(
    r"^GET (?:topics.*/)?(topics|queues|uses|jobs?|attempts|scheduled|schedules|webhooks|rejections|keys|erasures)$"
)
# The ETag of a key: its offset, and the leader epoch and append time in base 36. A proxy that compresses the body may
# weaken the tag or append the coding. Since 2009, the time is never hexadecimal, unlike in Apache's tags of files.
_KEY_ETAG = re.compile(r'(W/)?"\d+-[0-9a-z]+-([g-z]|1[0-9a-z])[0-9a-z]{7}(-[a-z]+)?"')
_KEY_ROUTE = "GET topics/_/keys/_"
# A stored value may be empty or a web page. Behind a proxy that hides `Naru-` headers, these tell it from the proxy's.
_BROKER_HEADERS = {"Content-Security-Policy": "frame-ancestors 'none'", "Cross-Origin-Resource-Policy": "same-origin"}


@dataclass
class Response:
    status: int
    headers: Mapping[str, str]
    # Parsed JSON, or the bytes of any other media type.
    body: Any
    size: int = 0


@functools.lru_cache(maxsize=256)
def required_field_of(route: str) -> str | None:
    """Returns None for a route that may return anything."""
    for pattern, field in _REQUIRED_FIELDS:
        if re.search(pattern, route):
            return field
    return listed[1] if (listed := _LIST_ROUTE.search(route)) else None


def is_success(
    method: str, path: str, response: Response, may_choose_format: bool, header_names: Iterable[str] = ()
) -> bool:
    """`may_choose_format` is set if the request may have asked for something other than JSON."""
    if response.status >= 300:
        # nginx also turns its own page into a 304 for a write with `If-None-Match: *`, which a broker never answers so.
        is_conditional_read = method in ("GET", "HEAD") and "if-none-match" in map(str.lower, header_names)
        return response.status == 304 and is_conditional_read
    if method == "HEAD" or not path.startswith("/v1/"):
        return True
    route, headers = _route_of(method, path), response.headers
    if route == _KEY_ROUTE:
        return "Naru-Offset" in headers or _KEY_ETAG.fullmatch(headers.get("ETag", "")) is not None
    field, body = required_field_of(route), response.body
    if field is not None and (isinstance(body, dict) or not may_choose_format):
        return isinstance(body, dict) and any(name in body for name in field.split("|"))
    is_page = body == b"" or headers.get("Content-Type", "").startswith("text/html")
    if not is_page or any(name.lower().startswith("naru-") for name in headers):
        return True
    is_read = method == "GET" or route.endswith(("/receive", "/poll"))
    return is_read and all(value in headers.get(name, "") for name, value in _BROKER_HEADERS.items())


def _route_of(method: str, path: str) -> str:
    segments = path.partition("?")[0].split("/")[2:]
    return f"{method} " + "/".join("_" if index % 2 else name for index, name in enumerate(segments))


def _describe_proof(route: str) -> str:
    """Names what a successful response must have."""
    if route == _KEY_ROUTE:
        return "the header Naru-Offset or a broker's ETag"
    field = required_field_of(route)
    return "a JSON object" if field is None else f'the JSON field "{field.partition("|")[0]}"'


def error_of_response(url: str, method: str, path: str, response: Response, has_body: bool) -> NaruError:
    """Returns the error of a response that is not a success of the broker."""
    if isinstance(response.body, dict) and {"code", "outcome", "retryable"} <= response.body.keys():
        return error_of(response.body)
    if response.status == 413 and has_body:
        message = f"The request is too large for {url}. Check the body size limit of the broker and of its proxy"
        return NaruError("body-too-large", message, problem={"status": 413})
    lacks = f" without {_describe_proof(_route_of(method, path))}" if response.status < 300 else ""
    status = f"{response.status}{lacks}"
    message = f"{url} returned status {status} from a server that is not a Naru broker, such as a proxy."
    return NaruError("unreachable", f"{message} {_excerpt_of(response.body)}".rstrip(), "unknown", retryable=True)


def _excerpt_of(body: Any) -> str:
    """Returns the start of a body as one line, without markup."""
    text = body[:2_000].decode(errors="replace") if isinstance(body, bytes) else json.dumps(body)[:2_000]
    return hide_secrets(re.sub(r"(<[^>]*>|[\x00- \x7f-\x9f])+", " ", text)).strip()[:EXCERPT_CHARS_MAX]
