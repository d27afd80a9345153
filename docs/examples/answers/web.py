import json
from uuid import UUID

from fastapi import FastAPI, HTTPException, Request
from fastapi.responses import FileResponse, StreamingResponse
from naru_client import AsyncConsumer, AsyncJobQueue

DOCUMENT_BYTES_MAX = 10_000_000
app, answers = FastAPI(), AsyncJobQueue("answers")


@app.get("/")
async def page():
    return FileResponse("index.html")


@app.put("/answers/{id}", status_code=202)
async def ask(id: UUID, request: Request):
    document = bytearray()
    async for chunk in request.stream():
        document += chunk
        if len(document) > DOCUMENT_BYTES_MAX:
            raise HTTPException(413, "The document is larger than 10 MB")
    await answers.add(document, id=id.hex)


@app.get("/answers/{id}")
async def follow(id: UUID):
    async def events():
        keys = [id.hex, f"answers:answers:{id.hex}"]
        async with AsyncConsumer(["answers.words", "answers.results"], record_keys=keys) as consumer:
            async for record in consumer:
                yield f"event: {record.topic}\ndata: {json.dumps(record.value)}\n\n"

    return StreamingResponse(events(), media_type="text/event-stream")


@app.delete("/answers/{id}")
async def stop(id: UUID):
    return await answers.cancel(id.hex)
