"""Runs a function before a host ends the process in a way that skips the handlers of `atexit`.

These hosts offer a library no hook, and their signal handlers must stay theirs. The function with which each of them
exits is therefore wrapped, but only in a process that has loaded that host.
"""

import functools
import os
import signal
import sys
from collections.abc import Callable
from types import ModuleType


def _is_fatal(number: int) -> bool:
    return number in (signal.SIGTERM, signal.SIGINT) and signal.getsignal(number) is signal.SIG_DFL


# The modules of the hosts, the function that they call, and whether a call with that argument ends the process.
_EXITS: list[tuple[tuple[str, ...], ModuleType, str, Callable[..., bool]]] = [
    # After its shutdown, Uvicorn restores the default action of the signal that has stopped it, and raises it again.
    (("uvicorn",), signal, "raise_signal", _is_fatal),
    # The process of an RQ job, and each process of Celery's prefork pool.
    (("rq", "billiard"), os, "_exit", lambda *_, **__: True),
]
_wrapped: set[str] = set()


def before_host_exit(finish: Callable[[], None]) -> None:
    for hosts, module, name, is_exit in _EXITS:
        if name not in _wrapped and any(host in sys.modules for host in hosts):
            _wrapped.add(name)
            setattr(module, name, _wrap(getattr(module, name), is_exit, finish))


def _wrap(original: Callable[..., None], is_exit: Callable[..., bool], finish: Callable[[], None]) -> object:
    @functools.wraps(original)
    def run(*args: object, **kwargs: object) -> None:
        try:
            if is_exit(*args, **kwargs):
                finish()
        finally:
            original(*args, **kwargs)

    return run
