"""Runs the application's handlers and callbacks away from the I/O thread: in threads, or on the application's loop."""

import asyncio
import contextlib
import contextvars
import inspect
import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from ._call_queue import CallQueue
from ._errors import StopWorkerError
from ._greenlets import loop_hidden
from ._job import AbortSignal
from ._signal_mask import is_sigterm_blocked, set_sigterm_blocked

# Surrounds a function on its own thread or task.
Scope = contextlib.AbstractContextManager[None]
NO_SCOPE: Scope = contextlib.nullcontext()


@dataclass
class Returned:
    """How a function ended. The error is a value, because raising `SystemExit` on the I/O thread would end it."""

    value: Any = None
    error: BaseException | None = None

    def release(self) -> None:
        """Breaks the cycle from the error's traceback to this object, which would keep the handler's variables."""
        self.value = self.error = None


class ThreadRunner:
    """A pool of daemon threads. Unlike those of an executor, a thread that hangs cannot keep the process alive."""

    def __init__(self) -> None:
        self._calls = CallQueue()
        self._thread_count = 0
        self._busy_count = 0
        # The threads take the caller's mask. With that of the I/O thread, their children would ignore `terminate()`.
        self._is_sigterm_blocked = is_sigterm_blocked()

    def start(
        self, function: Callable[[], Any], signal: AbortSignal | None = None, scope: Scope = NO_SCOPE
    ) -> asyncio.Future[Returned]:
        ended: asyncio.Future[Returned] = asyncio.Future()
        context = contextvars.copy_context()

        def call() -> Any:
            with scope:
                return function()

        def run() -> None:
            try:
                returned = Returned(context.run(call))
                if inspect.iscoroutine(returned.value):
                    returned.value.close()
                    raise StopWorkerError("Worker cannot run an async function. Use AsyncWorker")
            except BaseException as error:
                returned = Returned(error=error)
            ended.get_loop().call_soon_threadsafe(finish, returned)

        def finish(returned: Returned) -> None:
            self._busy_count -= 1
            ended.set_result(returned)

        if self._busy_count == self._thread_count:
            with loop_hidden():
                threading.Thread(target=self._serve, name="naru-handler", daemon=True).start()
            self._thread_count += 1
        self._busy_count += 1
        self._calls.put(run)
        return ended

    def _serve(self) -> None:
        set_sigterm_blocked(self._is_sigterm_blocked)
        self._calls.serve()

    def close(self) -> None:
        for _ in range(self._thread_count):
            self._calls.put(None)


class TaskRunner:
    """Runs each function in a task, and cancels the task when its signal aborts."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        # Belongs to the application's thread.
        self._tasks: dict[asyncio.Future[Returned], asyncio.Task[Returned]] = {}

    def start(
        self, function: Callable[[], Any], signal: AbortSignal | None = None, scope: Scope = NO_SCOPE
    ) -> asyncio.Future[Returned]:
        ended: asyncio.Future[Returned] = asyncio.Future()

        async def run() -> Returned:
            try:
                with scope:
                    value = function()
                    return Returned(await value if inspect.isawaitable(value) else value)
            except BaseException as error:
                return Returned(error=error)

        def begin() -> None:
            self._tasks[ended] = self._loop.create_task(run())
            self._tasks[ended].add_done_callback(finish)

        def finish(task: asyncio.Task[Returned]) -> None:
            del self._tasks[ended]
            returned = Returned(error=asyncio.CancelledError()) if task.cancelled() else task.result()
            ended.get_loop().call_soon_threadsafe(ended.set_result, returned)

        def cancel() -> None:
            if signal is not None and ended in self._tasks and self._tasks[ended].cancel():
                signal._is_noticed = True

        def cancel_soon() -> None:
            with contextlib.suppress(RuntimeError):  # The application has closed its loop.
                self._loop.call_soon_threadsafe(cancel)

        if signal is not None:
            signal._on_abort = cancel_soon
        self._loop.call_soon_threadsafe(begin)
        return ended

    def close(self) -> None:
        """The application owns the loop."""
