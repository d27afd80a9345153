"""The requests with which a group member leaves a page, against scripted responses."""

from types import SimpleNamespace

import pytest
from naru_client import NaruError
from naru_client._feed import Page
from naru_client._group_feed import GroupFeed, _commit_fields
from naru_client._runtime import call

RECORDS = [{"topic": "t", "partition": 0, "offset": offset} for offset in range(2)]
COMMITTING_POLL = "poll end 1000ms once"


@pytest.mark.parametrize(
    ("processed", "committed", "errors", "expected"),
    [
        (2, 0, [], [COMMITTING_POLL]),
        (2, 2, [], ["poll end 20000ms"]),
        (1, 0, [], ["commit 1", "poll None 20000ms"]),
        (1, 0, ["not-held"], ["commit 1", "not-held"]),
        (2, 0, ["busy"], [COMMITTING_POLL, "commit 2", "poll end 20000ms"]),
        (2, 0, ["busy", "not-held"], [COMMITTING_POLL, "commit 2", "poll end 20000ms"]),
        (2, 0, ["busy", "fenced"], [COMMITTING_POLL, "commit 2", "fenced"]),
    ],
)
def test_a_member_stops_its_heartbeats_and_commits_only_processed_records(processed, committed, errors, expected):
    events, stops, codes = [], [], iter(errors)

    async def respond(request, suffix=""):
        assert stops, "a background commit could overtake this request"
        if request.body:
            events.append(f"commit {request.body['offsets'][0]['nextOffset']}")
        else:
            events.append(f"poll {request.query['commit']} {request.query['wait']}{suffix}")
        if code := next(codes, None):
            raise NaruError(code, code)
        return {"records": []}

    async def send(request, should_retry):
        return SimpleNamespace(body=await respond(request, "" if should_retry() else " once"))

    feed = GroupFeed(SimpleNamespace(call=respond, send=send), "g", {"sessionMs": 1000}, {"limit": 10})
    feed.page, feed._committed = Page(RECORDS, "end", processed=processed), committed
    feed._heartbeats = SimpleNamespace(cancel=lambda: stops.append(True))
    try:
        call(feed._commit_and_poll(20_000))
    except NaruError as error:
        events.append(error.code)
    assert events == expected


@pytest.mark.parametrize(
    ("places", "topic_ids", "has_ranges", "expected"),
    [
        ([("t", 0, 5), ("t", 0, 6)], {"t": "a", "u": "b"}, False, {"cursor": "a_0.7-2.3"}),
        ([("t", 1, 2), ("u", 0, 0), ("t", 0, 5)], {"t": "a", "u": "b"}, True, {"cursor": "a_0.6-1.3_1.3-1_b_0.1-1.0"}),
        ([], {"t": "a", "u": "b"}, False, {"offsets": []}),
        ([("t", 0, 5), ("t", 0, 6)], {}, False, {"offsets": [{"topic": "t", "partition": 0, "nextOffset": 7}]}),
        (
            [("t", 0, 5), ("t", 0, 6)],
            {},
            True,
            {"offsets": [{"topic": "t", "partition": 0, "nextOffset": 7, "from": 5}]},
        ),
    ],
)
def test_a_part_of_a_page_is_committed_with_the_ids_and_epochs_of_its_cursor(places, topic_ids, has_ranges, expected):
    records = [{"topic": topic, "partition": partition, "offset": offset} for topic, partition, offset in places]
    page = Page(cursor="a_0.9-4.3_1.4-2_2.8.1_b_0.2-2.0", topic_ids=topic_ids)
    assert _commit_fields(page, records, has_ranges) == expected
