"""Runs the workers of `JobQueue.work(block=False)`. A blocking `work` then serves as the main loop of all of them."""

import asyncio
import contextlib
import os
import threading
from collections.abc import Awaitable, Callable
from typing import Any

from ._job import Job
from ._sigterm import on_sigterm
from ._worker import AsyncWorker, Worker

_background: dict[Worker, threading.Thread] = {}
_tasks: dict[AsyncWorker, asyncio.Task[None]] = {}
_foreground: set[Worker] = set()
_failures: list[BaseException] = []


def run_in_background(worker: Worker, handler: Callable[[Job], Any]) -> None:
    def run() -> None:
        try:
            worker.run(handler)
        except BaseException as error:
            # A process that keeps running would look healthy, although nobody serves this queue.
            if not (others := list(_foreground)):
                raise
            _failures.append(error)
            for other in others:
                other.stop()
        finally:
            del _background[worker]

    _background[worker] = thread = threading.Thread(target=run, name="naru-worker", daemon=True)
    thread.start()


def run_in_foreground(worker: Worker, handler: Callable[[Job], Any], prepare: Callable[[], object]) -> None:
    """If a signal or an error ends the worker, it also ends those in the background, and waits for them."""
    is_signalled = threading.Event()

    def stop_background(timeout_ms: int | None = None) -> None:
        is_signalled.set()
        for other in list(_background):
            other.stop(timeout_ms=timeout_ms)

    _foreground.add(worker)
    with on_sigterm(stop_background):
        try:
            prepare()
            if not is_signalled.is_set():
                worker.run(handler)
            if _failures:
                raise _failures.pop()
        except BaseException as error:
            stop_background(None if isinstance(error, Exception) else 0)
            raise
        finally:
            _foreground.discard(worker)
            if is_signalled.is_set():
                for thread in list(_background.values()):
                    thread.join()


def run_in_background_task(worker: AsyncWorker, handler: Callable[[Job], Awaitable[Any]]) -> None:
    """Leaves SIGTERM to the program, which would otherwise live on without its worker."""
    _tasks[worker] = task = asyncio.create_task(worker._run_without_signals(handler))
    task.add_done_callback(lambda _: _tasks.pop(worker, None))


async def run_in_foreground_task(
    worker: AsyncWorker, handler: Callable[[Job], Awaitable[Any]], prepare: Callable[[], Awaitable[object]]
) -> None:
    """SIGTERM also stops the workers in the background tasks of this event loop, and waits for them."""
    loop = asyncio.get_running_loop()
    stopped: list[asyncio.Task[None]] = []
    is_signalled = threading.Event()

    def stop_all() -> None:
        is_signalled.set()
        worker.stop()
        for other, task in list(_tasks.items()):
            if task.get_loop() is loop:
                other.stop()
                stopped.append(task)

    with on_sigterm(stop_all):
        await prepare()
        if not is_signalled.is_set():
            await worker._run_without_signals(handler)
        await asyncio.gather(*stopped)


def _forget_workers() -> None:
    _tasks.clear()
    _background.clear()
    _foreground.clear()


with contextlib.suppress(AttributeError):  # Windows cannot fork.
    os.register_at_fork(after_in_child=_forget_workers)
