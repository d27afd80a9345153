"""Drains the topic `t` in a new group, and prints the records per second after the first page."""

import importlib
import json
import secrets
import sys
import time

client_folder, url, count, options = sys.argv[1:]
sys.path.insert(0, client_folder)
client = importlib.import_module("naru_client")

with client.Consumer("t", brokers=url, group=secrets.token_hex(8), **json.loads(options)) as consumer:
    first_count, total = len(next(consumer.batches())), int(count)
    for number, _ in enumerate(consumer, 1):
        if number == first_count:
            started = time.perf_counter()
        if number == total:
            print((total - first_count) / (time.perf_counter() - started))
            break
