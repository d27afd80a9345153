"""A FastAPI site that sends with the asyncio producer."""

import contextlib

from fastapi import FastAPI
from fastapi.responses import PlainTextResponse
from naru_client import AsyncProducer

producer = AsyncProducer()


@contextlib.asynccontextmanager
async def lifespan(_app):
    async with producer:
        yield


app = FastAPI(lifespan=lifespan)


@app.get("/{action}", response_class=PlainTextResponse)
async def act(action: str):
    if action != "plain":
        await producer.send("events", action)
    return action
