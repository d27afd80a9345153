"""Counts the records of each key exactly once with Quix Streams. The argument is the folder for its state."""

import os
import sys

from quixstreams import Application


def count(_, state):
    state.set("count", state.get("count", 0) + 1)
    return {"count": state.get("count")}


app = Application(
    broker_address=os.environ["KAFKA_BROKERS"],
    consumer_group="counter",
    auto_offset_reset="earliest",
    processing_guarantee="exactly-once",
    commit_interval=0.5,
    state_dir=sys.argv[1],
    consumer_extra_config={"session.timeout.ms": 6000},
)
events = app.dataframe(app.topic("events", value_deserializer="bytes"))
events.apply(count, stateful=True).to_topic(app.topic("counts"))
app.run()
