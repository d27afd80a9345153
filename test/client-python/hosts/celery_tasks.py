"""A Celery application whose messages and results are files. As a program, it runs one task and prints the result."""

import os
import sys

from celery import Celery, signals

ACTIONS = os.environ.get("ACTIONS", "actions")
for folder in ("messages", "results"):
    os.makedirs(folder, exist_ok=True)
app = Celery(broker="filesystem://", backend=f"file://{os.path.abspath('results')}")
app.conf.broker_transport_options = {"data_folder_in": "messages", "data_folder_out": "messages"}
app.conf.worker_enable_remote_control = False


@signals.worker_init.connect
def load_before_fork(**_):
    __import__(ACTIONS)


@app.task(name="act")
def act(action):
    return sys.modules[ACTIONS].act(action)


if __name__ == "__main__":
    print(act.delay(sys.argv[1]).get(timeout=90, interval=0.05), end="")
