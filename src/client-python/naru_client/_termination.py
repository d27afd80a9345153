"""Delays the default action of SIGTERM, so that the process can first send its buffered records.

A library must not take a signal away from its host, and a host that finds a Python handler defers to it or chains to
it. The signal is therefore caught by `faulthandler`, whose C handler writes a traceback to a pipe. The `signal` module
still reports the default action, and any handler that the host installs replaces this one. The I/O thread watches the
pipe, because the main thread may be waiting in C code.
"""

import atexit
import contextlib
import faulthandler
import functools
import os
import signal
import threading
from collections.abc import Callable
from typing import NamedTuple

from ._runtime import Operation, get_runtime, spawn


class _Pipe(NamedTuple):
    reader: int
    writer: int


# It is read only at the exit, so it has data if the signal has arrived.
_pipe: _Pipe | None = None
# The address of the C handler, once it has been installed.
_own_handler: int | None = None
_forking = threading.local()


def delay_termination(finish: Callable[[], Operation[None]]) -> None:
    """Makes SIGTERM run `finish` before it ends the process, unless the host handles or ignores that signal."""
    global _pipe, _own_handler
    if not _may_set_handler() or _get_handler() is not None:
        return
    if _pipe is None:
        _pipe = _Pipe(*os.pipe())
        for end in _pipe:
            os.set_blocking(end, False)
        _watch(_pipe.reader, finish)
    # `faulthandler` does not notice that a host has replaced its handler, and would not install it again.
    faulthandler.unregister(signal.SIGTERM)
    faulthandler.register(signal.SIGTERM, _pipe.writer, all_threads=False)
    _own_handler = _get_handler()


def end_delay() -> None:
    """Restores the default action, which also ends a process whose I/O thread cannot get the interpreter lock."""
    if _may_set_handler() and _is_installed():
        faulthandler.unregister(signal.SIGTERM)


def _may_set_handler() -> bool:
    """Only on the main thread can a change not race with the host's `signal.signal`."""
    return os.name == "posix" and threading.current_thread() is threading.main_thread()


def _is_installed() -> bool:
    return _own_handler is not None and _get_handler() == _own_handler


@functools.cache
def _load_getsig() -> Callable[[int], int | None]:
    """An interpreter that cannot show its C handler is taken to have one, so the signal is left alone."""
    try:
        from ctypes import PYFUNCTYPE, c_int, c_void_p, pythonapi

        return PYFUNCTYPE(c_void_p, c_int)(("PyOS_getsig", pythonapi))
    except (ImportError, AttributeError):
        return lambda _: -1


def _get_handler() -> int | None:
    """Returns None for the default action. `signal.getsignal` does not know of a handler in C, such as uWSGI's."""
    return _load_getsig()(signal.SIGTERM)


def _watch(reader: int, finish: Callable[[], Operation[None]]) -> None:
    loop = get_runtime().loop

    async def end_process() -> None:
        try:
            await finish()
        finally:
            _terminate()

    def on_signal() -> None:
        loop.remove_reader(reader)
        spawn(end_process())

    loop.call_soon_threadsafe(loop.add_reader, reader, on_signal)


def _terminate() -> None:
    """Ends the process by the signal, as its parent expects."""
    try:
        faulthandler.unregister(signal.SIGTERM)
        os.kill(os.getpid(), signal.SIGTERM)
    finally:
        os._exit(128 + signal.SIGTERM)  # The first process of a container is immune to the default action.


@atexit.register
def _terminate_if_signalled() -> None:
    """A program that reaches its end during the delay must not report success."""
    end_delay()
    with contextlib.suppress(OSError):
        if _pipe is not None and os.read(_pipe.reader, 1):
            _terminate()


def _block_during_fork() -> None:
    """Until a child has removed the handler, a signal for it would be written to its parent's pipe."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM]) if _is_installed() else None


def _unblock() -> None:
    if (mask := getattr(_forking, "mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _reset_in_child() -> None:
    global _pipe
    if _is_installed():
        faulthandler.unregister(signal.SIGTERM)
    _pipe = None
    _unblock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_block_during_fork, after_in_parent=_unblock, after_in_child=_reset_in_child)
