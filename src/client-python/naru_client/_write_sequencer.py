"""Sends the writes to one name one after another, because a retried write could otherwise overwrite a later one."""

import asyncio
from collections.abc import Callable, Hashable, Set
from typing import Any

from ._runtime import Operation, spawn


class WriteSequencer:
    def __init__(self) -> None:
        # The latest write of each name that has one in progress.
        self._latest: dict[Hashable, asyncio.Task[Any]] = {}

    def start[T](self, names: Set[Hashable], write: Callable[[], Operation[T]]) -> asyncio.Task[T]:
        """Calls `write` when all earlier writes that share one of its names have ended."""
        latest, loop = self._latest, asyncio.get_running_loop()
        # A forked child has another loop, and must not wait for the writes of its parent.
        earlier = [latest[name] for name in names if name in latest and latest[name].get_loop() is loop]

        async def run() -> T:
            try:
                if earlier:
                    await asyncio.wait(earlier)
                return await write()
            finally:
                for name in names:
                    if latest.get(name) is task:
                        del latest[name]

        task = spawn(run())
        latest.update(dict.fromkeys(names, task))
        return task
