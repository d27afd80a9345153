"""Buffered sends, keys, transactions, rebalances and models."""

import asyncio
import dataclasses
import enum
import gc
import re
import threading
import weakref
from datetime import date
from pathlib import Path

import pydantic
import pytest
from naru_client import (
    AsyncConsumer,
    AsyncProducer,
    AsyncWorker,
    GroupPartition,
    KeyStore,
    NaruError,
    Producer,
    Worker,
)
from stage import WAIT_S, in_thread, until


def test_added_records_keep_their_order_among_sends_and_use_one_id_for_each_request(stage, proxy):
    stage.create_topic()
    with stage.producer(brokers=proxy.url) as producer:
        for value in range(2_500):
            producer.add(stage.topic, value, key="k")
            if value == 1_200:
                proxy.once("/records", lambda: "lose")
        assert producer.send(stage.topic, 2_500).offset == 2_500
        producer.add(stage.topic, 2_501)
    assert stage.stored() == list(range(2_502))
    assert proxy.count("/records") - proxy.count("sendId") == 1


def test_add_waits_while_the_buffer_is_full(stage, proxy):
    stage.create_topic()
    producer, added = stage.producer(brokers=proxy.url, buffer_bytes=10_000), []
    arrived, resume = proxy.hold("/records")
    adding = in_thread(lambda: [added.append(producer.add(stage.topic, "x" * 1_000)) for _ in range(100)])
    assert arrived.wait(WAIT_S)
    until(lambda: len(added) >= 8)
    assert len(added) < 10
    resume.set()
    adding.result(WAIT_S)
    producer.flush()
    assert len(stage.stored()) == 100


def test_a_failure_of_added_records_is_logged_and_raised_once_by_flush_or_close(stage):
    stage.create_topic(cleanup="compact")
    producer = stage.producer()
    for end in (producer.flush, producer.close):
        for value in range(300):
            producer.add(stage.topic, value)
        with pytest.raises(NaruError) as caught:
            end()
        assert (caught.value.code, caught.value.outcome) == ("key-required", "none")
        producer.flush()
    assert "passed to add() have failed" in stage.warnings("key-required")[0]


def test_close_raises_if_its_timeout_leaves_added_records_unsent(stage, closed_url):
    producer = Producer(brokers=closed_url, delivery_timeout_ms=300)
    producer.add(stage.topic, 1)
    with pytest.raises(NaruError, match="1 records passed to add") as caught:
        producer.close(timeout_ms=0)
    assert (caught.value.code, caught.value.outcome) == ("close-incomplete", "unknown")
    with pytest.raises(NaruError):
        producer.flush()


def test_an_interrupt_leaves_a_with_block_although_added_records_are_unsent(stage, closed_url):
    with pytest.raises(KeyboardInterrupt), Producer(brokers=closed_url, delivery_timeout_ms=300) as producer:
        producer.add(stage.topic, 1)
        raise KeyboardInterrupt
    assert stage.warnings("close-incomplete")
    with pytest.raises(NaruError):
        producer.flush()


def test_a_transaction_does_not_overtake_added_records(stage):
    stage.create_topic()
    with stage.producer() as producer:
        for value in range(0, 20, 2):
            producer.add(stage.topic, value)
            with producer.transaction() as transaction:
                transaction.add(stage.topic, value + 1)
    assert stage.stored() == list(range(20))


def test_a_thread_that_outlives_the_target_of_its_process_stores_its_added_records(stage):
    stage.create_topic()
    child = stage.spawn("""
        import multiprocessing, threading, time
        late = threading.Thread(target=lambda: (time.sleep(0.3), Producer().add(topic, "late")))
        process = multiprocessing.get_context("fork").Process(target=late.start)
        process.start()
        process.join()
    """)
    assert child.wait(WAIT_S) == 0, child.stderr.read()
    assert stage.stored() == ["late"]


def test_a_process_and_its_children_each_store_their_own_added_records_when_they_exit(stage):
    stage.create_topic()
    child = stage.spawn(
        """
        import atexit, multiprocessing, warnings
        warnings.simplefilter("ignore", DeprecationWarning)
        producer = Producer()
        producer.add(topic, "parent")
        process = multiprocessing.get_context("fork").Process(target=producer.add, args=(topic, "process"))
        process.start()
        process.join()
        if (pid := os.fork()) == 0:
            producer.add(topic, "fork")
            sys.exit()
        os.waitpid(pid, 0)
        producer.add(topic, "last")
        """,
        first='import atexit; atexit.register(lambda: producer.add(topic, "handler"))',
    )
    assert child.wait(WAIT_S) == 0, child.stderr.read()
    assert sorted(stage.stored()) == ["fork", "handler", "handler", "last", "parent", "process"]


def test_the_workers_of_a_pool_store_their_added_records_and_still_end_when_it_is_terminated(stage):
    stage.create_topic()
    stage.create_topic(topic=stage.output)
    child = stage.spawn("""
        import multiprocessing, warnings
        import naru_client._record_buffer
        warnings.simplefilter("ignore", DeprecationWarning)
        naru_client._record_buffer.LINGER_S = 1_000
        producer, context = Producer(), multiprocessing.get_context("fork")
        is_busy = context.Event()

        def add(n):
            producer.add(topic, n)

        def keep_adding():
            producer.add(topic, 20)
            is_busy.set()
            while True:
                producer.add(f"{topic}-output", 0)
                time.sleep(0.001)

        with context.Pool(3) as pool:
            pool.map(add, range(20), 1)
            pool.apply_async(keep_adding)
            is_busy.wait()
    """)
    assert child.wait(WAIT_S) == 0, child.stderr.read()
    assert sorted(stage.stored()) == list(range(21))


def test_a_process_that_exits_without_a_broker_reports_its_added_records(stage, closed_url):
    child = stage.spawn(f"""
        import naru_client._record_buffer
        naru_client._record_buffer.EXIT_SILENCE_S = 0.1
        Producer(brokers="{closed_url}").add(topic, 1)
    """)
    assert "1 records passed to add() may be lost" in child.stderr.read()


def test_a_key_store_writes_on_conditions_and_lists_its_keys(stage):
    stage.create_topic(keyIndex="on")
    store = KeyStore(stage.topic)
    etag = store.put("a/b", {"n": 1}, if_absent=True)
    for condition in ({"if_absent": True}, {"if_match": '"0-0-0"'}):
        with pytest.raises(NaruError, match="precondition-failed"):
            store.put("a/b", 2, **condition)
    with pytest.raises(ValueError, match="if_match"):
        store.put("a/b", 2, if_match="")
    etag = store.append("a/b", [2, 3], if_match=etag, tags=["t"])
    store.put(b"\xff", b"\xfe")
    assert [store.get("a/b").value, store.get("a/b").etag, store.get(b"\xff").value] == [3, etag, b"\xfe"]
    assert {listed.key: listed.offset for listed in store.list()} == {"a/b": 2, b"\xff": 3}
    store.delete("a/b", if_match=etag)
    assert store.get("a/b") is None


def test_a_transaction_stores_all_of_its_records_or_none(stage):
    stage.create_topic()
    stage.create_topic(topic=stage.output)
    producer = stage.producer()
    with pytest.raises(ZeroDivisionError), producer.transaction() as transaction:
        transaction.add(stage.topic, "aborted")
        transaction.add(stage.output, 1 / 0)
    with producer.transaction() as transaction:
        for topic in (stage.topic, stage.output):
            transaction.add(topic, "committed")
    with pytest.raises(NaruError, match="closed"):
        transaction.add(stage.topic, "late")
    until(lambda: stage.stored() == stage.stored(stage.output) == ["committed"])


def test_transact_writes_each_output_once_although_commits_fail_and_members_change(stage, proxy):
    stage.create_topic(200, partitions=4)
    stage.create_topic(topic=stage.output)
    commits = iter(["lose", "refuse", None, "lose"])
    proxy.fault = lambda _: next(commits, None)
    # Each failed attempt ends its transaction, so the consumer must find out from the committed offsets.
    producer = Producer(brokers=proxy.url, delivery_timeout_ms=1)
    consumers = [stage.member(prefetch_records=10, key=None) for _ in range(2)]

    def double(batch, transaction):
        for record in batch:
            transaction.add(stage.output, record.value * 2)

    consumers[0].__enter__()
    running = [in_thread(consumers[0].transact, producer, double)]
    until(lambda: stage.committed() >= 20)
    running.append(in_thread(consumers[1].transact, producer, double))
    until(lambda: stage.committed() == 200)
    for consumer, done in zip(consumers, running, strict=True):
        consumer.stop()
        done.result(WAIT_S)
    until(lambda: len(stage.stored(stage.output)) >= 200)
    assert sorted(stage.stored(stage.output)) == list(range(0, 400, 2))


def test_transact_shrinks_its_batches_to_the_limit_of_a_proxy_and_raises_if_one_record_exceeds_it(stage, proxy):
    stage.create_topic(101)
    stage.create_topic(topic=stage.output)
    proxy.body_bytes_max = 20_000

    def pad(batch, transaction):
        for record in batch:
            transaction.add(stage.output, [record.value, "x" * (30_000 if record.value == 100 else 1_000)])

    with pytest.raises(NaruError, match="body-too-large"), stage.member(key=None) as consumer:
        consumer.transact(Producer(brokers=proxy.url), pad)
    until(lambda: len(stage.stored(stage.output)) >= 100)
    assert [value for value, _ in stage.stored(stage.output)] == list(range(100))


def test_transact_commits_nothing_of_a_batch_whose_handler_raises(stage):
    stage.create_topic(3)

    async def main():
        async with stage.member(kind=AsyncConsumer) as consumer:
            await consumer.transact(AsyncProducer(), lambda batch, transaction: 1 / 0)

    with pytest.raises(ZeroDivisionError):
        asyncio.run(main())
    assert stage.committed() == 0


@pytest.mark.parametrize("is_paused", [False, True])
def test_a_partition_moves_only_after_on_revoked_has_returned(stage, is_paused):
    stage.create_topic(partitions=2)
    events, is_revoking, may_release = [], threading.Event(), threading.Event()

    def on_revoked(partitions):
        is_revoking.set()
        may_release.wait(WAIT_S)
        events.append(("revoked", partitions))

    first = stage.member(on_assigned=lambda partitions: events.append(("first", partitions)), on_revoked=on_revoked)
    if is_paused:
        first.pause()
        stage.produce(range(10))
    reading = in_thread(list, first)
    until(lambda: events)

    async def note_assignment(partitions):
        events.append(("second", partitions))
        second.stop()

    async def join():
        async with second:
            async for _ in second:
                pass

    second = stage.member(kind=AsyncConsumer, on_assigned=note_assignment)
    joining = in_thread(asyncio.run, join())
    assert is_revoking.wait(WAIT_S)
    assert sorted(len(member["assignment"]) for member in stage.members()) == [0, 1]
    may_release.set()
    joining.result(WAIT_S)
    first.stop()
    assert reading.result(WAIT_S) == []
    moved = events[1][1]
    assert events[:3] == [
        ("first", [GroupPartition(stage.topic, n) for n in (0, 1)]),
        ("revoked", moved),
        ("second", moved),
    ]


def test_on_lost_gets_the_partitions_of_a_member_that_was_removed(stage):
    stage.create_topic(1)
    lost = []
    with stage.member(key=None, on_lost=lambda partitions: (lost.extend(partitions), consumer.stop())) as consumer:
        for _ in consumer:
            stage.admin.request("DELETE", f"/v1/groups/{stage.group}/members/{stage.members()[0]['member']}")
    assert lost == [(stage.topic, 0)]


def test_a_paused_member_gets_no_record_and_signals_progress_until_it_is_resumed(stage, proxy):
    stage.create_topic(3)
    consumer, values = stage.member(brokers=proxy.url), []

    def read():
        for record in consumer:
            values.append(record.value)
            if record.value == 0:
                consumer.pause()
            if record.value == 2:
                consumer.stop()

    reading = in_thread(read)
    until(lambda: proxy.count("/offsets") >= 2)
    assert (values, stage.committed()) == ([0], 1)
    consumer.resume()
    reading.result(WAIT_S)
    assert values == [0, 1, 2]


class Colour(enum.Enum):
    RED = "red"


class Line(pydantic.BaseModel):
    unit_price: float = pydantic.Field(alias="unitPrice")
    sizes: set[int]


@dataclasses.dataclass(slots=True)
class Order:
    day: date
    colour: Colour
    lines: list[Line]


def test_dataclasses_and_models_are_stored_as_values_and_results(stage):
    order = Order(date(2030, 1, 2), Colour.RED, [Line(unitPrice=2.5, sizes={1})])
    expected = {"day": "2030-01-02", "colour": "red", "lines": [{"unitPrice": 2.5, "sizes": [1]}]}
    stage.create_topic(topic=stage.output, keyIndex="on")
    stage.create_queue(results=stage.output)
    sent = stage.producer().send(stage.topic, order)
    stage.work(lambda job: Line.model_validate(job.value["lines"][0]), key=None)
    result = KeyStore(stage.output).wait_for_result(stage.topic, stage.group, sent)
    assert (stage.stored(), result.value) == ([expected], expected["lines"][0])


@pytest.mark.parametrize("kind", [Worker, AsyncWorker])
def test_the_variables_of_a_failed_handler_are_freed_after_on_failed_without_the_collector(stage, kind):
    class Large:
        pass

    stage.create_queue(3, attemptsMax=1)
    alive, seen = weakref.WeakSet(), []

    def fail(job):
        large = Large()
        alive.add(large)
        raise ValueError

    gc.disable()
    stage.cleanup.callback(gc.enable)
    stage.work(fail, kind, on_failed=lambda *_: seen.append(len(alive)))
    until(lambda: len(seen) == 3)
    until(lambda: not alive)
    assert min(seen) >= 1


def test_the_programs_of_the_guide_work(stage):
    guide = (Path(__file__).parents[2] / "docs/guides/python.md").read_text()

    def run(name, **topics):
        code = re.search(f"<!-- {name} -->\n```python\n(.*?)```", guide, re.DOTALL)[1]
        for example, topic in topics.items():
            code = code.replace(f'"{example}"', f'"{topic}"')
        return stage.spawn(code)

    assert run("python-buffered", readings=f"{stage.topic}-readings").stdout.read() == "stored\n"
    assert len(stage.stored(f"{stage.topic}-readings")) == 10_000
    stage.create_topic(topic=stage.output)
    stage.create_topic()
    stage.produce([{"item": "tea"}])
    run("python-transact", orders=stage.topic, bills=stage.output)
    until(lambda: stage.stored(stage.output) == [{"item": "tea"}])
