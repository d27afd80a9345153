"""The I/O thread, which runs every request of a process, and the two ways in which applications wait for it.

Handlers never run on this thread, so they cannot delay a lease extension or a heartbeat. The state of a client belongs
to this thread unless its declaration says otherwise, and therefore needs no locks.
"""

import asyncio
import atexit
import contextlib
import functools
import os
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import ContextVar
from typing import Any, ParamSpec, TypeVar

import aiohttp

P = ParamSpec("P")
T = TypeVar("T")
Operation = Coroutine[Any, Any, T]

EXIT_TIMEOUT_S = 1
SIGNAL_CHECK_S = 0.5

# The unfinished writes of the job whose handler is running. The worker settles the job only after them.
job_writes: ContextVar[set[asyncio.Future[Any]] | None] = ContextVar("naru_job_writes", default=None)


class _LastingExecutor(ThreadPoolExecutor):
    """Keeps resolving host names after the main thread has ended, when Python's executors refuse all work."""

    def submit(self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        try:
            return super().submit(function, *args, **kwargs)
        except RuntimeError:
            future: Future[T] = Future()
            future.set_result(function(*args, **kwargs))
            return future


class Runtime:
    def __init__(self) -> None:
        self.loop = asyncio.SelectorEventLoop()
        self.loop.set_default_executor(_LastingExecutor(thread_name_prefix="naru-lookup"))
        # An event loop has only weak references to its tasks.
        self.tasks: set[asyncio.Task[Any]] = set()
        self.thread = threading.Thread(target=self._run, name="naru-io", daemon=True)
        self._session: aiohttp.ClientSession | None = None
        self.thread.start()

    def _run(self) -> None:
        # A forked child never unwinds this frame, so `self` is never finalized there. Finalizing it would shut down
        # the connections that the parent still uses.
        self.loop.run_forever()

    @property
    def session(self) -> aiohttp.ClientSession:
        if self._session is None:
            # With a connection limit, long polls could keep a lease extension waiting.
            connector = aiohttp.TCPConnector(limit=0)
            self._session = aiohttp.ClientSession(connector=connector, cookie_jar=aiohttp.DummyCookieJar())
        return self._session

    async def disconnect(self) -> None:
        session, self._session = self._session, None
        if session is not None:
            await session.close()


_runtime: Runtime | None = None
_starting = threading.RLock()


def get_runtime() -> Runtime:
    global _runtime
    if _runtime is None:
        with _starting:
            _runtime = _runtime or Runtime()
    return _runtime


def _reset_after_fork() -> None:
    global _runtime, _starting
    _runtime, _starting = None, threading.RLock()
    job_writes.set(None)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_after_fork)


@atexit.register
def _disconnect() -> None:
    if _runtime is not None:
        with contextlib.suppress(Exception):
            submit(_runtime.disconnect()).result(EXIT_TIMEOUT_S)


def spawn(operation: Operation[T]) -> asyncio.Task[T]:
    """Starts a background task. Only the I/O thread may call it."""
    runtime = get_runtime()
    task = runtime.loop.create_task(operation)
    runtime.tasks.add(task)
    task.add_done_callback(runtime.tasks.discard)
    return task


async def await_write(write: asyncio.Future[T]) -> T:
    """Waits for a write, which continues if the caller is cancelled, because a request cannot be recalled."""
    if (writes := job_writes.get()) is not None:
        writes.add(write)
        write.add_done_callback(writes.discard)
    return await asyncio.shield(write)


def submit(operation: Operation[T]) -> Future[T]:
    return asyncio.run_coroutine_threadsafe(operation, get_runtime().loop)


def block_on(future: Future[T]) -> T:
    """Wakes regularly, because a signal that reaches another thread does not interrupt the wait for a lock."""
    # A signal handler may block in `close()` during this wait, which must therefore not hold the future's own lock.
    ended = threading.Lock()
    ended.acquire()
    future.add_done_callback(lambda _: ended.release())
    while not ended.acquire(timeout=SIGNAL_CHECK_S):
        pass
    return future.result()


def call(operation: Operation[T]) -> T:
    """Runs an operation on the I/O thread and blocks until it ends. Ctrl-C cancels it."""
    if threading.current_thread() is get_runtime().thread:
        operation.close()
        raise RuntimeError("A blocking call cannot run on the client's own thread, for example in a log handler")
    future = submit(operation)
    try:
        return block_on(future)
    finally:
        future.cancel()


async def call_async(operation: Operation[T]) -> T:
    return await asyncio.wrap_future(submit(operation))


def blocking(method: Callable[P, Operation[T]]) -> Callable[P, T]:
    """Derives the method of a blocking class from the shared implementation."""

    @functools.wraps(method)
    def run(*args: P.args, **kwargs: P.kwargs) -> T:
        return call(method(*args, **kwargs))

    return run


def awaitable(method: Callable[P, Operation[T]]) -> Callable[P, Operation[T]]:
    """Derives the method of an asyncio class from the shared implementation."""

    @functools.wraps(method)
    async def run(*args: P.args, **kwargs: P.kwargs) -> T:
        return await call_async(method(*args, **kwargs))

    return run


async def run_until(event: asyncio.Event, operation: Operation[T]) -> T | None:
    """Runs an operation. If the event is set first, cancels the operation and returns None."""
    task, waiting = spawn(operation), spawn(event.wait())
    try:
        await asyncio.wait([task, waiting], return_when=asyncio.FIRST_COMPLETED)
        return task.result() if task.done() else None
    finally:
        task.cancel()
        waiting.cancel()
