"""A worker's requests to its queue: it receives jobs, extends their leases and settles them."""

import asyncio
import contextlib
import math
import os
import socket
import traceback
from dataclasses import dataclass, field
from time import monotonic
from typing import Any

from ._brokers import Brokers, Request
from ._errors import (
    JobAbortedError,
    NaruError,
    NonRetryableError,
    PostponeError,
    RetryAfterError,
    is_content_rejected,
    warn,
)
from ._job import AbortSignal
from ._progress import ProgressReporter
from ._receive_ids import ReceiveIds
from ._records import encode_json
from ._results import encode_missing_result, is_missing_result
from ._runtime import run_until, spawn
from ._send_queue import count_fitting

DELAY_MS_MAX = 30 * 86_400_000
RECEIPTS_MAX = 1_000
REASON_CHARS_MAX = 200
DETAIL_BYTES_MAX = 8_000
SETTINGS_CACHE_S = 30
LAST_REPORT_TIMEOUT_S = 1
# After this time, a newer value replaces the progress that is being sent.
PROGRESS_TIMEOUT_S = 5
# How long an acknowledgement waits for a receive request to become possible.
ACK_WAIT_S = 0.02
# The provisional acknowledgements of this period share one confirmation.
CONFIRM_INTERVAL_S = 0.02
# While a confirmation is this late, further acknowledgements wait for the disk.
CONFIRM_LATE_S = 0.12
# How long a stopping worker keeps retrying a request that settles a job.
# Shorter jobs cost no request that watches for their cancellation.
WATCH_AFTER_S = 0.05
WATCH_MS = 5_000
WATCH_TIMEOUT_S = 30
WATCH_RETRY_S = 1
SETTLE_RETRY_S = 30
# A smaller response cannot have been slow by its size, so a long poll has spent its time waiting.
SLOW_BYTES_MIN = 64 * 1024


class Lease:
    """The worker's view of one lease. It is lost if the broker says so, or if it is not extended in time."""

    def __init__(self, record: dict[str, Any], delivery: dict[str, Any], lease_ms: int) -> None:
        self.record = record
        self.receipt: str = record["receipt"]
        self.stores_result: bool = delivery.get("storesResults", False)
        # Set if the job may have crashed an earlier worker, and must therefore run alone.
        self.is_exclusive: bool = delivery.get("alone", False)
        self.signal = AbortSignal()
        self.extended_at = -math.inf
        # False if the job runs although its lease has expired. It can be acknowledged until it is redelivered.
        self.is_held = True
        self.expiry = self.expire_after(lease_ms / 1000)

    def expire_after(self, seconds: float) -> asyncio.TimerHandle:
        return asyncio.get_running_loop().call_later(seconds, self.signal._abort, "lease-lost")

    def is_foreign_in(self, error: NaruError) -> bool:
        """Whether the broker rejected a whole request because this receipt belongs to a secret that has ended."""
        return self.receipt in error.problem.get("foreign", ())

    def find_loss(self, response: dict[str, Any]) -> JobAbortedError | None:
        if self.receipt not in response.get("lost", ()):
            return None
        return JobAbortedError("cancelled" if self.receipt in response.get("cancelled", ()) else "lease-lost")


@dataclass
class _Ack:
    lease: Lease
    result: bytes | None
    outcome: asyncio.Future[AckOutcome] = field(default_factory=asyncio.Future)


@dataclass
class Provisional:
    """An acknowledgement that the broker has accepted, but may not have on disk yet."""

    confirmation: asyncio.Future[AckOutcome]


# None if the acknowledgement is on disk, or else the reason why it has failed.
AckOutcome = Exception | Provisional | None


class QueueSession:
    def __init__(
        self,
        brokers: Brokers,
        path: str,
        name: str | None,
        lease_ms: int | None,
        extend_interval_ms: int | None,
        allows_provisional_acks: bool,
    ) -> None:
        self._brokers = brokers
        self._path = path
        self._name = name
        # The option, or else the queue's setting once it is known.
        self._wanted_lease_ms = lease_ms
        # The length in use. It changes only between receive requests, so that new leases are extended in time.
        self._lease_ms = 0
        self._refreshing: asyncio.Task[None] | None = None
        self._extend_interval_ms = extend_interval_ms or math.inf
        self._extending: asyncio.Task[None] | None = None
        self._watching: asyncio.Task[None] | None = None
        self._acknowledging: asyncio.Task[None] | None = None
        self._acks: list[_Ack] = []
        self._allows_provisional_acks = allows_provisional_acks
        self._confirming: asyncio.Task[None] | None = None
        self._confirmations: list[_Ack] = []
        # The time of each provisional acknowledgement that is not confirmed yet, oldest first.
        self.unconfirmed: dict[Lease, float] = {}
        # While the queue has a backlog, acknowledgements wait for the next receive request, and travel with it.
        self._has_backlog = False
        self._receive_ids = ReceiveIds()
        self._warnings: set[str] = set()
        self._progress = ProgressReporter(self._extend)
        # The jobs that were received and are not yet settled.
        self.leases: set[Lease] = set()
        self.stopping = asyncio.Event()
        # Set when another receive request may have become possible.
        self.changed = asyncio.Event()

    @property
    def has_waiting_acks(self) -> bool:
        return self._has_backlog and bool(self._acks)

    @property
    def _unconfirmed_s(self) -> float:
        now = monotonic()
        return now - next(iter(self.unconfirmed.values()), now)

    async def wait_for_change(self) -> None:
        """Waits for `changed`. A slow callback can delay it, so waiting acknowledgements are then sent alone."""
        self.changed.clear()
        timer = asyncio.get_running_loop().call_later(ACK_WAIT_S, self.flush_acks) if self.has_waiting_acks else None
        try:
            await self.changed.wait()
        finally:
            if timer is not None:
                timer.cancel()

    async def receive(self, free_slots: int, wait_ms: int) -> list[Lease]:
        """Receives a job for each free slot, and for each acknowledgement that the request carries."""
        if self._wanted_lease_ms is None:
            await run_until(self.stopping, self._load_settings())
            self._refreshing = spawn(self._refresh_settings())
            return []
        self._use_lease(self._wanted_lease_ms)
        await self._wait_for_unheld_jobs()
        if self.stopping.is_set():
            return []
        self._name = self._name or f"{socket.gethostname()}:{os.getpid()}"
        acks = _take_acks(self._acks) if self._has_backlog else []
        is_refill = self._has_backlog
        limit = free_slots + len(acks)
        query = {"limit": limit, "lease": f"{self._lease_ms}ms", "wait": f"{0 if is_refill else wait_ms}ms"}
        body = _encode_acks(acks) if acks else None
        request = Request("POST", f"{self._path}/receive", body, query, {"naru-receiver": self._name}, wait_ms)
        if acks and self._allows_provisional_acks and self._unconfirmed_s < CONFIRM_LATE_S:
            query["confirm"] = "later"
        self._receive_ids.name(query)
        request.silence_s = lambda: self._receive_ids.begin_attempt(self._lease_ms)
        request.amend = lambda error: self._receive_ids.note_failure(query, error)
        started_at = monotonic()
        try:
            response = await self._brokers.send(request, should_retry=lambda: not (is_refill or self.stopping.is_set()))
        except NaruError as error:
            self._acks[:0] = acks
            self.flush_acks()
            if is_refill or error.retryable:
                return []
            raise
        self._receive_ids.note_success()
        delivery = response.body
        for ack in acks:
            if "provisional" in delivery:
                self._confirm_later(ack)
            else:
                self._finish(ack, ack.lease.find_loss(delivery))
        records, unheld = delivery["records"], set[str]()
        waited_ms = 0 if is_refill or response.size >= SLOW_BYTES_MIN else wait_ms
        if records and (monotonic() - started_at) * 1000 - waited_ms >= self._lease_ms / 2:
            records, unheld = await self._check_slow_jobs(records)
        leases = [Lease(record, delivery, self._lease_ms) for record in records]
        if leases and (self._watching is None or self._watching.done()):
            self._watching = spawn(self._watch_cancellations())
        for lease in leases:
            lease.is_held = lease.receipt not in unheld
            lease.signal._report = self._progress.open(lease) if "storesProgress" in delivery else self._progress.refuse
        self.leases.update(leases)
        self._has_backlog = len(leases) == limit
        if not self._has_backlog:
            self.flush_acks()
        return leases

    async def report_lost_receives(self) -> None:
        """Makes one attempt to report the lost responses that no later receive will."""
        if query := self._receive_ids.last_report():
            with contextlib.suppress(NaruError):
                request = Request("POST", f"{self._path}/receive", None, query)
                await self._brokers.send(request, LAST_REPORT_TIMEOUT_S, lambda: False)

    async def _wait_for_unheld_jobs(self) -> None:
        """A receive would take those jobs again, and their receipts could then no longer acknowledge them."""
        until = monotonic() + self._lease_ms / 1000
        while not all(lease.is_held for lease in self.leases) and monotonic() < until and not self.stopping.is_set():
            self.flush_acks()
            await asyncio.sleep(ACK_WAIT_S)

    async def _check_slow_jobs(self, records: list[dict[str, Any]]) -> tuple[list[dict[str, Any]], set[str]]:
        """Renews the leases after a slow download. Returns the jobs that may run, and the receipts without a lease."""
        expired = await self._renew("extend", [record["receipt"] for record in records], [])
        if not expired:
            return records, set()
        # A queue with key order or at a limit leases no expired job again.
        unheld = set(await self._renew("visibility", expired, expired))
        runnable = [record for record in records if record["receipt"] not in unheld or await self._may_run(record)]
        warn(
            "job-at-risk",
            f"Receiving {len(expired)} jobs took longer than their lease of {self._lease_ms} ms. "
            f"{len(records) - len(runnable)} of them are skipped, because the queue has moved on, and the others run. "
            "Raise lease_ms, or the queue's leaseMs.",
        )
        return runnable, unheld

    async def _renew(self, operation: str, receipts: list[str], lost_on_error: list[str]) -> list[str]:
        body = {"receipts": receipts, "leaseMs": self._lease_ms}
        try:
            return list((await self._post(operation, body, self._lease_ms / 1000)).get("lost", ()))
        except NaruError:
            return lost_on_error

    async def _may_run(self, record: dict[str, Any]) -> bool:
        """False if the job was redelivered, finished or cancelled, or if its key has moved on."""
        timeout_s = self._lease_ms / 1000
        try:
            # A job passes through the states in this order, so it cannot be missed.
            for state in ("waiting", "ready", "dead"):
                place = {"partition": record["partition"], "offset": record["offset"]}
                request = Request(
                    "GET", f"{self._path}/records", None, {"state": state, "limit": 1, "preview": "1B", **place}
                )
                found = (await self._brokers.call(request, timeout_s))["records"]
                if not found or (found[0]["offset"], found[0]["attempts"]) != (record["offset"], record["attempt"]):
                    continue
                # A dead job no longer holds its key.
                if state != "dead" or not ("key" in record or "keyBase64" in record):
                    return True
                return bool((await self._brokers.call(Request("GET", self._path), timeout_s))["order"] != "key")
        except NaruError:
            return True
        return False

    async def _load_settings(self) -> None:
        settings = await self._brokers.call(Request("GET", self._path))
        self._wanted_lease_ms = settings["leaseMs"]

    async def _refresh_settings(self) -> None:
        while True:
            await asyncio.sleep(SETTINGS_CACHE_S)
            with contextlib.suppress(NaruError):  # The previous value stays in use.
                await self._load_settings()

    def _use_lease(self, lease_ms: int) -> None:
        if lease_ms != self._lease_ms:
            self._lease_ms = lease_ms
            if self._extending is not None:
                self._extending.cancel()
            self._extending = spawn(self._extend_leases())

    async def _extend_leases(self) -> None:
        """Extends all leases regularly. A slow request stays in flight, but does not delay the next one."""
        requests: set[asyncio.Task[bool]] = set()
        try:
            while True:
                started_at, interval_s_max = monotonic(), self._lease_ms / 3000
                held = [lease for lease in self.leases if lease.is_held]
                # A finished job is still leased until its acknowledgement is stored.
                finished = list(self.unconfirmed)[:RECEIPTS_MAX] if self._unconfirmed_s >= CONFIRM_LATE_S else []
                if started := [spawn(self._extend(leases)) for leases in (held, finished) if leases]:
                    for request in started:
                        requests.add(request)
                        request.add_done_callback(requests.discard)
                    await asyncio.wait(started, timeout=interval_s_max)
                await asyncio.sleep(started_at + min(interval_s_max, self._extend_interval_ms / 1000) - monotonic())
        finally:
            for request in requests:
                request.cancel()

    async def _watch_cancellations(self) -> None:
        """Keeps one request waiting at the broker while a job runs. Extensions also report a cancellation."""
        pause_s = WATCH_AFTER_S
        while True:
            earlier = set(self.leases)
            await asyncio.sleep(pause_s)
            if not self.leases:
                return
            running = [lease for lease in self.leases if lease.is_held and not lease.signal.aborted][:RECEIPTS_MAX]
            if earlier.isdisjoint(running):
                continue
            body = {"receipts": [lease.receipt for lease in running]}
            request = Request("POST", f"{self._path}/extend", body, {"wait": f"{WATCH_MS}ms"})
            try:
                response = await self._brokers.send(request, WATCH_TIMEOUT_S, lambda: False)
            except NaruError:
                pause_s = WATCH_RETRY_S
                continue
            pause_s = WATCH_AFTER_S
            if response.body.get("hasCancellation") and (held := [lease for lease in self.leases if lease.is_held]):
                await self._extend(held)

    async def _extend(self, leases: list[Lease], progress: list[bytes] | None = None) -> bool:
        """Extends leases, with a JSON value of progress for each if that is given. Returns False if it fails."""
        sent_at, lease_s = monotonic(), self._lease_ms / 1000
        body = encode_json({"receipts": [lease.receipt for lease in leases], "leaseMs": self._lease_ms})
        if progress is not None:
            body = b'%b,"progress":[%b]}' % (body[:-1], b",".join(progress))
        try:
            response = await self._post("extend", body, timeout_s=lease_s if progress is None else PROGRESS_TIMEOUT_S)
        except NaruError as error:
            own = [lease for lease in leases if not lease.is_foreign_in(error)]
            for lease in self.leases.intersection(leases).difference(own):
                lease.signal._abort("lease-lost")
                self._progress.forget(lease)
            if 0 < len(own) < len(leases):
                await self._extend(own)
            return False  # Any other lease is lost when its own timer expires.
        for message in response.get("warnings", ()):
            self._warn_once("progress-unavailable", message)
        for lease in self.leases.intersection(leases):
            if loss := lease.find_loss(response):
                lease.signal._abort(loss.reason)
            elif sent_at > lease.extended_at:
                lease.expiry.cancel()
                lease.extended_at, lease.expiry = sent_at, lease.expire_after(sent_at + lease_s - monotonic())
        return True

    async def ack(self, lease: Lease, result: bytes | None) -> AckOutcome:
        ack = _Ack(lease, result)
        self._acks.append(ack)
        if self._has_backlog:
            self.changed.set()
        else:
            self.flush_acks()
        return await ack.outcome

    def flush_acks(self) -> None:
        """Sends acknowledgements in requests of their own, until a receive request finds a backlog again."""
        self._has_backlog = False
        if self._acks and (self._acknowledging is None or self._acknowledging.done()):
            self._acknowledging = spawn(self._send_all_acks())

    def _confirm_later(self, ack: _Ack) -> None:
        """The confirmation repeats the result, which a crash of the broker may have lost."""
        confirmation = _Ack(ack.lease, ack.result)
        self._finish(ack, Provisional(confirmation.outcome))
        self.unconfirmed[ack.lease] = monotonic()
        self._confirmations.append(confirmation)
        if self._confirming is None or self._confirming.done():
            self._confirming = spawn(self._send_all_confirmations())

    async def _send_all_confirmations(self) -> None:
        while self._confirmations:
            await asyncio.sleep(CONFIRM_INTERVAL_S - self._unconfirmed_s)
            await self._send_acks(_take_acks(self._confirmations))

    async def _send_all_acks(self) -> None:
        while self._acks and not self._has_backlog:
            await self._send_acks(_take_acks(self._acks))
        self.changed.set()

    async def _send_acks(self, acks: list[_Ack]) -> None:
        try:
            response = await self._post("ack", _encode_acks(acks))
        except NaruError as error:
            has_results = any(ack.result for ack in acks)
            own = [ack for ack in acks if not ack.lease.is_foreign_in(error)]
            if 0 < len(own) < len(acks):
                for ack in acks:
                    if ack.lease.is_foreign_in(error):
                        self._finish(ack, error)
                await self._send_acks(own)
            elif has_results and error.code == "queue-differs":  # The queue no longer stores results.
                await self._send_acks([_Ack(ack.lease, None, ack.outcome) for ack in acks])
            elif not (has_results and is_content_rejected(error)):
                for ack in acks:
                    self._finish(ack, error)
            elif len(acks) > 1:
                for ack in acks:
                    await self._send_acks([ack])
            else:
                lease, result = acks[0].lease, acks[0].result or b""
                result_left = None if is_missing_result(result) else give_up_result(lease, error)
                await self._send_acks([_Ack(lease, result_left, acks[0].outcome)])
        else:
            for ack in acks:
                self._finish(ack, ack.lease.find_loss(response))

    def _finish(self, ack: _Ack, outcome: AckOutcome) -> None:
        self.forget(ack.lease)
        self.unconfirmed.pop(ack.lease, None)
        if not ack.outcome.cancelled():
            ack.outcome.set_result(outcome)

    async def nack(self, lease: Lease, error: BaseException) -> None:
        """Reports a failed attempt. If the request fails, the lease expires, which counts as a failed attempt too."""
        detail = "".join(traceback.format_exception(error)).encode(errors="replace")[-DETAIL_BYTES_MAX:]
        fields: dict[str, Any] = {"reason": _describe(error), "detail": detail.decode(errors="ignore")}
        if isinstance(error, NonRetryableError):
            fields["dead"] = True
        elif isinstance(error, RetryAfterError):
            fields["delayMs"] = self._limit_delay(error.delay_ms)
        await self._settle("nack", [lease], fields)

    async def postpone(self, lease: Lease, error: PostponeError) -> NaruError | None:
        return await self._settle("postpone", [lease], {"delayMs": self._limit_delay(error.delay_ms)})

    async def release(self, leases: list[Lease]) -> None:
        """Returns jobs without counting an attempt. For a cancelled job, it lets the next job of the key start."""
        if leases and (error := await self._settle("release", leases, {})):
            own = [lease for lease in leases if not lease.is_foreign_in(error)]
            if len(own) < len(leases):
                await self.release(own)
            warn(error.code, f"Jobs could not be released, so their leases will expire. {error}")

    async def _settle(self, operation: str, leases: list[Lease], fields: dict[str, Any]) -> NaruError | None:
        try:
            response = await self._post(operation, {"receipts": [lease.receipt for lease in leases], **fields})
        except NaruError as error:
            return error
        finally:
            for lease in leases:
                self.forget(lease)
        for message in response.get("warnings", ()):
            self._warn_once("job-at-risk", message)
        return None

    async def _post(self, operation: str, body: object, timeout_s: float = math.inf) -> dict[str, Any]:
        give_up_at = monotonic() + SETTLE_RETRY_S
        request = Request("POST", f"{self._path}/{operation}", body)
        try:
            response = await self._brokers.send(
                request, timeout_s, lambda: not self.stopping.is_set() or monotonic() < give_up_at
            )
        except NaruError as error:
            if error.code == "lease-lost":
                return error.problem
            raise
        return dict(response.body)

    def _limit_delay(self, delay_ms: float) -> int:
        if delay_ms > DELAY_MS_MAX:
            self._warn_once("delay-shortened", f"The handler's delay of {delay_ms} ms was shortened to 30 days")
        return math.ceil(min(delay_ms, DELAY_MS_MAX))

    def _warn_once(self, code: str, message: str) -> None:
        if code not in self._warnings:
            self._warnings.add(code)
            warn(code, message)

    def forget(self, lease: Lease) -> None:
        lease.expiry.cancel()
        self.leases.discard(lease)
        self._progress.forget(lease)
        lease.signal._report = None  # It refers to the lease, and that cycle would keep the record in memory.

    def close(self) -> None:
        self._progress.close()
        for task in (self._extending, self._watching, self._acknowledging, self._confirming, self._refreshing):
            if task is not None:
                task.cancel()


def give_up_result(lease: Lease, cause: Exception) -> bytes:
    """Returns what to store in place of a result. The job still completes, because its work is done."""
    place = "{partition}:{offset}".format(**lease.record)
    warn("result-not-stored", f"The job at {place} completes without its result: {cause}")
    return encode_missing_result(cause)


def _take_acks(waiting: list[_Ack]) -> list[_Ack]:
    """Removes the acknowledgements that fit in one request."""
    taken = waiting[: count_fitting([ack.result or b""] for ack in waiting)]
    del waiting[: len(taken)]
    return taken


def _encode_acks(acks: list[_Ack]) -> bytes:
    receipts = encode_json([ack.lease.receipt for ack in acks])
    if not any(ack.result for ack in acks):
        return b'{"receipts":%b}' % receipts
    return b'{"receipts":%b,"values":[%b]}' % (receipts, b",".join(ack.result or b"null" for ack in acks))


def _describe(error: BaseException) -> str:
    """The message of a `KeyError`, for example, means little without its type."""
    text = type(error).__name__
    with contextlib.suppress(Exception):
        is_own = isinstance(error, NonRetryableError | RetryAfterError | JobAbortedError)
        if message := str(error):
            text = message if is_own else f"{text}: {message}"
    return text[:REASON_CHARS_MAX].encode(errors="replace").decode()
