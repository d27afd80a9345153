"""Applies commands such as `set a` and `delete a` to a Faust table, and writes its keys to `tables` after each one."""

import os
import sys

import faust

app = faust.App("keeper", broker=f"kafka://{os.environ['KAFKA_BROKERS']}", web_enabled=False, topic_partitions=1, datadir=sys.argv.pop())
table, tables = app.Table("table"), app.topic("tables")


@app.agent(app.topic("commands", value_serializer="raw"))
async def apply(commands):
    async for command in commands:
        verb, key = command.decode().split()
        if verb == "set":
            table[key] = 1
        else:
            del table[key]
        await tables.send(value=sorted(table.keys()))


app.main()
