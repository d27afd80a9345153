"""The producer and the workers of key-order.test.ts. Workers append their events to the file `events`."""

import asyncio
import json
import os
import sys
import time

from naru_client import Admin, AsyncAdmin, AsyncProducer, AsyncWorker, Worker

KEYS = 8
CLEANUP_S = 0.3
events = os.open("events", os.O_WRONLY | os.O_APPEND | os.O_CREAT)


async def produce():
    """Sends without waiting for earlier sends, until the file `stop` exists. Prints the number of records."""
    producer, sends = AsyncProducer(), []
    while not os.path.exists("stop"):
        sends.append(asyncio.create_task(producer.send("jobs", len(sends), key=str(len(sends) % KEYS))))
        await asyncio.sleep(0.04)
    print(len(await asyncio.gather(*sends)))


def note(kind, job):
    event = {"kind": kind, "key": job.key, "value": job.value, "reason": job.signal.reason, "at": time.time() * 1000}
    os.write(events, json.dumps({**event, "run": f"{os.getpid()} {job.value} {job.attempt}"}).encode() + b"\n")


def handle(job):
    note("started", job)
    if job.value % 25 == 0:
        Admin().cancel_job("jobs", "work", job)
        job.signal.wait()
        time.sleep(CLEANUP_S)
    note("ended", job)


async def handle_async(job):
    note("started", job)
    try:
        if job.value % 25 == 0:
            await AsyncAdmin().cancel_job("jobs", "work", job)
            await asyncio.Future()
    except asyncio.CancelledError:
        await asyncio.sleep(CLEANUP_S)
    note("ended", job)


options = {"concurrency": 4, "extend_interval_ms": 200}
if sys.argv[1] == "producer":
    asyncio.run(produce())
elif sys.argv[1] == "threads":
    Worker("jobs", "work", **options).run(handle)
else:
    asyncio.run(AsyncWorker("jobs", "work", **options).run(handle_async))
