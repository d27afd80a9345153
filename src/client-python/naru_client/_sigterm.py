"""Makes SIGTERM stop the workers of the main thread, unless the application handles that signal."""

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator

_listeners: list[Callable[[], None]] = []


@contextlib.contextmanager
def on_sigterm(listener: Callable[[], None]) -> Iterator[None]:
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    _listeners.append(listener)
    if signal.getsignal(signal.SIGTERM) is signal.SIG_DFL:
        signal.signal(signal.SIGTERM, _notify)
    try:
        yield
    finally:
        _listeners.remove(listener)
        if not _listeners:
            _restore()


def _notify(*_: object) -> None:
    for listener in _listeners:
        listener()


def _restore() -> None:
    _listeners.clear()
    if signal.getsignal(signal.SIGTERM) is _notify:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)


if hasattr(os, "register_at_fork"):
    # Otherwise a process that a handler forks would ignore `terminate()`.
    os.register_at_fork(after_in_child=_restore)
