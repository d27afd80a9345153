"""What one test works with: its own topic, queue and group, and clients with the narrowest keys."""

import asyncio
import json
import os
import secrets
import subprocess
import sys
import textwrap
import threading
import time
from concurrent.futures import Future
from types import SimpleNamespace

from naru_client import Admin, AsyncWorker, Consumer, Producer, ProducerRecord, Worker
from naru_client._runtime import get_runtime

WAIT_S = float(os.environ.get("NARU_WAIT_SECONDS", 90))


def until(condition):
    deadline = time.monotonic() + WAIT_S
    while not condition():
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.05)


def in_thread(function, *args):
    future = Future()

    def run():
        try:
            future.set_result(function(*args))
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


class Stage:
    def __init__(self, cleanup, caplog):
        self.cleanup = cleanup
        self.caplog = caplog
        self.admin = Admin(timeout_ms=90_000)
        self.topic = f"t{secrets.token_hex(6)}"
        self.output = f"{self.topic}-output"
        self.group = f"{self.topic}-group"
        self.queue_path = f"/v1/topics/{self.topic}/queues/{self.group}"
        self._keys = {}

    def create_key(self, action):
        grants = [{"actions": ["write" if action == "write" else "read"], "topics": [self.topic, self.output]}]
        if action in ("work", "consume"):
            grants.append({"actions": [action], "groups": [self.group]})
        return self.admin.request("POST", "/v1/keys", {"name": secrets.token_hex(8), "grants": grants})

    def key(self, action):
        if action not in self._keys:
            self._keys[action] = self.create_key(action)["key"]
        return self._keys[action]

    def create_topic(self, count=0, partitions=1, topic=None, **config):
        self.admin.request("PUT", f"/v1/topics/{topic or self.topic}", {"partitions": partitions, "config": config})
        self.produce(range(count), topic)

    def create_queue(self, count=0, partitions=1, **settings):
        self.create_topic(count, partitions)
        self.admin.request("PUT", self.queue_path, {"backoffMs": [0], "leaseMs": 300_000, **settings})

    def produce(self, values, topic=None, **fields):
        records = [ProducerRecord(value, **{"key": f"k{value}", **fields}) for value in values]
        return self.producer().send_batch(topic or self.topic, records)

    def producer(self, kind=Producer, **options):
        return kind(**{"key": self.key("write"), **options})

    def reader(self, topics=None, kind=Consumer, **options):
        consumer = kind(topics or self.topic, **{"key": self.key("read"), **options})
        self.cleanup.callback(consumer.stop)
        return consumer

    def member(self, **options):
        return self.reader(**{"group": self.group, "key": self.key("consume"), **options})

    def work(self, handler=lambda job: None, kind=Worker, **options):
        """Starts a worker in a thread. `values` lists its completed jobs, and `failures` its reported errors."""
        values, failures = [], []
        defaults = {
            "key": self.key("work"),
            "on_completed": lambda _, job: values.append(job.value),
            "on_failed": lambda error, _: failures.append(error),
        }
        worker = kind(self.topic, self.group, **{**defaults, **options})
        done = in_thread(asyncio.run, worker.run(handler)) if kind is AsyncWorker else in_thread(worker.run, handler)
        self.cleanup.callback(worker.stop, timeout_ms=0)

        def close(**options):
            worker.stop(**options)
            done.result(WAIT_S)

        return SimpleNamespace(worker=worker, values=values, failures=failures, done=done, close=close)

    def spawn(self, code, first=""):
        """Runs a program in which `topic` and `group` are defined. A background job of a shell ignores Ctrl-C."""
        prelude = f"""
            {first}
            import asyncio, os, signal, sys, threading, time
            from naru_client import *
            from patience import raise_time_limits
            raise_time_limits()
            signal.signal(signal.SIGINT, signal.default_int_handler)
            topic, group = {json.dumps([self.topic, self.group])}
        """
        command = [sys.executable, "-uc", textwrap.dedent(prelude) + textwrap.dedent(code)]
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        child = self.cleanup.enter_context(subprocess.Popen(command, text=True, cwd=os.path.dirname(__file__), **pipes))
        self.cleanup.callback(child.kill)
        return child

    def stored(self, topic=None):
        return [record.value for record in Consumer(topic or self.topic, follow=False)]

    def counts(self, *names):
        queue = self.admin.request("GET", self.queue_path)
        return [queue[name] for name in names]

    def jobs(self, state):
        records = self.admin.request("GET", f"{self.queue_path}/records?state={state}")["records"]
        return sorted(records, key=lambda record: record["value"])

    def committed(self):
        offsets = self.admin.request("GET", f"/v1/groups/{self.group}/offsets")["offsets"]
        return sum(offset["nextOffset"] or 0 for offset in offsets)

    def members(self):
        return self.admin.request("GET", f"/v1/groups/{self.group}")["members"]

    def warnings(self, code):
        get_runtime().logs.flush(WAIT_S)
        return [record.getMessage() for record in self.caplog.records if getattr(record, "code", None) == code]
