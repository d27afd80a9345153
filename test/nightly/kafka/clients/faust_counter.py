"""Counts the records of the topic `words` in a Faust table, and writes each count to the topic `totals`."""

import os
import sys

import faust

app = faust.App("counter", broker=f"kafka://{os.environ['KAFKA_BROKERS']}", web_enabled=False, topic_partitions=1, datadir=sys.argv.pop())
counts, totals = app.Table("counts", default=int), app.topic("totals")


@app.agent(app.topic("words", value_serializer="raw"))
async def count(words):
    async for _ in words:
        counts["all"] += 1
        await totals.send(value={"count": counts["all"]})


app.main()
