"""Sends the same batches with `send_batch` and with plain HTTP, and prints the broker's CPU time for each."""

import os
import secrets
import statistics
import sys
from pathlib import Path

from naru_client import Admin, Producer, ProducerRecord
from naru_client._records import encode_record

ROUNDS, BATCHES, RECORDS = 5, 100, 1_000
admin, producer = Admin(), Producer()


def read_broker_cpu_ms():
    tasks = Path(f"/proc/{os.environ['BROKER_PID']}/task").glob("*/schedstat")
    return sum(int(task.read_text().split()[0]) for task in tasks) / 1e6


def measure(send):
    before = read_broker_cpu_ms()
    for _ in range(BATCHES):
        send()
    return (read_broker_cpu_ms() - before) / BATCHES


def compare(topic, value_bytes, has_keys):
    admin.request("PUT", f"/v1/topics/{topic}", {"partitions": 16})
    fields = [{"value": "x" * value_bytes} | ({"key": f"k{n}"} if has_keys else {}) for n in range(RECORDS)]
    records = [ProducerRecord(**one) for one in fields]

    def post():
        # Both senders encode each batch, because a broker that idles between requests uses more time for each.
        body = b"[%b]" % b",".join(encode_record(record, {}) for record in records)
        headers = {"content-type": "application/json", "idempotency-key": secrets.token_hex(16)}
        admin.request("POST", f"/v1/topics/{topic}/records", body, headers=headers)

    # The first round warms up the broker.
    rounds = [(measure(lambda: producer.send_batch(topic, records)), measure(post)) for _ in range(ROUNDS + 1)][1:]
    client_ms, plain_ms = map(statistics.median, zip(*rounds, strict=True))
    label = f"{value_bytes} bytes, {'with' if has_keys else 'without'} keys"
    print(f"{label}: send_batch {client_ms:.2f} ms, plain HTTP {plain_ms:.2f} ms, ratio {client_ms / plain_ms:.2f}")
    sys.stdout.flush()


compare("small", 20, has_keys=True)
compare("large", 400, has_keys=True)
compare("keyless", 20, has_keys=False)
