"""Fetches pages of records as a member of a consumer group.

A poll reads from the committed offsets and releases revoked partitions, so the member polls only between records. The
poll after a finished page commits that page, and any other progress is committed first. While the application works on
a page, a background task commits its progress and sends heartbeats.
"""

import asyncio
import contextlib
import secrets
from time import monotonic
from typing import Any

from ._arguments import api_path
from ._brokers import Brokers, Request
from ._errors import NaruError, warn
from ._feed import Page, read_page
from ._runtime import spawn

HEARTBEAT_INTERVAL_S = 1
# Only its response confirms the commit of a poll. Until then, a closing consumer needs a broker to repeat that commit.
COMMITTING_POLL_MS_MAX = 1_000
FINAL_COMMIT_TIMEOUT_S = 15
LEAVE_TIMEOUT_S = 5
TOPIC_CHECK_TIMEOUT_S = 15


class GroupFeed:
    def __init__(self, brokers: Brokers, group: str, settings: dict[str, Any], page_size: dict[str, Any]) -> None:
        self._brokers = brokers
        self._path = api_path("groups", group)
        self._settings = settings
        self._session_s = settings["sessionMs"] / 1000
        self._page_size = page_size
        # Each join has a new name, so the broker rejects the late requests of an earlier membership.
        self._member = ""
        self._joining: asyncio.Task[None] | None = None
        self._heartbeats: asyncio.Task[None] | None = None
        # A commit can move an offset backward, so commits must not overtake each other.
        self._committing = asyncio.Lock()
        # The number of leading records of `page` that are committed. It never exceeds `page.processed`.
        self._committed = 0
        # Whether a poll that has not succeeded may have committed `page`.
        self._is_commit_in_doubt = False
        self.page = Page()

    @property
    def _member_path(self) -> str:
        return f"{self._path}/members/{self._member}"

    async def advance(self, wait_ms: int) -> None:
        self.page.owned_until = 0
        try:
            self._joining = self._joining or spawn(self._join())
            await asyncio.shield(self._joining)
            sent_at = monotonic()
            page = await read_page(await self._commit_and_poll(wait_ms))
            # The response may be as old as the request, for example if the process was suspended.
            page.owned_until = sent_at + self._session_s
            if page.records and monotonic() - sent_at > self._session_s / 2:
                await self._send_heartbeat(page)
            self._heartbeats = spawn(self._send_heartbeats(page))
        except NaruError as error:
            if error.code != "fenced":
                raise
            warn(error.code, f"The consumer is joining its group again, and uncommitted records will repeat. {error}")
            page, self._joining = Page(), None
        self.page, self._committed, self._is_commit_in_doubt = page, 0, False

    async def _commit_and_poll(self, wait_ms: int) -> dict[str, Any]:
        async with self._committing:
            self._stop_heartbeats()
        response: dict[str, Any] | None = None
        if self.page.is_finished and self._committed < self.page.processed:
            self._is_commit_in_doubt = True
            # The commit must not wait for retries. A broker can refuse polls, for a quota, and still accept commits.
            with contextlib.suppress(NaruError):
                poll = self._poll_request(min(wait_ms, COMMITTING_POLL_MS_MAX))
                response = (await self._brokers.send(poll, should_retry=lambda: False)).body
                self._committed = self.page.processed
        await self._finish_page()
        return response or await self._brokers.call(self._poll_request(wait_ms))

    def _poll_request(self, wait_ms: int) -> Request:
        # The cursor also commits offsets that have no record, such as those of aborted transactions.
        cursor = self.page.cursor if self.page.is_finished else None
        query = {"commit": cursor, **self._page_size, "wait": f"{wait_ms}ms"}
        return Request("POST", f"{self._member_path}/poll", query=query, wait_ms=wait_ms, may_read_archive=True)

    async def _join(self) -> None:
        self._member = secrets.token_hex(12)
        await self._brokers.call(Request("PUT", self._member_path, self._settings))
        for topic in self._settings["topics"]:
            try:
                await self._brokers.call(Request("GET", api_path("topics", topic)), TOPIC_CHECK_TIMEOUT_S)
            except NaruError as error:
                if error.code == "unknown-topic":
                    warn(error.code, f'The topic "{topic}" does not exist. The consumer waits until it is created')

    async def _commit(self) -> None:
        processed = self.page.processed
        latest = {
            (one["topic"], one["partition"]): one["offset"] for one in self.page.records[self._committed : processed]
        }
        offsets = [
            {"topic": topic, "partition": partition, "nextOffset": offset + 1}
            for (topic, partition), offset in latest.items()
        ]
        try:
            if offsets:
                body = {"member": self._member, "offsets": offsets}
                await self._brokers.call(Request("PUT", f"{self._path}/offsets", body))
        except NaruError as error:
            # Only that poll can have released a partition, so it has also committed the page.
            if not (self._is_commit_in_doubt and error.code == "not-held"):
                raise
        self._committed = processed

    async def _send_heartbeat(self, page: Page) -> None:
        sent_at = monotonic()
        status = await self._brokers.call(Request("POST", f"{self._member_path}/heartbeat", {}))
        page.owned_until = 0 if status.get("revoke") else sent_at + self._session_s

    async def _send_heartbeats(self, page: Page) -> None:
        try:
            while True:
                await asyncio.sleep(HEARTBEAT_INTERVAL_S)
                async with self._committing:
                    await self._commit()
                await self._send_heartbeat(page)
        except NaruError:
            page.owned_until = 0  # The next commit or poll meets the same error, and reports it.

    def _stop_heartbeats(self) -> None:
        if self._heartbeats is not None:
            self._heartbeats.cancel()

    async def close(self) -> None:
        joining, self._joining = self._joining, None
        if joining is None:
            return
        try:
            await asyncio.wait_for(self._finish_page(), FINAL_COMMIT_TIMEOUT_S)
        except (NaruError, asyncio.TimeoutError) as error:
            cause = str(error) or "No broker accepted the commit in time"
            warn("commit-failed", f"Processed records were not committed, and will be delivered again. {cause}")
        self._stop_heartbeats()
        # If the member cannot leave, the broker removes it after its session timeout.
        with contextlib.suppress(NaruError, asyncio.TimeoutError):
            await asyncio.wait_for(joining, LEAVE_TIMEOUT_S)  # Otherwise the join could overtake the leave.
            await self._brokers.call(Request("DELETE", self._member_path), LEAVE_TIMEOUT_S)

    async def _finish_page(self) -> None:
        async with self._committing:
            self._stop_heartbeats()
            await self._commit()
