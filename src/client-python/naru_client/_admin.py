"""Finds and cancels jobs, pages histories, creates and revokes tickets, erases keys, and sends any other request."""

import secrets
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from ssl import SSLContext
from typing import Any

from ._arguments import api_path, check_finite, check_integer, to_filter, to_list
from ._brokers import Brokers, BrokerUrls, KeySource, Request
from ._erasure import ErasedKeys, build_erasure_body
from ._history import HistoryPage, read_history_page
from ._records import ConsumedRecord, Sent, encode_json, without_none
from ._runtime import Operation, await_write, awaitable, blocking, spawn


@dataclass(frozen=True)
class Ticket:
    """A short-lived credential. `url` is the relative URL of an event stream, and includes the ticket."""

    ticket: str = field(repr=False)
    url: str = field(repr=False)
    expires_at: int


def _is_collection(value: object) -> bool:
    return isinstance(value, Collection) and not isinstance(value, str | bytes)


class _Admin:
    def __init__(
        self,
        *,
        brokers: BrokerUrls = None,
        key: KeySource = None,
        ssl: SSLContext | None = None,
        timeout_ms: int = 30_000,
    ) -> None:
        check_integer("timeout_ms", timeout_ms)
        self._brokers = Brokers(brokers, key, ssl)
        self._timeout_ms = timeout_ms

    def _request(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        query: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
        idempotent: bool = False,
    ) -> Operation[Any]:
        """Sends any request of the HTTP API, and returns the parsed JSON or else the bytes of the response.

        A POST or PATCH that may have taken effect is retried only if `idempotent` is true.
        """
        if not path.startswith("/"):
            raise ValueError(f'path must start with "/", got {path!r}')
        check_finite("body", body)
        method = method.upper()
        if isinstance(body, bytes):
            headers = {"content-type": "application/octet-stream", **(headers or {})}
        is_idempotent = idempotent or method not in ("POST", "PATCH")
        # This runs on the caller's thread, because the caller may change its objects while the request is retried.
        content = body if isinstance(body, bytes | None) else encode_json(body)
        query = {
            name: to_filter(f"query[{name!r}]", list(value)) if _is_collection(value) else value
            for name, value in (query or {}).items()
        }
        headers = dict(headers or {})
        may_choose_format = "format" in query or "format=" in path or "accept" in map(str.lower, headers)
        request = Request(method, path, content, query, headers, self._timeout_ms, is_idempotent, may_choose_format)

        async def send() -> Any:
            sending = self._brokers.call(request, self._timeout_ms / 1000)
            return await (sending if method == "GET" else await_write(spawn(sending)))

        return send()

    async def _find_job(self, topic: str, queue: str, id: str) -> dict[str, Any]:
        """Returns the API's description of the newest job with an id: `job`, `result`, `history` and more."""
        if not isinstance(id, str):
            raise TypeError(f"id must be the string in the job's job-id header, got {type(id).__name__}")
        return dict(await self._request("GET", api_path("topics", topic, "queues", queue, "job"), query={"id": id}))

    async def _cancel_job(self, topic: str, queue: str, job: str | Sent | ConsumedRecord, *, all: bool = False) -> bool:
        """Cancels a job, given its id or position. Returns False if it was not found or had already finished.

        If several unfinished jobs have the id, it needs `all`.
        """
        path = api_path("topics", topic, "queues", queue, "cancel")
        body = {"id": job, "all": all} if isinstance(job, str) else {"partition": job.partition, "offset": job.offset}
        headers = {"Idempotency-Key": secrets.token_hex(16)}
        return bool((await self._request("POST", path, body, headers=headers, idempotent=True))["isCancelled"])

    def _history(
        self,
        topic: str,
        *,
        record_keys: Sequence[str] | None = None,
        tags: Sequence[str] | None = None,
        limit: int = 50,
        before: str = "latest",
    ) -> Operation[HistoryPage]:
        """Returns the last matching records before the `before` of the previous page, or a time such as "@-24h"."""
        check_integer("limit", limit, most=9_999)
        if not before:
            raise ValueError(f"before is {before!r}, so the previous page was the oldest one")
        query = {"key": to_filter("record_keys", record_keys), "tag": to_filter("tags", tags), "limit": limit}
        return read_history_page(self._brokers, topic, query, before, self._timeout_ms / 1000)

    def _create_ticket(
        self,
        topics: str | Sequence[str],
        *,
        actions: Sequence[str] | None = None,
        keys: Sequence[str] | None = None,
        tags: Sequence[str] | None = None,
        subject: str | None = None,
        ttl_ms: int | None = None,
        unfiltered: bool = False,
    ) -> Operation[Ticket]:
        """Creates a ticket for the topics, limited to `keys` or `tags`, or with `unfiltered=True` for every record."""
        body = {
            "topics": to_list(topics),
            "actions": to_filter("actions", actions),
            "keys": to_filter("keys", keys),
            "tags": to_filter("tags", tags),
            "subject": subject,
            "ttlMs": ttl_ms,
            "unfiltered": unfiltered or None,
        }
        creating = self._request("POST", "/v1/tickets", without_none(body), idempotent=True)

        async def create() -> Ticket:
            created = await creating
            return Ticket(created["ticket"], created["url"], created["expiresAt"])

        return create()

    def _revoke_tickets(
        self, subjects: str | Sequence[str], *, creator: str | None = None
    ) -> Operation[dict[str, Any]]:
        """Ends the tickets of up to 100 users, and closes their connections. Later tickets are valid.

        Without the `access` permission, it ends only the tickets that name a topic which this client may read or write.
        """
        body = without_none({"subjects": to_list(subjects), "creator": creator})
        return self._request("POST", "/v1/tickets/revoke", body, idempotent=True)

    def _erase_keys(self, topic: str, keys: ErasedKeys, *, dry_run: bool = False) -> Operation[dict[str, Any]]:
        """Permanently erases the records of up to 1,000 keys, with their jobs, results and copies.

        Returns the receipt, whose `state` stays "pending" for minutes. With `dry_run`, it only counts the records.
        """
        path, query = api_path("topics", topic, "erasures"), {"dryRun": True} if dry_run else {}
        # A repeat would also erase the records that have been written since the first attempt.
        return self._request("POST", path, build_erasure_body(keys), query=query, idempotent=dry_run)

    async def _list_erasures(self, topic: str, *, id: str | None = None, limit: int = 100) -> list[dict[str, Any]]:
        """Returns the receipts of a topic's erasures, newest first, or only the one with an id."""
        query = without_none({"id": id, "limit": limit})
        return list((await self._request("GET", api_path("topics", topic, "erasures"), query=query))["erasures"])


class Admin(_Admin):
    """Sends single requests, and retries each for up to `timeout_ms`. It needs no closing."""

    request = blocking(_Admin._request)
    find_job = blocking(_Admin._find_job)
    cancel_job = blocking(_Admin._cancel_job)
    history = blocking(_Admin._history)
    create_ticket = blocking(_Admin._create_ticket)
    revoke_tickets = blocking(_Admin._revoke_tickets)
    erase_keys = blocking(_Admin._erase_keys)
    list_erasures = blocking(_Admin._list_erasures)


class AsyncAdmin(_Admin):
    """The `Admin` for asyncio."""

    request = awaitable(_Admin._request)
    find_job = awaitable(_Admin._find_job)
    cancel_job = awaitable(_Admin._cancel_job)
    history = awaitable(_Admin._history)
    create_ticket = awaitable(_Admin._create_ticket)
    revoke_tickets = awaitable(_Admin._revoke_tickets)
    erase_keys = awaitable(_Admin._erase_keys)
    list_erasures = awaitable(_Admin._list_erasures)
