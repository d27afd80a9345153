"""What a Python client of openapi-generator does first: produce, read, be a member of a group, and be refused."""

import sys

import naru

NAME = "generator-python"
client = naru.ApiClient(naru.Configuration(host=sys.argv[1]))
records, groups, topics = naru.RecordsApi(client), naru.GroupsApi(client), naru.TopicsApi(client)

produced = records.produce(NAME, naru.ProduceBody(records=[naru.RecordIn(key=f"k{i}", value={"n": i}) for i in range(3)]))
assert produced.count == 3, produced

fetched = records.fetch(NAME)
assert [(record.key, record.value["n"]) for record in fetched.records] == [("k0", 0), ("k1", 1), ("k2", 2)], fetched

groups.join_group(NAME, "m", naru.GroupJoin(topics=[NAME]))
polled = groups.poll(NAME, "m", wait="10s")
assert len(polled.records) == 3, polled
again = groups.poll(NAME, "m", commit=polled.cursor)
assert again.records == [], again

assert topics.get_topic(NAME).topic == NAME
try:
    sys.exit(f"not refused: {topics.get_topic('none')}")
except naru.ApiException as refused:
    assert naru.Problem.from_json(refused.body).code == "unknown-topic", refused
