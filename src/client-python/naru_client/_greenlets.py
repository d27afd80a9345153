"""Lets the I/O thread be a greenlet, which is what a thread becomes under gevent.

asyncio records the running loop for each operating system thread, and all greenlets share one. If they could see the
client's loop, Django would refuse their database queries, and `asyncio.run` would refuse to start.
"""

import asyncio
import contextlib
import os
import selectors
import threading
from collections.abc import Iterator

# The loop that another greenlet is running, if any. It stays None if the I/O thread is a real thread.
_other_loop: asyncio.AbstractEventLoop | None = None


@contextlib.contextmanager
def loop_hidden() -> Iterator[None]:
    """Hides the client's loop. The I/O thread must enter this around each call during which other greenlets can run."""
    global _other_loop
    # asyncio exports these two functions for implementations of event loops. Stopping the loop for each wait would
    # avoid them, but the loop could then not resume while another greenlet is inside `asyncio.run`.
    pid, loop = os.getpid(), asyncio._get_running_loop()
    asyncio._set_running_loop(_other_loop)
    try:
        yield
    finally:
        if os.getpid() != pid:  # Unlike a thread, a greenlet survives a fork. It must not use its parent's connections.
            threading.Event().wait()
        _other_loop = asyncio._get_running_loop()
        asyncio._set_running_loop(loop)


def run_as_greenlet(loop: asyncio.AbstractEventLoop, selector: selectors.BaseSelector) -> None:
    """Runs the loop, and hides it while it waits in its selector."""
    global _other_loop
    _other_loop = asyncio._get_running_loop()
    selector.select = loop_hidden()(selector.select)  # type: ignore[method-assign]
    asyncio._set_running_loop(None)
    loop.run_forever()
