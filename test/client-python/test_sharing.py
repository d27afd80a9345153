"""Callers that share a producer each learn the outcome of their own records. A compacted topic refuses keyless ones."""

import asyncio
import re
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from naru_client import AsyncJobQueue, AsyncProducer, AsyncWorker, JobQueue, NaruError, ProducerRecord, Worker
from stage import WAIT_S, in_thread, until

COUNT = 40
GOOD = [n for n in range(COUNT) if n % 5]


def key_of(n):
    return f"k{n}" if n in GOOD else None


def add_and_flush(producer, topic, n):
    producer.add(topic, n, key=key_of(n))
    producer.flush()


def in_transaction(producer, topic, n):
    with producer.transaction() as transaction:
        transaction.add(topic, n, key=key_of(n))


async def add_and_flush_async(producer, topic, n):
    await producer.add(topic, n, key=key_of(n))
    await producer.flush()


async def in_transaction_async(producer, topic, n):
    async with producer.transaction() as transaction:
        transaction.add(topic, n, key=key_of(n))


WRITES = {
    "send": lambda producer, topic, n: producer.send(topic, n, key=key_of(n)),
    "send_batch": lambda producer, topic, n: producer.send_batch(topic, [ProducerRecord(n, key=key_of(n))]),
    "schedule": lambda producer, topic, n: producer.schedule(topic, n, key=key_of(n), delay_ms=0),
    "add": add_and_flush,
    "transaction": in_transaction,
}
ASYNC_WRITES = {**WRITES, "add": add_and_flush_async, "transaction": in_transaction_async}


def expect_stored(stage, topic, values):
    until(lambda: len(stage.stored(topic)) >= len(values))
    assert sorted(stage.stored(topic)) == values


@pytest.mark.parametrize("write", WRITES)
def test_a_write_succeeds_for_exactly_the_threads_whose_records_are_stored(stage, write):
    stage.create_topic(cleanup="compact")
    with stage.producer() as producer, ThreadPoolExecutor(8) as pool:
        calls = [pool.submit(WRITES[write], producer, stage.topic, n) for n in range(COUNT)]
        assert [n for n, call in enumerate(calls) if call.exception(WAIT_S) is None] == GOOD
    expect_stored(stage, stage.topic, GOOD)


@pytest.mark.parametrize("write", ASYNC_WRITES)
def test_a_write_succeeds_for_exactly_the_tasks_whose_records_are_stored(stage, write):
    stage.create_topic(cleanup="compact")

    async def main():
        async with stage.producer(AsyncProducer) as producer:
            await producer.add(stage.topic, -1, key="parent")
            calls = [ASYNC_WRITES[write](producer, stage.topic, n) for n in range(COUNT)]
            return await asyncio.gather(*calls, return_exceptions=True)

    assert [n for n, result in enumerate(asyncio.run(main())) if not isinstance(result, NaruError)] == GOOD
    expect_stored(stage, stage.topic, [-1, *GOOD])


@pytest.mark.parametrize("write", ASYNC_WRITES)
def test_a_task_that_times_out_disturbs_no_other(stage, proxy, write):
    stage.create_topic(cleanup="compact")
    arrived, resume = proxy.hold("/records")

    async def main():
        async with stage.producer(AsyncProducer, brokers=proxy.url) as producer:
            first = asyncio.create_task(ASYNC_WRITES[write](producer, stage.topic, GOOD[0]))
            await asyncio.to_thread(arrived.wait, WAIT_S)
            others = asyncio.gather(*(ASYNC_WRITES[write](producer, stage.topic, n) for n in GOOD[1:]))
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(first, 0.01)
            resume.set()
            await others

    asyncio.run(main())
    expect_stored(stage, stage.topic, GOOD)


@pytest.mark.parametrize("earlier", [[], ["shares its request"]])
def test_an_add_that_is_cancelled_while_the_buffer_is_full_has_no_effect(stage, proxy, earlier):
    stage.create_topic()
    arrived, resume = proxy.hold("/records")

    async def main():
        async with stage.producer(AsyncProducer, brokers=proxy.url, buffer_bytes=1_000) as producer:
            await producer.add(stage.topic, "held")
            await asyncio.to_thread(arrived.wait, WAIT_S)
            for value in earlier:
                await producer.add(stage.topic, value)
            buffer = producer._writes.buffer
            adding = asyncio.create_task(producer.add(stage.topic, "x" * 1_000))
            await asyncio.to_thread(until, lambda: buffer._queued_count == len(earlier) + 2)
            adding.cancel()
            await asyncio.to_thread(until, lambda: buffer._queued_count == len(earlier) + 1)
            resume.set()

    asyncio.run(main())
    assert stage.stored() == ["held", *earlier]


@pytest.mark.parametrize("style", ["flush", "async", "async helpers"])
def test_exactly_the_jobs_whose_added_records_are_stored_complete(stage, style):
    stage.create_queue(COUNT, attemptsMax=1)
    stage.create_topic(topic=stage.output, cleanup="compact")
    is_async = style.startswith("async")
    producer = stage.producer(AsyncProducer) if is_async else stage.producer()

    async def with_helpers(job):
        await asyncio.gather(producer.add(stage.output, job.value, key=key_of(job.value)))
        await asyncio.gather(producer.flush())

    handler = {
        "flush": lambda job: add_and_flush(producer, stage.output, job.value),
        "async": lambda job: add_and_flush_async(producer, stage.output, job.value),
        "async helpers": with_helpers,
    }[style]
    work = stage.work(handler, AsyncWorker if is_async else Worker, concurrency=4)
    until(lambda: len(work.values) + len(work.failures) == COUNT)
    work.close()
    assert sorted(work.values) == sorted(stage.stored(stage.output)) == GOOD
    asyncio.run(producer.close()) if is_async else producer.close()


@pytest.mark.parametrize("kind", [Worker, AsyncWorker])
@pytest.mark.parametrize("fault", ["refusal", "outage"])
def test_a_job_of_a_worker_does_not_depend_on_records_that_it_has_not_flushed(stage, closed_url, caplog, kind, fault):
    stage.create_queue(3, attemptsMax=1)
    stage.create_topic(topic=stage.output, cleanup="compact")
    options = {"brokers": closed_url} if fault == "outage" else {}
    producer = stage.producer(AsyncProducer, **options) if kind is AsyncWorker else stage.producer(**options)
    work = stage.work(lambda job: producer.add(stage.output, job.value), kind)
    until(lambda: len(work.values) + len(work.failures) == 3)
    assert work.values == [0, 1, 2]
    if fault == "refusal":
        until(lambda: re.search(rf"flush\(\).*{stage.output}", caplog.text))
    with pytest.raises(NaruError, match="key-required" if fault == "refusal" else "close-incomplete"):
        closing = producer.close(timeout_ms=None if fault == "refusal" else 0)
        asyncio.run(closing)
    # The exit of the tests must not wait for the records.
    producer._writes.buffer._abandoned_sends = set(producer._writes.buffer._sends)


def test_only_a_job_that_has_added_nothing_raises_the_failure_that_an_earlier_job_has_left(stage):
    stage.create_queue(4, attemptsMax=1)
    stage.create_topic(topic=stage.output, cleanup="compact")
    producer = stage.producer()
    steps = [lambda: producer.add(stage.output, 0), lambda: add_and_flush(producer, stage.output, 1)]
    work = stage.work(lambda job: [*steps, producer.flush, producer.flush][job.value]())
    until(lambda: len(work.values) + len(work.failures) == 4)
    assert work.values == [0, 1, 3]


@pytest.mark.parametrize("kind", [JobQueue, AsyncJobQueue])
@pytest.mark.parametrize("flushes", [False, True])
def test_exactly_the_jobs_of_a_job_queue_whose_added_records_are_stored_complete(stage, kind, flushes):
    stage.create_topic(topic=stage.output, cleanup="compact")
    producer = stage.producer(AsyncProducer) if kind is AsyncJobQueue else stage.producer()
    values, failures = [], []
    options = {
        "concurrency": 4,
        "block": False,
        "on_completed": lambda _, job: values.append(job.value),
        "on_failed": lambda _, job: failures.append(job.value),
    }

    def handle(job):
        if flushes:
            return (ASYNC_WRITES if kind is AsyncJobQueue else WRITES)["add"](producer, stage.output, job.value)
        return producer.add(stage.output, job.value, key=key_of(job.value))

    def wait():
        until(lambda: len({*values, *failures}) == COUNT)

    async def main():
        async def handle_async(job):
            await handle(job)

        async with AsyncJobQueue(stage.topic) as queue:
            await queue.work(handle_async, **options)
            await asyncio.to_thread(wait)

    with JobQueue(stage.topic) as queue:
        for n in range(COUNT):
            queue.add(n)
        if kind is JobQueue:
            queue.work(handle, **options)
            wait()
        else:
            asyncio.run(main())
    assert sorted(values) == sorted(stage.stored(stage.output)) == GOOD


def test_a_job_that_handles_the_error_of_its_flush_completes(stage):
    stage.create_queue(1, attemptsMax=1)
    stage.create_topic(topic=stage.output, cleanup="compact")
    producer = stage.producer()

    def handle(_):
        with pytest.raises(NaruError):
            add_and_flush(producer, stage.output, 0)

    work = stage.work(handle)
    until(lambda: work.values or work.failures)
    assert work.values == [0]


def test_no_flush_of_another_caller_takes_a_failure_away_from_its_thread(stage):
    stage.create_topic(cleanup="compact")
    producer, has_added, may_flush = stage.producer(), threading.Event(), threading.Event()

    def add_and_flush_later():
        producer.add(stage.topic, 0)
        has_added.set()
        may_flush.wait(WAIT_S)
        producer.flush()

    owner = in_thread(add_and_flush_later)
    has_added.wait(WAIT_S)
    in_thread(add_and_flush, producer, stage.topic, 1).result(WAIT_S)
    assert in_thread(producer.flush).exception(WAIT_S).code == "key-required"
    producer.flush()
    may_flush.set()
    assert owner.exception(WAIT_S).code == "key-required"


@pytest.mark.parametrize("end", ["flush", "add and flush", "close"])
def test_the_main_thread_learns_of_the_failures_of_its_pool(stage, end):
    stage.create_topic(cleanup="compact")
    producer = stage.producer()
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda n: producer.add(stage.topic, n, key=key_of(n)), range(COUNT)))
        if end == "add and flush":
            producer.add(stage.topic, "last", key="last")
        with pytest.raises(NaruError, match="key-required"):
            producer.close() if end == "close" else producer.flush()


def test_a_task_learns_of_the_failures_of_tasks_that_have_ended_without_a_flush(stage):
    stage.create_topic(cleanup="compact")

    async def main():
        async with stage.producer(AsyncProducer) as producer:
            await asyncio.gather(*(producer.add(stage.topic, n) for n in range(2_100)))
            with pytest.raises(NaruError, match="key-required"):
                await add_and_flush_async(producer, stage.topic, 1)

    asyncio.run(main())


def test_a_flush_that_runs_in_a_task_of_its_own_raises_the_failure_of_its_parent_once(stage):
    stage.create_topic(cleanup="compact")
    producer = stage.producer(AsyncProducer)

    async def main():
        await producer.add(stage.topic, 0)
        assert in_thread(asyncio.run, producer.flush()).exception(WAIT_S).code == "key-required"
        with pytest.raises(NaruError, match="key-required"):
            await asyncio.create_task(producer.flush())
        await asyncio.create_task(producer.flush())

    asyncio.run(main())


def test_a_task_that_keeps_adding_lets_others_run_and_gathered_adds_keep_their_order(stage):
    stage.create_topic()

    async def main():
        async with stage.producer(AsyncProducer) as producer:
            other = asyncio.create_task(asyncio.sleep(0))
            for n in range(1_000):
                await producer.add(stage.topic, n)
            assert other.done()
            await asyncio.gather(*(producer.add(stage.topic, n) for n in range(1_000, 2_000)))

    asyncio.run(main())
    assert stage.stored() == list(range(2_000))


@pytest.mark.parametrize("adds", ["before", "after", "never"])
def test_a_flush_does_not_raise_the_failure_of_a_stranger_that_has_been_raised(stage, adds):
    stage.create_topic(cleanup="compact")

    async def fail(producer):
        await asyncio.gather(producer.add(stage.topic, 0), producer.add(stage.topic, 5))
        with pytest.raises(NaruError, match="key-required"):
            await producer.flush()

    async def main():
        async with stage.producer(AsyncProducer) as producer:
            failing = asyncio.create_task(fail(producer))
            if adds == "before":
                await producer.add(stage.topic, 1, key="k")
            await failing
            if adds == "after":
                await producer.add(stage.topic, 1, key="k")
            await producer.flush()

    asyncio.run(main())


def test_each_task_learns_of_the_failures_of_its_helper_tasks_although_another_flushes_first(stage):
    stage.create_topic(cleanup="compact")

    async def handle(producer, n, turn):
        await producer.add(stage.topic, -1, key="header")
        await asyncio.gather(producer.add(stage.topic, n, key=key_of(n)))
        async with turn:
            await producer.flush()

    async def main():
        turn = asyncio.Lock()
        async with stage.producer(AsyncProducer) as producer:
            return await asyncio.gather(*(handle(producer, n, turn) for n in range(COUNT)), return_exceptions=True)

    assert {n for n, result in enumerate(asyncio.run(main())) if result is None} <= set(GOOD)


def add_with_pool_and_flush(producer, topic, n, pool):
    producer.add(topic, -1, key="header")
    pool.submit(producer.add, topic, n, key=key_of(n)).result(WAIT_S)
    producer.flush()


@pytest.mark.parametrize("caller", ["job", "thread", "thread of another pool", "task"])
def test_a_caller_that_also_adds_learns_of_the_failures_of_a_pool_that_stays(stage, caller):
    stage.create_topic(topic=stage.output, cleanup="compact")
    producer = stage.producer()
    with ThreadPoolExecutor(2) as pool, ThreadPoolExecutor(4) as server:

        def handle(n):
            add_with_pool_and_flush(producer, stage.output, n, pool)

        async def handle_async(n):
            handle(n)

        if caller == "job":
            stage.create_queue(COUNT, attemptsMax=1)
            work = stage.work(lambda job: handle(job.value), concurrency=4)
            until(lambda: len(work.values) + len(work.failures) == COUNT)
            succeeded = work.values
        else:
            start = server.submit if caller == "thread of another pool" else in_thread
            run = (lambda n: asyncio.run(handle_async(n))) if caller == "task" else handle
            succeeded = [n for n in (0, 5) if start(run, n).exception(WAIT_S) is None]
    assert set(succeeded) <= set(GOOD)


def test_a_failure_that_no_flush_raises_is_logged_although_it_closely_follows_another(stage, caplog):
    stage.create_topic(cleanup="compact")
    producer = stage.producer()
    with pytest.raises(NaruError):
        add_and_flush(producer, stage.topic, 0)
    producer.add(stage.topic, 0)
    producer.add(stage.topic, 5)
    in_thread(add_and_flush, producer, stage.topic, 1).result(WAIT_S)
    pattern = rf"(\d+) records passed to add\(\) have failed.*{stage.topic}"
    until(lambda: sum(map(int, re.findall(pattern, caplog.text))) == 3)
