"""The promises of the guide for consumers, with and without a group."""

import asyncio
import itertools
import json
import os
import threading
import time
from types import SimpleNamespace
from urllib.request import urlopen

import pytest
from naru_client import Admin, AsyncConsumer, KeyStore, NaruError, _group_feed
from naru_client._runtime import get_runtime
from stage import WAIT_S, in_thread, until


def take(consumer, count):
    with consumer:
        return in_thread(lambda: [record.value for record in itertools.islice(consumer, count)]).result(WAIT_S)


def start(stage, handle=lambda value: None, **options):
    consumer, values = stage.member(**options).__enter__(), []

    def consume():
        with consumer:
            for record in consumer:
                handle(record.value)
                values.append(record.value)

    return SimpleNamespace(consumer=consumer, values=values, done=in_thread(consume))


def stop(*members):
    for member in members:
        member.consumer.stop()
        member.done.result(WAIT_S)
    return sorted(value for member in members for value in member.values)


def test_a_consumer_delivers_existing_and_new_records_as_they_were_sent(stage):
    stage.create_topic()
    records = [
        {"key": "ann", "value": {"item": "茶", "n": 2**70}, "headers": {"trace": "é"}, "tags": ["vip"], "timestamp": 0},
        {"key": b"\xff", "value": b"\x01\xff"},
        {"key": "", "value": None, "tombstone": False},
        {"key": "ann", "value": None, "tombstone": True},
    ]
    delivered = iter(stage.reader())
    for fields in records:
        stage.producer().send(stage.topic, **fields)
        assert vars(next(delivered)).items() >= {**fields, "topic": stage.topic}.items()


def test_value_format_bytes_delivers_every_value_as_bytes(stage):
    stage.create_topic()
    raw = [b"\xff", b"\x08\x01", b'\xef\xbb\xbf"', b"", b'{"a": 1.50}', b'"quoted"']
    stage.produce([*raw, "é", [1]])
    assert take(stage.reader(value_format="bytes"), 8) == [*raw, "é".encode(), b"[1]"]


def test_a_consumer_reads_several_topics_from_the_latest_offset_and_only_its_tags(stage):
    topics = [stage.topic, stage.output]
    for topic in topics:
        stage.create_topic(partitions=2, topic=topic)
        stage.produce([0], topic, tags=["a,b"])
    with stage.reader(topics, from_="latest", tags=["a,b", "c"]) as consumer:
        stage.produce([1], tags=["a", "b"])
        stage.produce([2], tags="a,b")
        stage.produce([3], stage.output, tags=["c"])
        assert sorted(take(consumer, 2)) == [2, 3]


def test_a_consumer_reads_the_history_of_its_keys_and_ends(stage):
    stage.create_topic()
    for value, key in enumerate(["a,b", "a", "é &+%41", "b", "a,b"]):
        stage.produce([value], key=key)
    assert take(stage.reader(record_keys=["a,b", "é &+%41"], follow=False, prefetch_records=1), 9) == [0, 2, 4]
    assert take(stage.reader(record_keys="a,b", from_="last:1", follow=False), 9) == [4]


def test_a_saved_cursor_repeats_only_the_batch_that_was_in_progress(stage):
    stage.create_topic(30)
    consumer = stage.reader(prefetch_records=10)
    take(consumer, 15)
    assert take(stage.reader(cursor=consumer.cursor, follow=False), 99) == list(range(10, 30))


def test_a_consumer_reports_deleted_records_and_continues_after_them(stage):
    stage.create_topic(20)
    stage.admin.request("POST", f"/v1/topics/{stage.topic}/trim", {"partition": 0, "beforeOffset": 15})
    until(lambda: stage.stored()[0] == 15)
    resets = []
    assert take(stage.reader(cursor="0.10", on_reset=resets.append), 5) == list(range(15, 20))
    assert [(reset["to"], reset["reason"]) for reset in resets] == [(15, "below-log-start")]


@pytest.mark.parametrize("is_recreated", [False, True])
def test_a_member_that_stops_within_a_page_of_a_deleted_topic_skips_no_new_record(stage, is_recreated):
    stage.create_topic(4)
    with stage.member() as member:
        for record in member:
            if record.value == 1:
                stage.admin.request("DELETE", f"/v1/topics/{stage.topic}")
                if is_recreated:
                    stage.create_topic(4)
                member.stop()
    assert stage.warnings("commit-failed") == []
    if not is_recreated:
        stage.create_topic(4)
    assert take(stage.member(), 4) == list(range(4))


@pytest.mark.parametrize("key", ["ann", "ann@mail.example.org", "ann.example.org"])
def test_a_consumer_refuses_a_record_key_as_its_credential(stage, key):
    with pytest.raises(ValueError, match=r"^(?!.*\bann\b).*use record_keys"):
        stage.reader(key=key)
    stage.reader(key=key, record_keys=["ann"])


@pytest.mark.parametrize("key", ["", "naru_a\n", "nt2.WyJhIl0.c2ln", "eyJhbGciOiJFUzI1NiJ9.e30.c2ln", lambda: "proxy"])
def test_a_consumer_accepts_every_form_of_credential(stage, key):
    stage.reader(key=key)


def test_a_consumer_fails_with_the_cause_of_a_permanent_error(stage):
    with pytest.raises(NaruError, match="unknown-topic"):
        take(stage.reader(), 1)
    with pytest.raises(NaruError, match="token-invalid"):
        take(stage.member(key="naru_wrong"), 1)
    stage.create_topic()
    with stage.member(), pytest.raises(NaruError, match="group-differs"):
        take(stage.member(tags="other"), 1)


def test_a_second_loop_repeats_the_unfinished_record_and_ends_the_first_loop(stage):
    stage.create_topic(3)
    consumer = stage.reader()
    first, second = iter(consumer), iter(consumer)
    assert [next(first).value, next(second).value] == [0, 0]
    with pytest.raises(RuntimeError, match="Another loop"):
        next(first)


def test_a_key_store_reads_any_key_and_a_ticket_only_its_own(stage):
    stage.create_topic(keyIndex="on")
    store = KeyStore(stage.topic, key=stage.key("read"))
    for key, value in {"..": {"a": 1}, b"\xff": b"\xfe", "none": None}.items():
        assert store.get(key) is None
        stage.produce([value], key=key)
        assert store.get(key).value == value
    ticket = Admin(key=stage.key("read")).create_ticket(stage.topic, subject="ann", keys="..").ticket
    with urlopen(
        f"{os.environ['NARU_SERVER'].split(',')[0]}/v1/topics/{stage.topic}/records?ticket={ticket}"
    ) as response:
        assert [record["key"] for record in json.load(response)["records"]] == [".."]


def test_members_share_the_partitions_as_they_join_and_leave(stage):
    stage.create_topic(60, partitions=4)
    ann, bob = start(stage), start(stage)
    until(lambda: [member["state"] for member in stage.members()] == ["stable"] * 2)
    stage.produce(range(60, 120))
    until(lambda: bob.values)
    stop(ann)
    stage.produce(range(120, 180))
    until(lambda: stage.committed() == 180)
    assert (stop(ann, bob), stage.members()) == (list(range(180)), [])


def test_a_member_commits_while_its_loop_blocks_but_not_a_record_that_fails(stage):
    stage.create_topic(10)
    with pytest.raises(KeyError), stage.member() as consumer:
        for record in consumer:
            if record.value == 4:
                until(lambda: stage.committed() == 4)
                raise KeyError
    assert (stage.committed(), stage.members()) == (4, [])
    assert take(stage.member(), 6) == list(range(4, 10))


def test_stop_ends_the_loop_and_commits_its_current_record(stage):
    stage.create_topic(100)
    consumer = stage.member()
    for record in consumer:
        if record.value == 10:
            consumer.stop()
    assert (stage.committed(), stage.members()) == (11, [])


def test_a_cancelled_task_commits_only_its_finished_batches_and_leaves(stage):
    async def consume():
        async with stage.member(kind=AsyncConsumer, prefetch_records=10) as consumer:
            async for batch in consumer.batches():
                if batch[0].value == 10:
                    asyncio.current_task().cancel()
                    await asyncio.Future()

    stage.create_topic(30)
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(consume())
    assert (stage.committed(), stage.members()) == (10, [])


def test_a_wait_that_times_out_loses_no_record(stage):
    async def consume():
        async with stage.member(kind=AsyncConsumer) as consumer:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(aiter(consumer)), 0.1)
            stage.produce([7])
            return await anext(aiter(consumer))

    stage.create_topic()
    assert asyncio.run(consume()).value == 7


def test_a_member_commits_past_the_records_without_its_tags(stage):
    stage.create_topic()
    stage.produce([0], tags="mine")
    stage.produce([1, 2])
    ann = start(stage, tags="mine")
    until(lambda: stage.committed() == 3)
    assert stop(ann) == [0]


def test_a_member_releases_a_partition_in_the_middle_of_a_batch(stage):
    stage.create_topic(900, partitions=2)
    is_shared = threading.Event()
    ann = start(stage, lambda _: is_shared.wait(0.4), rebalance_ms=600_000)
    until(lambda: ann.values)
    bob = start(stage, lambda _: is_shared.set())
    until(lambda: stage.committed() == 900)
    assert stop(ann, bob) == list(range(900))


def test_a_removed_member_warns_and_resumes_at_the_committed_offset(stage):
    stage.create_topic(3)
    with stage.member(prefetch_records=1) as consumer:
        records = iter(consumer)
        assert [next(records).value, next(records).value] == [0, 1]
        name = stage.members()[0]["member"]
        Admin(key=stage.key("consume")).request("DELETE", f"/v1/groups/{stage.group}/members/{name}")
        assert (next(records).value, len(stage.warnings("fenced"))) == (1, 1)


def test_close_warns_if_the_processed_records_cannot_be_committed(stage):
    stage.create_topic(3)
    keys = [stage.key("consume")]
    consumer = stage.member(key=lambda: keys[-1])
    for _ in consumer:
        keys.append(stage.key("read"))
        consumer.stop()
    assert (stage.committed(), len(stage.warnings("commit-failed"))) == (0, 1)


def test_a_member_warns_about_a_missing_topic_and_reads_it_once_it_exists(stage):
    ann = start(stage)
    stage.create_topic(3)
    until(lambda: len(ann.values) == 3)
    assert (stop(ann), len(stage.warnings("unknown-topic"))) == ([0, 1, 2], 1)


@pytest.mark.nightly
@pytest.mark.parametrize(("count", "timeouts"), [(1, {"session_ms": 6_000}), (20, {"poll_ms": 6_000})])
def test_a_member_stays_in_the_group_although_its_batch_outlasts_a_timeout(stage, count, timeouts):
    stage.create_topic(count)
    ann = start(stage, lambda _: time.sleep(9 / count), **timeouts)
    until(lambda: stage.committed() == count)
    assert (stop(ann), stage.warnings("fenced")) == (list(range(count)), [])


@pytest.mark.nightly
def test_a_member_that_is_cut_off_stops_delivering_when_its_session_ends(stage, proxy):
    stage.create_topic(1_000)
    ann = start(stage, lambda _: time.sleep(0.1), brokers=proxy.url, session_ms=6_000)
    until(lambda: proxy.count("/heartbeat") > 1)
    proxy.fault = lambda _: "refuse"
    until(lambda: not stage.members())
    count = len(ann.values)
    time.sleep(1)
    proxy.fault = lambda _: None
    assert len(ann.values) <= count + 1
    stop(ann)


@pytest.mark.nightly
def test_a_slow_commit_does_not_undo_a_later_one(stage, proxy):
    stage.create_topic(3)
    arrived, resume = proxy.hold("/offsets")
    ann = start(stage, lambda value: value and arrived.wait(WAIT_S), brokers=proxy.url)
    until(lambda: len(ann.values) == 3)
    time.sleep(1)
    resume.set()
    time.sleep(1)
    assert (stop(ann), stage.committed()) == ([0, 1, 2], 3)


@pytest.mark.nightly
def test_a_close_during_the_join_leaves_no_member(stage, proxy):
    stage.create_topic()
    arrived, resume = proxy.hold("/members/")
    consumer = stage.member(brokers=proxy.url)
    reading = in_thread(list, consumer)
    arrived.wait(WAIT_S)
    consumer.stop()
    time.sleep(1)
    resume.set()
    reading.result(WAIT_S)
    assert stage.members() == []


@pytest.mark.parametrize("iterate", [aiter, AsyncConsumer.batches])
def test_an_iterator_continues_after_a_wait_that_timed_out(stage, iterate):
    async def consume():
        async with stage.member(kind=AsyncConsumer) as consumer:
            iterator = iterate(consumer)
            for value in range(2):
                with pytest.raises(asyncio.TimeoutError):
                    await asyncio.wait_for(anext(iterator), 0.05)
                stage.produce([value])
                delivered = await anext(iterator)
                assert (delivered if iterate is aiter else delivered[0]).value == value

    stage.create_topic()
    asyncio.run(consume())


def test_a_member_leaves_although_its_close_is_cancelled(stage):
    """The cancel scopes of AnyIO, which FastAPI uses, also cancel each wait during the cleanup."""

    async def consume():
        async with stage.member(kind=AsyncConsumer, session_ms=300_000) as consumer:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(aiter(consumer)), 0.05)
            get_runtime().loop.call_soon_threadsafe(resume.wait, WAIT_S)
            asyncio.current_task().cancel()

    resume = threading.Event()
    stage.create_topic()
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(consume())
    resume.set()
    until(lambda: not stage.members())


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_member_checks_its_membership_before_it_delivers_a_late_response(stage, monkeypatch, is_removed):
    async def suspend_once(response):
        if not response["records"]:
            return await read_page(response)
        monkeypatch.setattr(_group_feed, "read_page", read_page)
        monkeypatch.setattr(_group_feed, "monotonic", time.monotonic)
        if is_removed:
            path = f"/v1/groups/{stage.group}/members/{consumer._feed._member}"
            await asyncio.to_thread(owner.request, "DELETE", path)
        page = await read_page(response)
        page.records[0]["value"] = "late"
        return page

    stage.create_topic(1)
    consumer, owner, read_page = stage.member(), Admin(key=stage.key("consume")), _group_feed.read_page
    monkeypatch.setattr(_group_feed, "read_page", suspend_once)
    monkeypatch.setattr(_group_feed, "monotonic", lambda: time.monotonic() - 60)
    with consumer:
        assert (next(iter(consumer)).value, len(stage.warnings("fenced"))) == ((0, 1) if is_removed else ("late", 0))
