"""One round of python-jobs.ts: `python_jobs.py SYSTEM URL REPLICAS CONCURRENCY JOBS RESULT_FILE`.

It sends the jobs one at a time, and then starts a worker process. Each handler appends its time to a file, so that the
rate excludes the start of the worker. The result lists the jobs per second and the sends per second. If CONCURRENCY is
`default`, it also has the median milliseconds from a send to its handler.
"""

import json
import os
import statistics
import subprocess
import sys
import time
from pathlib import Path

system, url, replicas, concurrency, count, result = sys.argv[1:7]
is_worker, is_default = len(sys.argv) > 7, concurrency == "default"
queue, jobs = Path(result).stem, int(count)
if other_client := os.environ.get("OTHER_CLIENT"):
    sys.path.insert(0, other_client)
PAYLOAD = "x" * 100
LINE_BYTES = 21
TIMEOUT_S = 120
IDLE_S = 0.02
IDLE_JOBS = 50
times_path = Path(f"{result}.times")
times = os.open(times_path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)


def handle(_):
    os.write(times, b"%020d\n" % time.monotonic_ns())


def prepare_naru():
    from naru_client import Admin, Producer, Worker

    admin = Admin(brokers=url)
    admin.request("PUT", f"/v1/topics/{queue}", {"replicationFactor": int(replicas)})
    admin.request("PUT", f"/v1/topics/{queue}/queues/work", {})
    options = {} if is_default else {"concurrency": int(concurrency)}
    producer, worker = Producer(brokers=url), Worker(queue, "work", brokers=url, **options)
    return lambda: producer.send(queue, PAYLOAD), lambda: worker.run(handle)


def prepare_job_queue():
    from naru_client import JobQueue

    job_queue = JobQueue(queue, brokers=url)
    job_queue.configure()
    return lambda: job_queue.add(PAYLOAD), lambda: job_queue.work(lambda job: handle(job) or {"isSent": True})


def prepare_celery():
    from celery import Celery

    app = Celery(broker=url)
    app.conf.update(task_acks_late=True, task_ignore_result=True, task_default_queue=queue)
    task = app.task(name="handle")(handle)
    pool = [] if is_default else ["-P", "solo" if concurrency == "1" else "prefork", "-c", concurrency]
    flags = ["--without-gossip", "--without-mingle", "--without-heartbeat", "--loglevel=ERROR"]
    return lambda: task.delay(PAYLOAD), lambda: app.worker_main(["worker", *pool, *flags])


def measure(send):
    send()
    started = time.monotonic()
    for _ in range(jobs):
        send()
    send_rate = jobs / (time.monotonic() - started)
    deadline = time.monotonic() + TIMEOUT_S
    idle_starts = []

    def wait_for_jobs(interval_s):
        while times_path.stat().st_size <= (jobs + len(idle_starts)) * LINE_BYTES:
            assert worker.poll() is None and time.monotonic() < deadline, "the worker did not finish its jobs"
            time.sleep(interval_s)

    with subprocess.Popen([sys.executable, *sys.argv, "worker"]) as worker:
        try:
            wait_for_jobs(0.1)
            for _ in range(IDLE_JOBS if is_default else 0):
                time.sleep(IDLE_S)
                idle_starts.append(time.monotonic_ns())
                send()
                wait_for_jobs(IDLE_S)
        finally:
            worker.terminate()
    ends = sorted(map(int, times_path.read_text().split()))
    assert len(ends) == jobs + 1 + len(idle_starts), "a job ran twice"
    figures = [jobs * 1e9 / (ends[jobs] - ends[0]), send_rate]
    if is_default:
        figures.append(statistics.median(ends[jobs + 1 + i] - start for i, start in enumerate(idle_starts)) / 1e6)
    return figures


send, work = {"naru": prepare_naru, "naru-queue": prepare_job_queue, "celery": prepare_celery}[system]()
if is_worker:
    work()
else:
    Path(result).write_text(json.dumps(measure(send)))
