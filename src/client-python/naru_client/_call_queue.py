"""A queue of calls for the client's own threads.

gevent patches the module `queue` separately from `threading`, so a `SimpleQueue` can block a whole process, or fail
in a real thread. A lock is always of the same kind as the threads.
"""

import contextlib
import threading
from collections import deque
from collections.abc import Callable

Call = Callable[[], object]


class CallQueue:
    def __init__(self) -> None:
        self._calls: deque[Call | None] = deque()
        # Releasing this lock wakes one waiting thread.
        self._wake_up = threading.Lock()

    def put(self, call: Call | None) -> None:
        """Adds a call, or None to end one thread. It never waits, so finalizers and signal handlers may call it."""
        self._calls.append(call)
        self._wake()

    def serve(self) -> None:
        """Runs calls until it takes a None."""
        for call in iter(self._take, None):
            call()
            del call  # An idle thread must not keep its last job in memory.

    def _take(self) -> Call | None:
        while True:
            try:
                call = self._calls.popleft()
            except IndexError:
                self._wake_up.acquire()
                continue
            if self._calls:
                self._wake()
            return call

    def _wake(self) -> None:
        with contextlib.suppress(RuntimeError):  # The lock is already released.
            self._wake_up.release()
