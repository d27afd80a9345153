"""The counterpart of actor.ts for the Python client."""

import asyncio
import contextlib
import json
import logging
import os
import random
import sys
import threading
import time

from naru_client import AsyncProducer, Consumer, NaruError, Worker

# The same values as in actor.ts and events.ts.
MEMBER_TIMEOUT_MS = 6_000
JOB_TIMEOUT_MS = 3_000
VALUES_PER_PRODUCER = 1_000_000
CONCURRENCY = 4
CRASH_EXIT_CODE = 70

setup = json.loads(sys.argv[1])
file = os.open(sys.argv[2], os.O_WRONLY | os.O_APPEND)
topic, group, connection = setup["topic"], setup["group"], {"brokers": setup["brokers"], "key": setup["key"]}
random.seed(setup["seed"])
commands = {}
closing = threading.Event()


def note(kind, **fields):
    os.write(file, json.dumps({"kind": kind, "at": int(time.time() * 1000), **fields}).encode() + b"\n")


class WarningHandler(logging.Handler):
    def emit(self, record):
        note("lost" if record.code in ("fenced", "commit-failed") else "warning", detail=record.getMessage())


class PlannedError(Exception):
    pass


def pick_work_ms():
    return 400 if random.random() < 0.05 else random.randint(0, 40)


def on_close(function):
    threading.Thread(target=lambda: closing.wait() and function(), daemon=True).start()


async def produce():
    producer, sends = AsyncProducer(**connection), []

    async def send(value):
        note("started", value=value)
        try:
            sent = await producer.send(topic, value, key=f"k{value}")
            note("finished", value=value, partition=sent.partition, offset=sent.offset)
        except NaruError as error:
            note("failed", value=value, detail=str(error))

    while not closing.is_set():
        sends.append(asyncio.create_task(send(setup["id"] * VALUES_PER_PRODUCER + len(sends))))
        await asyncio.sleep(random.uniform(0, 0.15))
    await asyncio.gather(producer.close(), *sends)


def consume():
    while not closing.is_set():
        consumer = Consumer(topic, group=group, session_ms=MEMBER_TIMEOUT_MS, poll_ms=MEMBER_TIMEOUT_MS, **connection)
        on_close(consumer.stop)
        with contextlib.suppress(PlannedError), consumer:
            for record in consumer:
                work_ms = pick_work_ms()
                note("started", value=record.value, partition=record.partition, offset=record.offset)
                time.sleep((MEMBER_TIMEOUT_MS * 1.5 if commands.pop("stall", False) else work_ms) / 1000)
                if random.random() < 0.01:
                    raise PlannedError
                note("finished", value=record.value, workMs=work_ms)


def work():
    jobs = []

    def note_job(kind, job, **fields):
        note(kind, value=job.value, attempt=job.attempt, **fields)

    def note_completion(_, job):
        if job.signal.aborted:  # The lease ended while the acknowledgement was in flight.
            note_job("aborted", job)
        note_job("acknowledged", job)

    def handle(job):
        jobs.append(job)
        note_job("started", job)
        time.sleep(pick_work_ms() / 1000)
        if "crash" in commands:
            os._exit(CRASH_EXIT_CODE)
        stalls, is_doomed = commands.pop("stall", False), job.value % 97 == 13
        if not stalls and not is_doomed and random.random() >= 0.05:
            return note_job("finished", job)
        note_job("threw", job)
        if stalls:
            threading.Event().wait()
        raise PlannedError

    worker = Worker(
        topic,
        group,
        concurrency=CONCURRENCY,
        timeout_ms=JOB_TIMEOUT_MS,
        on_completed=note_completion,
        on_failed=lambda error, job: note_job("failed", job, detail=repr(error)),
        **connection,
    )
    on_close(lambda: worker.stop(timeout_ms=random.choice([50, None])))
    worker.run(handle)
    for job in jobs:
        if job.signal.reason == "closed":
            note_job("aborted", job)


def read_commands():
    while text := os.read(0, 1024).decode():
        commands.update(dict.fromkeys(text.split(), True))
        if "close" in commands:
            closing.set()
    os._exit(1)


logging.getLogger("naru_client").addHandler(WarningHandler())
threading.Thread(target=read_commands, daemon=True).start()
note("ready")
{"producer": lambda: asyncio.run(produce()), "member": consume, "worker": work}[setup["role"]]()
