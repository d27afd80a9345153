"""Passes log records from the I/O thread to a thread of their own.

A log handler is application code. It may block, or wait for a lock whose holder is waiting for the I/O thread.
"""

import contextvars
import logging
import threading
import traceback

from ._call_queue import CallQueue

# The loggers to which code on the I/O thread writes.
LOGGER_NAMES = ("naru_client", "asyncio", "aiohttp.client", "aiohttp.internal")
# While a handler is blocked, further records are dropped.
BACKLOG_RECORDS_MAX = 1_000


class LogRelay:
    def __init__(self) -> None:
        self._calls = CallQueue()
        # Only the I/O thread writes the first count, and only the relay's thread the second.
        self.added_count = 0
        self._handled_count = 0
        self.thread = threading.Thread(target=self._calls.serve, name="naru-log", daemon=True)

    def add(self, record: logging.LogRecord) -> None:
        if self.added_count - self._handled_count < BACKLOG_RECORDS_MAX:
            self.added_count += 1
            context = contextvars.copy_context()
            self._calls.put(lambda: context.run(self._handle, record))

    def flush(self, timeout_s: float) -> None:
        """Waits until the handlers have received the records that were added so far."""
        if self._handled_count < self.added_count and threading.get_ident() != self.thread.ident:
            reached = threading.Event()
            self._calls.put(reached.set)
            reached.wait(timeout_s)

    def _handle(self, record: logging.LogRecord) -> None:
        try:
            logging.getLogger(record.name).handle(record)
        except Exception:
            traceback.print_exc()
        self._handled_count += 1
