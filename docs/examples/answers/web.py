import json
from uuid import UUID

from fastapi import FastAPI, HTTPException, Request
from fastapi.responses import FileResponse, StreamingResponse
from naru_client import AsyncAdmin, AsyncConsumer, AsyncProducer

DOCUMENT_BYTES_MAX = 10_000_000
app, producer, admin = FastAPI(), AsyncProducer(), AsyncAdmin()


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
    await producer.send("answers.documents", document, key=id.hex, headers={"job-id": id.hex}, idempotency_key=id.hex)


@app.get("/answers/{id}")
async def follow(id: UUID):
    async def events():
        keys = [id.hex, f"answers.documents:answer:{id.hex}"]
        async with AsyncConsumer(["answers.words", "answers.results"], record_keys=keys) as consumer:
            async for record in consumer:
                yield f"event: {record.topic}\ndata: {json.dumps(record.value)}\n\n"

    return StreamingResponse(events(), media_type="text/event-stream")


@app.delete("/answers/{id}")
async def stop(id: UUID):
    return await admin.cancel_job("answers.documents", "answer", id.hex)
