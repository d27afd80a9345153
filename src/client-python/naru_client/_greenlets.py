"""Lets the I/O thread be a greenlet, which is what a thread becomes under gevent.

asyncio records the running loop for each operating system thread, and all greenlets share one. If they could see the
client's loop, Django would refuse their database queries, and `asyncio.run` would refuse to start.
"""

import asyncio
import os
import selectors
import threading


def run_as_greenlet(loop: asyncio.AbstractEventLoop, selector: selectors.BaseSelector) -> None:
    """Runs the loop, and hides it while it waits in its selector, which is when the other greenlets run."""
    pid, select = os.getpid(), selector.select
    # asyncio exports these two functions for implementations of event loops. Stopping the loop for each wait would
    # avoid them, but the loop could then not resume while another greenlet is inside `asyncio.run`.
    other_loop = asyncio._get_running_loop()

    def select_hidden(timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        nonlocal other_loop
        asyncio._set_running_loop(other_loop)
        events = select(timeout)
        if os.getpid() != pid:  # Unlike a thread, a greenlet survives a fork. It must not use its parent's connections.
            threading.Event().wait()
        other_loop = asyncio._get_running_loop()
        asyncio._set_running_loop(loop)
        return events

    selector.select = select_hidden  # type: ignore[method-assign]
    asyncio._set_running_loop(None)
    loop.run_forever()
