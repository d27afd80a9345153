import asyncio
import uuid

from model import generate
from naru_client import AsyncJobQueue, AsyncProducer

producer = AsyncProducer()


async def answer(job):
    # A job that a worker returns on Ctrl-C keeps its attempt number, so each run needs an id of its own.
    run, count = uuid.uuid4().hex, 0
    async for word in generate(job.value):
        await producer.send("answers.words", {"run": run, "attempt": job.attempt, "word": word}, key=job.id)
        count += 1
    return {"run": run, "count": count}


asyncio.run(AsyncJobQueue("answers").work(answer, concurrency=10, value_format="bytes"))
