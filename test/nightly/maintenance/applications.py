"""Runs one application with the Python client or a Kafka client, and prints whatever it sees as lines of JSON."""

import json
import logging
import os
import sys
import threading
import time
from itertools import count

from confluent_kafka import Consumer as KafkaConsumer
from confluent_kafka import KafkaError
from confluent_kafka import Producer as KafkaProducer
from naru_client import Consumer, Producer, Worker

kind, name, kafka_brokers, slow_job_ms = sys.argv[1:]
brokers = os.environ["NARU_SERVER"]
print_lock = threading.Lock()
is_ending = threading.Event()


def report(**event):
    with print_lock:
        print(json.dumps(event), flush=True)


def feed(send):
    """Sends numbers until standard input has a line."""
    for value in count(1):
        if is_ending.wait(0.1):
            return
        try:
            send(value)
            report(sent=value)
        except Exception as error:
            report(problem=repr(error))


def feed_with_producer():
    with Producer(brokers=brokers) as producer:
        feed(lambda value: producer.send(name, value=value, key=f"k{value % 50}"))


def worker():
    def handle(job):
        report(received=job.value, attempt=job.attempt)
        time.sleep(int(slow_job_ms) / 1000 if job.value % 20 == 0 else 0)

    start(feed_with_producer)
    Worker(name, "q", brokers=brokers, concurrency=20, on_failed=lambda error, _: report(problem=repr(error))).run(
        handle
    )


def group():
    start(feed_with_producer)
    with Consumer(name, brokers=brokers, group=name) as consumer:
        for record in consumer:
            report(received=record.value)


def kafka(protocol):
    def on_error(error):
        # The client then bootstraps again, which can deadlock. Losing a single connection is expected.
        if error.code() == KafkaError._ALL_BROKERS_DOWN:
            report(problem=str(error))

    settings = {"bootstrap.servers": kafka_brokers, "log_level": 0, "error_cb": on_error}
    producer = KafkaProducer({**settings, "enable.idempotence": True})
    consumer = KafkaConsumer(
        {**settings, "group.id": name, "group.protocol": protocol, "auto.offset.reset": "earliest"}
    )

    def send(value):
        producer.produce(name, str(value), on_delivery=lambda error, _: error and report(problem=str(error)))
        producer.flush()

    def on_rebalance(_, partitions):
        report(problem=f"rebalanced {partitions}")

    start(lambda: feed(send))
    consumer.subscribe([name], on_revoke=on_rebalance, on_lost=on_rebalance)
    positions = {}
    while True:
        if (message := consumer.poll(1)) is None:
            continue
        if message.error():
            report(problem=str(message.error()))
            continue
        # The positions of a repeat show whether the record was stored twice or read twice.
        value = int(message.value())
        positions.setdefault(value, []).append((message.partition(), message.offset()))
        report(received=value, position=f"at {positions[value]}")


def start(target):
    threading.Thread(target=target, daemon=True).start()


class ProblemHandler(logging.Handler):
    def emit(self, record):
        report(problem=record.getMessage())


logging.getLogger("naru_client").addHandler(ProblemHandler(logging.WARNING))
start(lambda: (sys.stdin.readline(), is_ending.set()))
{"worker": worker, "group": group}.get(kind, lambda: kafka(kind))()
