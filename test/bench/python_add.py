"""The rounds of python-add.ts: `python_add.py URL KAFKA_ADDRESS`. The first round only warms the broker up."""

import asyncio
import statistics
import sys
import time

from aiokafka import AIOKafkaProducer
from naru_client import AsyncProducer, Producer

url, kafka_address = sys.argv[1:3]
RECORDS = 100_000
ROUNDS = 5
PAYLOAD = "x" * 100


def add_blocking():
    with Producer(brokers=url) as producer:
        for _ in range(RECORDS):
            producer.add("naru", PAYLOAD)


async def add_async():
    async with AsyncProducer(brokers=url) as producer:
        for _ in range(RECORDS):
            await producer.add("naru", PAYLOAD)


async def send_with_aiokafka():
    async with AIOKafkaProducer(bootstrap_servers=kafka_address, acks="all") as producer:
        for _ in range(RECORDS):
            await producer.send("kafka", PAYLOAD.encode())


programs = {
    "add": add_blocking,
    "add with asyncio": lambda: asyncio.run(add_async()),
    "aiokafka": lambda: asyncio.run(send_with_aiokafka()),
}
rates = {name: [] for name in programs}
for _ in range(1 + ROUNDS):
    for name, program in programs.items():
        started = time.monotonic()
        program()
        rates[name].append(RECORDS / (time.monotonic() - started))
for name, (_, *measured) in rates.items():
    print(f"{name}: {statistics.median(measured):,.0f} records/s ({min(measured):,.0f} to {max(measured):,.0f})")
