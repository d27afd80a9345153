"""One round of python-jobs.ts: `python_jobs.py SYSTEM URL CONCURRENCY JOBS RESULT_FILE`.

It sends the jobs one at a time, and then starts a worker process. Each handler appends its time to a file, so that the
rate excludes the start of the worker.
"""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

system, url, concurrency, count, result = sys.argv[1:6]
is_worker = len(sys.argv) > 6
queue, jobs = Path(result).stem, int(count)
PAYLOAD = "x" * 100
LINE_BYTES = 21
TIMEOUT_S = 120
times_path = Path(f"{result}.times")
times = os.open(times_path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)


def handle(_):
    os.write(times, b"%020d\n" % time.monotonic_ns())


def prepare_naru():
    from naru_client import Admin, Producer, Worker

    Admin(brokers=url).request("PUT", f"/v1/topics/{queue}/queues/work", {})
    producer, worker = Producer(brokers=url), Worker(queue, "work", brokers=url, concurrency=int(concurrency))
    return lambda: producer.send(queue, PAYLOAD), lambda: worker.run(handle)


def prepare_celery():
    from celery import Celery

    app = Celery(broker=url)
    app.conf.update(task_acks_late=True, task_ignore_result=True, task_default_queue=queue)
    task = app.task(name="handle")(handle)
    pool = "solo" if concurrency == "1" else "prefork"
    flags = ["--without-gossip", "--without-mingle", "--without-heartbeat", "--loglevel=ERROR"]
    return lambda: task.delay(PAYLOAD), lambda: app.worker_main(["worker", "-P", pool, "-c", concurrency, *flags])


def measure(send):
    send()
    started = time.monotonic()
    for _ in range(jobs):
        send()
    send_rate = jobs / (time.monotonic() - started)
    deadline = time.monotonic() + TIMEOUT_S
    with subprocess.Popen([sys.executable, *sys.argv, "worker"]) as worker:
        try:
            while times_path.stat().st_size <= jobs * LINE_BYTES:
                assert worker.poll() is None and time.monotonic() < deadline, "the worker did not finish its jobs"
                time.sleep(0.1)
        finally:
            worker.terminate()
    ends = sorted(map(int, times_path.read_text().split()))
    assert len(ends) == jobs + 1, "a job ran twice"
    return [jobs * 1e9 / (ends[-1] - ends[0]), send_rate]


send, work = prepare_naru() if system == "naru" else prepare_celery()
if is_worker:
    work()
else:
    Path(result).write_text(json.dumps(measure(send)))
