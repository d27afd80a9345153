"""Pages a history backwards, and starts a group at a time."""

import time

import pytest
from naru_client import Admin


def test_pages_join_to_the_history_of_a_key_although_responses_end_early(stage, proxy):
    stage.create_topic(30, partitions=3)
    for n in range(25):
        stage.produce([n], key="room")
    proxy.rewrite = lambda path: f"{path}&maxBytes=1B"
    admin = Admin(brokers=proxy.url, key=stage.key("read"))
    pages = [admin.history(stage.topic, record_keys=["room"], limit=10)]
    stage.produce([25], key="room")
    while pages[-1].before:
        pages.append(admin.history(stage.topic, record_keys=["room"], limit=10, before=pages[-1].before))
    assert [record.value for page in reversed(pages) for record in page.records] == list(range(25))
    assert proxy.count("cursor=") > 0
    assert [record.value for record in stage.reader(cursor=pages[0].cursor, follow=False)] == [25]
    with pytest.raises(ValueError, match="oldest"):
        admin.history(stage.topic, before=pages[-1].before)


def test_a_new_group_starts_at_a_time(stage):
    stage.create_topic(3)
    time.sleep(0.01)
    (sent,) = stage.produce([3])
    with stage.member(from_=f"@{sent.appended_at}") as consumer:
        assert next(iter(consumer)).value == 3


@pytest.mark.parametrize("query", [{"key": []}, {"tag": ()}, {"key": set()}])
def test_request_refuses_an_empty_filter(stage, query):
    stage.create_topic(1)
    with pytest.raises(ValueError, match="must not be empty"):
        stage.admin.request("GET", f"/v1/topics/{stage.topic}/records", query=query)
