"""Runs one job that adds records in an RQ worker, whose child ends with `os._exit`."""

import subprocess
import time

from redis import ConnectionError as RedisConnectionError
from redis import Redis
from rq import Queue, Worker


class UncommandedWorker(Worker):
    """RQ 3.1 often hangs while it stops the thread that listens for commands, also in a program without Naru."""

    def subscribe(self):
        pass

    def unsubscribe(self):
        pass


with subprocess.Popen(
    ["redis-server", "--port", "0", "--unixsocket", "redis.sock"], stdout=subprocess.DEVNULL
) as server:
    try:
        redis = Redis(unix_socket_path="redis.sock")
        while server.poll() is None:
            try:
                redis.ping()
                break
            except RedisConnectionError:
                time.sleep(0.05)
        queue = Queue(connection=redis)
        queue.enqueue("adding.act", "add")
        UncommandedWorker([queue], connection=redis).work(burst=True)
    finally:
        server.terminate()
