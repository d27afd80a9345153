"""Keeps SIGTERM away from the client's own threads.

A host may block that signal while it holds a lock, as Celery's pool does. The kernel would then deliver it to any other
thread that does not block it, and end the process with the lock held.
"""

import contextlib
import signal
from collections.abc import Iterator

_has_blocked = False


@contextlib.contextmanager
def sigterm_blocked() -> Iterator[None]:
    """The threads that start in this block inherit the mask, and so do the threads that they start."""
    global _has_blocked
    # Windows has no signal masks.
    if hasattr(signal, "pthread_sigmask"):
        _has_blocked = signal.SIGTERM not in signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    try:
        yield
    finally:
        unblock_sigterm()


def unblock_sigterm() -> None:
    """Restores the host's mask. The child processes of a handler would otherwise ignore `terminate()`."""
    if _has_blocked:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
