"""Sends batches until its input ends, and then compares the topic with the positions that the sends returned."""

import select
import sys

from naru_client import Consumer, Producer, ProducerRecord

producer, sent = Producer(), []
while not select.select([sys.stdin], [], [], 0.02)[0]:
    values = range(len(sent), len(sent) + 150)
    sent += producer.send_batch("events", [ProducerRecord(n, key=f"k{n % 40}" if n % 3 else None) for n in values])

stored, latest = list(Consumer("events", follow=False)), {}
assert sorted((one.value, one.partition, one.offset) for one in stored) == [
    (value, at.partition, at.offset) for value, at in enumerate(sent)
]
for one in stored:
    assert one.key is None or latest.get(one.key, -1) < one.value
    latest[one.key] = one.value
print("verified")
