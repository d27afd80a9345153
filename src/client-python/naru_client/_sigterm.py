"""Handles SIGTERM, unless the application does: it stops the workers of the main thread, or delays the exit."""

import atexit
import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator

from ._runtime import Operation, get_runtime, spawn

_listeners: list[Callable[[], None]] = []
# Set while the exit is delayed. Each byte is the number of a signal.
_signal_pipe: int | None = None
_is_terminating = False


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
        if not _listeners and _signal_pipe is None:
            _restore()


def delay_exit(finish: Callable[[], Operation[None]]) -> None:
    """Makes SIGTERM run `finish` before it ends the process. Only the first call of the main thread has an effect.

    The I/O thread does both, because the main thread may be waiting in C code, where it runs no signal handler.
    """
    global _signal_pipe
    if _signal_pipe is not None or os.name != "posix" or threading.current_thread() is not threading.main_thread():
        return
    if signal.getsignal(signal.SIGTERM) is not _notify and not _has_default_action():
        return
    loop = get_runtime().loop
    reader, _signal_pipe = os.pipe()
    os.set_blocking(_signal_pipe, False)
    if (earlier := signal.set_wakeup_fd(_signal_pipe, warn_on_full_buffer=False)) != -1:
        signal.set_wakeup_fd(earlier)
    signal.signal(signal.SIGTERM, _notify)

    async def end_process() -> None:
        try:
            await finish()
        finally:
            _terminate()

    def read() -> None:
        if signal.SIGTERM in os.read(reader, 1_024) and not _listeners and signal.getsignal(signal.SIGTERM) is _notify:
            loop.remove_reader(reader)
            spawn(end_process())

    loop.call_soon_threadsafe(loop.add_reader, reader, read)


def _has_default_action() -> bool:
    """Python does not know of a handler that a host such as uWSGI has installed in C."""
    if signal.getsignal(signal.SIGTERM) is not signal.SIG_DFL:
        return False
    try:
        from ctypes import PYFUNCTYPE, c_int, c_void_p, pythonapi

        return PYFUNCTYPE(c_void_p, c_int)(("PyOS_getsig", pythonapi))(signal.SIGTERM) is None
    except (ImportError, AttributeError):
        return True


def _terminate() -> None:
    """Ends the process by the signal, as its parent expects. `signal.signal` works only on the main thread."""
    try:
        from ctypes import PYFUNCTYPE, c_int, c_void_p, pythonapi

        PYFUNCTYPE(c_void_p, c_int, c_void_p)(("PyOS_setsig", pythonapi))(signal.SIGTERM, None)
        os.kill(os.getpid(), signal.SIGTERM)
    finally:
        os._exit(128 + signal.SIGTERM)  # The first process of a container is immune to the default action.


@atexit.register
def _terminate_if_signalled() -> None:
    """A program that reaches its end while the exit is delayed must not report success."""
    if _is_terminating:
        _terminate()


def _notify(*_: object) -> None:
    global _is_terminating
    for listener in _listeners:
        listener()
    # An event loop may own the wake-up descriptor.
    if not _listeners and _signal_pipe is not None:
        _is_terminating |= signal.getsignal(signal.SIGTERM) is _notify
        with contextlib.suppress(BlockingIOError):
            os.write(_signal_pipe, bytes([signal.SIGTERM]))


def _restore() -> None:
    global _signal_pipe, _is_terminating
    _is_terminating = False
    _listeners.clear()
    if _signal_pipe is not None and (current := signal.set_wakeup_fd(-1)) != _signal_pipe:
        signal.set_wakeup_fd(current)
    _signal_pipe = None
    if signal.getsignal(signal.SIGTERM) is _notify:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)


if hasattr(os, "register_at_fork"):
    # Otherwise a process that a handler forks would ignore `terminate()`.
    os.register_at_fork(after_in_child=_restore)
