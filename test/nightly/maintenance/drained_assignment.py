"""Drains a broker while Kafka consumers are in their assignment callbacks, and prints the groups that read nothing."""

import json
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, Producer

kafka_brokers, naru = sys.argv[1:]
settings = {"bootstrap.servers": kafka_brokers, "log_level": 0}
groups = [f"{protocol}-{n}" for protocol in ("classic", "consumer") for n in range(12)]


def run(*arguments):
    subprocess.run([naru, *arguments], check=True, stdout=sys.stderr)


def drain():
    run("cluster", "drain", "2")


all_assigned = threading.Barrier(len(groups), action=drain, timeout=120)


def reads(group):
    protocol = group.split("-")[0]
    consumer = Consumer({**settings, "group.id": group, "group.protocol": protocol, "auto.offset.reset": "earliest"})
    deadline = None

    def on_assign(*_):
        nonlocal deadline
        if deadline is None:
            all_assigned.wait()
            deadline = time.monotonic() + 20

    consumer.subscribe(["t"], on_assign=on_assign)
    while deadline is None or time.monotonic() < deadline:
        if (message := consumer.poll(1)) is not None and not message.error():
            return True
    return False


run("topic", "create", "t")
producer = Producer(settings)
producer.produce("t", "record")
producer.flush()
with ThreadPoolExecutor(len(groups)) as pool:
    stalled = [group for group, has_read in zip(groups, pool.map(reads, groups), strict=True) if not has_read]
print(json.dumps({"stalled": stalled}))
