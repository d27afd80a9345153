"""The size of a consumer's pages, and the requests that commit them."""

import threading

import pytest
from naru_client import _group_feed
from stage import WAIT_S, in_thread, until


@pytest.fixture(autouse=True)
def no_background_commits(monkeypatch):
    monkeypatch.setattr(_group_feed, "HEARTBEAT_INTERVAL_S", 600)


@pytest.mark.parametrize("kind", ["reader", "member"])
def test_page_bytes_allows_pages_above_one_mebibyte(stage, kind):
    stage.create_topic()
    stage.produce(["x" * 100_000] * 30, key="k")
    for options, count in [({}, 10), ({"page_bytes": 2**30}, 30), ({"page_bytes": 1}, 1)]:
        with getattr(stage, kind)(**options) as consumer:
            assert len(next(consumer.batches())) == count


def test_a_poll_commits_a_finished_page_and_close_commits_a_partial_one(stage, proxy):
    stage.create_topic(30)
    with stage.member(brokers=proxy.url, prefetch_records=10) as consumer:
        next(record for record in consumer if record.value == 25)
        assert (stage.committed(), proxy.count("/offsets")) == (20, 0)
    assert stage.committed() == 25


@pytest.mark.parametrize("fault", ["refuse", "hold"])
def test_a_finished_page_is_committed_although_its_poll_does_not_arrive(stage, proxy, fault):
    stage.create_topic(10)
    with stage.member(brokers=proxy.url) as consumer:
        if fault == "hold":
            arrived, resume = proxy.hold("commit=")
            stage.cleanup.callback(resume.set)
        else:
            proxy.fault = lambda path: "refuse" if "commit=" in path else None
        done = in_thread(list, consumer)
        until(arrived.is_set if fault == "hold" else lambda: stage.committed() == 10)
        consumer.stop()
        done.result(WAIT_S)
    assert stage.committed() == 10


def test_close_does_not_warn_if_an_unanswered_poll_has_committed_and_released_a_partition(stage, proxy):
    stage.create_topic(20, partitions=2)
    executed, resume = threading.Event(), threading.Event()
    stage.cleanup.callback(resume.set)
    with stage.member(brokers=proxy.url) as consumer, stage.member():
        proxy.once("commit=", lambda: lambda: (executed.set(), resume.wait()))
        done = in_thread(list, consumer)
        until(executed.is_set)
        consumer.stop()
        assert len(done.result(WAIT_S)) == stage.committed()
    assert stage.warnings("commit-failed") == []
