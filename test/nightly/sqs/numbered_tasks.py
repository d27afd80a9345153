"""Adds a task that records its runs to the guide's Celery application. As a script, sends numbered tasks."""

import sys

from shop import app

# Tasks whose receive response was lost reappear after this timeout, which is 30 minutes by default.
app.conf.broker_transport_options["visibility_timeout"] = 30
app.conf.worker_prefetch_multiplier = 50


@app.task(name="record")
def record(group, number):
    with open("completed", "a") as file:
        file.write(f"{group} {number}\n")


if __name__ == "__main__":
    count, fifo_every, groups = map(int, sys.argv[1:])
    for number in range(count):
        if number % fifo_every == 0:
            group = f"group-{number // fifo_every % groups}"
            record.apply_async((group, number), queue="ordered.fifo", MessageGroupId=group, MessageDeduplicationId=str(number))
        else:
            record.delay("standard", number)
