"""Keeps SIGTERM away from the client's own threads.

A host may block that signal while it holds a lock, as Celery's pool does. The kernel would then deliver it to any other
thread that does not block it, and end the process with the lock held.
"""

import contextlib
import signal
from collections.abc import Iterator

# Windows has no signal masks.
_HAS_MASKS = hasattr(signal, "pthread_sigmask")


def is_sigterm_blocked() -> bool:
    return _HAS_MASKS and signal.SIGTERM in signal.pthread_sigmask(signal.SIG_BLOCK, [])


def set_sigterm_blocked(is_blocked: bool) -> None:
    """Changes the mask of the current thread, which the threads and processes that it starts inherit."""
    if _HAS_MASKS:
        signal.pthread_sigmask(signal.SIG_BLOCK if is_blocked else signal.SIG_UNBLOCK, [signal.SIGTERM])


@contextlib.contextmanager
def sigterm_blocked() -> Iterator[None]:
    was_blocked = is_sigterm_blocked()
    try:
        set_sigterm_blocked(True)
        yield
    finally:
        set_sigterm_blocked(was_blocked)
