"""Adds records in each kind of host. Only the ending of the process can send them, because they linger for long."""

import os

import naru_client._record_buffer
from naru_client import AsyncProducer, Producer

naru_client._record_buffer.LINGER_S = 999
naru_client._record_buffer.EXIT_SILENCE_S = float(os.environ["EXIT_SILENCE_S"])
producer, async_producer = Producer(), AsyncProducer()


def act(action):
    for n in range(10):
        producer.add("events", n)
    return action


def wsgi(environ, start_response):
    start_response("200 OK", [])
    return [act(environ["PATH_INFO"][1:]).encode()]


async def asgi(scope, _receive, send):
    for n in range(10):
        await async_producer.add("events", n)
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": scope["path"][1:].encode()})
