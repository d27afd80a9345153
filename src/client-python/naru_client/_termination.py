"""Delays the default action of SIGTERM while records are buffered, so that the process can first send them.

A library must not take a signal away from its host, and a host that finds a Python handler defers to it or chains to
it. The signal is therefore caught by `faulthandler`, whose C handler writes a traceback to a pipe. The `signal` module
still reports the default action, and any handler that the host installs replaces this one. The I/O thread watches the
pipe, because the main thread may be waiting in C code.
"""

import atexit
import contextlib
import faulthandler
import functools
import operator
import os
import signal
import threading
from collections.abc import Callable, Iterator, Sequence
from itertools import chain, compress
from typing import Any, NamedTuple

from ._runtime import Operation, get_runtime, spawn


class _Pipe(NamedTuple):
    reader: int
    writer: int


# The pipe of each process. It is read only at the exit, so it has data if the signal has arrived.
_pipes: dict[int, _Pipe] = {}
# The signal is caught while this set has a member.
_holders: set[object] = set()
# The address of the C handler, once it has been installed.
_own_handler: int | None = None
_forking = threading.local()
# Windows has no such function.
_unregister = functools.partial(getattr(faulthandler, "unregister", bool), signal.SIGTERM)


def delay_termination(holder: object, finish: Callable[[], Operation[None]]) -> None:
    """Makes SIGTERM run `finish` before it ends the process, unless the host handles or ignores that signal."""
    global _own_handler
    _holders.add(holder)
    # A greenlet cannot watch the pipe while the program is busy.
    if os.name != "posix" or _get_handler() is not None or get_runtime().is_greenlet:
        return
    register = functools.partial(faulthandler.register, signal.SIGTERM, _open_pipe(finish).writer, all_threads=False)
    # `faulthandler` does not notice that a host has replaced its handler, and would not install it again.
    steps = [_unregister, register, functools.partial(_load_getsig(), signal.SIGTERM)]
    if results := _run_atomically(_is_handler(None), steps):
        _own_handler = results[-1]


def end_delay(holder: object, is_idle: Callable[[], bool]) -> None:
    """Restores the default action after the last holder. Only that can end C code that holds the interpreter lock."""
    if holder not in _holders or not is_idle():
        return
    _holders.discard(holder)
    if not is_idle():  # Another thread has added a record meanwhile.
        _holders.add(holder)
    elif _own_handler is not None:
        is_unneeded = map(operator.and_, _is_handler(_own_handler), map(operator.not_, [_holders]), strict=False)
        _run_atomically(is_unneeded, [_unregister])


def _run_atomically(condition: Iterator[bool], steps: Sequence[Callable[[], Any]]) -> list[Any]:
    """Evaluates a lazy condition, and runs the steps if it holds. All of them must be written in C.

    No bytecode runs in between, so no other thread can add a record or install the host's handler meanwhile.
    """
    return list(map(operator.methodcaller("__call__"), chain.from_iterable(compress([steps], condition))))


def _is_handler(address: int | None) -> Iterator[bool]:
    return map(operator.eq, [address], map(_load_getsig(), [signal.SIGTERM]), strict=False)


def _unregister_if_installed() -> None:
    if _own_handler is not None:
        _run_atomically(_is_handler(_own_handler), [_unregister])


def _open_pipe(finish: Callable[[], Operation[None]]) -> _Pipe:
    if (pipe := _pipes.get(os.getpid())) is None:
        created = _Pipe(*os.pipe())
        for end in created:
            os.set_blocking(end, False)
        if (pipe := _pipes.setdefault(os.getpid(), created)) is created:
            _watch(pipe.reader, finish)
        else:
            for end in created:
                os.close(end)
    return pipe


@functools.cache
def _load_getsig() -> Callable[[int], int | None]:
    """An interpreter that cannot show its C handler is taken to have one, so the signal is left alone."""
    try:
        from ctypes import PYFUNCTYPE, c_int, c_void_p, pythonapi

        return PYFUNCTYPE(c_void_p, c_int)(("PyOS_getsig", pythonapi))
    except ImportError, AttributeError:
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
        _unregister()
        os.kill(os.getpid(), signal.SIGTERM)
    finally:
        os._exit(128 + signal.SIGTERM)  # The first process of a container is immune to the default action.


@atexit.register
def _terminate_if_signalled() -> None:
    """A program that reaches its end during the delay must not report success."""
    _unregister_if_installed()
    with contextlib.suppress(OSError):
        if (pipe := _pipes.get(os.getpid())) is not None and os.read(pipe.reader, 1):
            _terminate()


def _block_during_fork() -> None:
    """Until a child has removed the handler, a signal for it would be written to its parent's pipe."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM]) if _pipes else None


def _unblock() -> None:
    if (mask := getattr(_forking, "mask", None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _reset_in_child() -> None:
    _unregister_if_installed()
    _pipes.clear()
    _holders.clear()
    _unblock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_block_during_fork, after_in_parent=_unblock, after_in_child=_reset_in_child)
