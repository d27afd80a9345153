"""`JobQueue` and `AsyncJobQueue`."""

import asyncio
import inspect
import json
import signal
import threading
from collections import OrderedDict
from contextvars import ContextVar
from datetime import UTC, datetime, timedelta

import pytest
from naru_client import Admin, AsyncJobQueue, JobFailedError, JobQueue, JobTimeoutError, NaruError, NonRetryableError
from naru_client._records import mark_of
from naru_client._results import decode_result, encode_result
from stage import WAIT_S, in_thread, until

WAIT_MS = int(WAIT_S * 1000)


@pytest.fixture
def queue(stage):
    opened = JobQueue(stage.topic)
    yield opened
    opened.close(timeout_ms=0)


def test_both_classes_have_the_same_methods():
    methods = [{name for name, _ in inspect.getmembers(kind) if name[0] != "_"} for kind in (JobQueue, AsyncJobQueue)]
    assert methods[0] == methods[1]


def test_a_job_runs_and_reports_its_progress_and_result(queue):
    seen, reports = threading.Event(), []

    def handle(job):
        job.report(50)
        assert seen.wait(WAIT_S)
        return [job.id, job.value]

    queue.work(handle, block=False)
    job = queue.add({"n": 2**70}, deliver_at=datetime.now(UTC) - timedelta(minutes=10))
    result = queue.result(job.id, wait_ms=WAIT_MS, on_progress=lambda value, _: (reports.append(value), seen.set()))
    assert (result, reports, job.duplicate) == ([job.id, {"n": 2**70}], [50], False)
    until(lambda: queue.get(job.id).state == "completed")
    assert queue.get("unknown") is None


def test_gets_a_purged_job_that_no_longer_holds_its_id(queue, stage):
    queue.configure()
    # A produced job holds its id only while it is unfinished.
    stage.admin.request("POST", f"/v1/topics/{stage.topic}/records", {"value": 1, "headers": {"job-id": "a"}})
    queue.purge()
    job = queue.get("a")
    assert (job.state, job.reason, job.value) == ("removed", "purged", 1)


def test_a_wait_ends_with_the_fate_of_its_job(queue):
    queue.configure(attempts_max=1, backoff_ms=[timedelta(seconds=1)])
    purged, delayed = queue.add_many([{"value": 1}, {"value": 2, "id": "later", "delay_ms": timedelta(hours=1)}])
    with pytest.raises(JobTimeoutError):
        queue.result(purged.id, wait_ms=10)
    assert (queue.counts().delayed, queue.get("later").state) == (1, "delayed")
    waits = [in_thread(queue.result, job.id) for job in (purged, delayed)]
    assert queue.cancel("later")
    queue.purge()
    assert [wait.exception(WAIT_S).reason for wait in waits] == ["purged", "cancelled"]
    with pytest.raises(NaruError, match="key-conflict") as conflict:
        queue.add_many([{"value": 3, "id": "later"}, {"value": 4, "id": "broken"}])
    assert conflict.value.outcome == "partial"

    fixed = threading.Event()

    def handle(job):
        if not fixed.is_set():
            raise NonRetryableError("no paper")
        return job.value

    queue.work(handle, block=False)
    with pytest.raises(JobFailedError, match="no paper"):
        queue.result("broken", wait_ms=WAIT_MS)
    until(lambda: [(job.id, job.value) for job in queue.dead()] == [("broken", 4)])
    fixed.set()
    assert queue.retry("broken")
    assert queue.result("broken", wait_ms=WAIT_MS) == 4
    assert queue.add(5, id="broken").duplicate


def test_concurrent_adds_keep_their_order_and_the_keys_of_their_callers(stage, queue, proxy):
    queue.configure()
    caller_key, allowed, refused = ContextVar("key"), stage.key("write"), stage.key("read")

    async def add(shared, value, key):
        caller_key.set(key)
        try:
            await shared.add(value)
        except NaruError as error:
            return error.code

    async def main():
        async with AsyncJobQueue(stage.topic, brokers=proxy.url, key=caller_key.get) as shared:
            # Equal keys need not be the same object.
            keys = [allowed, refused, refused, *(f"{allowed} " for _ in range(50)), refused, allowed]
            outcomes = await asyncio.gather(*(add(shared, n, key) for n, key in enumerate(keys)))
            assert outcomes == ["not-allowed" if key == refused else None for key in keys]

    asyncio.run(main())
    assert stage.stored() == [0, *range(3, 53), 54]
    assert proxy.count("/jobs") < 30


def test_a_failing_key_function_fails_only_the_add_of_its_caller(stage, queue):
    queue.configure()
    caller_key, allowed = ContextVar("key"), stage.key("write")

    async def add(shared, value):
        if value != 1:
            caller_key.set(allowed)
        return await shared.add(value)

    async def main():
        async with AsyncJobQueue(stage.topic, key=caller_key.get, timeout_ms=2_000) as shared:
            return await asyncio.gather(*(add(shared, n) for n in range(3)), return_exceptions=True)

    assert [isinstance(outcome, NaruError) for outcome in asyncio.run(main())] == [False, True, False]
    assert stage.stored() == [0, 2]


def test_concurrent_writes_to_a_schedule_apply_in_call_order(stage):
    async def main():
        async with AsyncJobQueue(stage.topic) as queue:
            _, existed = await asyncio.gather(queue.schedule("a", every="1h", value=1), queue.unschedule("a"))
            assert (existed, await queue.schedules()) == (True, [])

    asyncio.run(main())


def test_concurrent_adds_keep_their_order_and_fail_one_by_one(stage):
    async def main():
        async with AsyncJobQueue(stage.topic) as queue:
            adds = [queue.add(n, priority=2 if n == 3 else None) for n in range(20)]
            outcomes = await asyncio.gather(*adds, return_exceptions=True)
            assert [n for n, outcome in enumerate(outcomes) if isinstance(outcome, NaruError)] == [3]
            values = []

            async def handle(job):
                values.append(job.value)
                return job.value if job.batch is None else sum(one.value for one in job.batch)

            await queue.work(handle, block=False)
            assert await queue.result((await queue.add_batch([20, 22], final=0)).id, wait_ms=WAIT_MS) == 42
            assert values[:19] == [n for n in range(20) if n != 3]
            assert await queue.schedules() == []
            assert (await queue.schedule("often", every="1s", value="tick", attempts_max=1))["name"] == "often"
            await asyncio.to_thread(until, lambda: "tick" in values)
            assert [await queue.unschedule("often") for _ in range(2)] == [True, False]

    asyncio.run(main())


def test_the_habits_of_other_libraries_name_the_call_that_works(stage, queue):
    for call, advice in [
        (lambda: queue.add(print), "work()"),
        (lambda: queue.add("welcome", {"to": "ann"}), "one value"),
        (lambda: queue.add(1, countdown=5), "delay_ms"),
        (lambda: queue.add(1, job_id="a"), "Use id"),
        (lambda: queue.add(1, deliver_at=1_800_000_000), "milliseconds"),
        (lambda: queue.result("a", timeout=5), "wait_ms"),
        (lambda: asyncio.run(AsyncJobQueue(stage.topic).result("a", timeout=5)), "wait_ms"),
        (lambda: stage.producer().send(stage.topic, 1, delay_ms=5), "schedule("),
    ]:
        with pytest.raises((TypeError, ValueError)) as refused:
            call()
        assert advice in str(refused.value)


def test_sigterm_lets_the_jobs_of_every_queue_finish(stage, queue):
    queue.add(1, id="slow")
    child = stage.spawn("""
        def handle(job):
            print("started", flush=True)
            time.sleep(3)
            return "finished"

        JobQueue(topic).work(handle, block=False)
        JobQueue(topic + "-other").work(lambda job: print("serving", flush=True))
    """)
    JobQueue(f"{stage.topic}-other").add(1)
    assert {child.stdout.readline().strip() for _ in range(2)} == {"started", "serving"}
    child.send_signal(signal.SIGTERM)
    assert child.wait(WAIT_S) == 0
    assert queue.result("slow", wait_ms=0) == "finished"


@pytest.mark.parametrize("options", [{}, {"provisional_acks": False}])
def test_work_asks_for_provisional_acknowledgements_by_default(stage, proxy, options):
    with JobQueue(stage.topic, brokers=proxy.url) as queue:
        ids = [queue.add(n).id for n in range(3)]
        queue.work(lambda job: job.value, block=False, **options)
        assert [queue.result(one, wait_ms=WAIT_MS) for one in ids] == [0, 1, 2]
    assert (proxy.count("confirm=later") > 0) == (options == {})


@pytest.mark.parametrize(
    ("last", "code"), [("AsyncJobQueue(topic + '-other').work(handle)", 0), ("asyncio.sleep(600)", -15)]
)
def test_sigterm_ends_a_program_with_a_background_task(stage, queue, last, code):
    queue.add(1, id="slow")
    child = stage.spawn(f"""
        async def handle(job):
            print("started", flush=True)
            await asyncio.sleep(2)
            return "finished"

        async def main():
            await AsyncJobQueue(topic).work(handle, block=False)
            await {last}

        asyncio.run(main())
    """)
    assert child.stdout.readline().strip() == "started"
    child.send_signal(signal.SIGTERM)
    assert child.wait(WAIT_S) == code
    assert queue.get("slow").state == ("completed" if code == 0 else "in-flight")


def test_a_batch_follows_the_rules_for_ids(queue):
    assert queue.add(1, id=queue.add_batch([1], final=2).job_ids[0]).duplicate
    assert [queue.add_batch([1], final=2, id=one).duplicate for one in ["own"] * 2] == [False, True]
    queue.purge()
    with pytest.raises(NaruError, match="Use a new id"):
        queue.add_batch([1], final=2, id="own")


def test_an_added_job_names_the_call_that_replaces_the_get_of_celery(queue):
    with pytest.raises(AttributeError, match=r"Use queue.result\(job.id\)"):
        queue.add(1).get()


def test_a_requester_gets_the_state_of_its_job(stage, queue):
    queue.configure()
    grants = [{"actions": ["write"], "topics": [queue.name]}, {"actions": ["read"], "topics": [f"{queue.name}.*"]}]
    key = stage.admin.request("POST", "/v1/keys", {"name": f"requester-{queue.name}"[:60], "grants": grants})["key"]
    with JobQueue(queue.name, key=key) as requester:
        ids = [requester.add(1).id, requester.add(2, delay_ms=3_600_000).id]
        assert [(job.state, job.value) for job in map(requester.get, ids)] == [("waiting", None), ("delayed", None)]
        assert requester.get("unknown") is None
        queue.purge()
        assert (requester.get(ids[0]).state, requester.get(ids[0]).reason) == ("removed", "purged")


PENDING_CALLS = {
    "configure": lambda queue: queue.configure(attempts_max=2),
    "add": lambda queue: queue.add(1),
    "add_batch": lambda queue: queue.add_batch([1], final=2),
    "schedule": lambda queue: queue.schedule("hourly", every="1h", value=1),
}


@pytest.mark.parametrize("name", PENDING_CALLS)
def test_close_waits_for_a_pending_call_and_refuses_a_later_one(stage, proxy, name):
    queue = JobQueue(stage.topic, brokers=proxy.url)
    arrived, resume = proxy.hold("/v1/queues/")
    pending = in_thread(PENDING_CALLS[name], queue)
    assert arrived.wait(WAIT_S)
    closing = in_thread(queue.close)
    until(lambda: queue._is_closed)
    assert not closing.done()
    resume.set()
    closing.result(WAIT_S)
    pending.result(WAIT_S)
    with pytest.raises(NaruError, match="The queue is closed"):
        PENDING_CALLS[name](queue)


def test_close_ends_a_worker_that_is_starting_and_a_later_one(stage, proxy):
    queue = JobQueue(stage.topic, brokers=proxy.url)
    arrived, resume = proxy.hold("/queues/")
    working = in_thread(queue.work, lambda job: None)
    assert arrived.wait(WAIT_S)
    queue.close()
    assert working.result(WAIT_S) is None
    resume.set()
    assert in_thread(queue.work, lambda job: None).result(WAIT_S) is None


def test_a_close_from_a_handler_lets_the_other_running_jobs_use_the_queue(queue):
    has_started, has_closed = threading.Event(), threading.Event()

    def handle(job):
        if job.value == "slow":
            has_started.set()
            assert has_closed.wait(WAIT_S)
            return queue.add("next").duplicate
        assert has_started.wait(WAIT_S)
        queue.close()
        return has_closed.set()

    slow = queue.add("slow", attempts_max=1)
    queue.add("stop")
    queue.work(handle, concurrency=2)
    until(lambda: queue._is_closed)
    assert JobQueue(queue.name).result(slow.id) is False


def test_close_ends_a_wait_for_a_result(queue):
    waiting = in_thread(queue.result, queue.add(1).id)
    queue.counts()
    queue.close()
    with pytest.raises(NaruError, match="The queue is closed"):
        waiting.result(WAIT_S)


def test_a_repeated_batch_equals_the_first(queue):
    assert queue.add_batch([1], final=2, id="batch:b") == queue.add_batch([1], final=2, id="batch:b")


def test_a_decorator_and_an_async_handler_are_refused_with_the_call_that_works(queue):
    async def handle(job):
        pass

    with pytest.raises(AttributeError, match=r"Use work\(\)"):
        queue.task(handle)
    with pytest.raises(TypeError, match="AsyncJobQueue"):
        queue.work(handle)


@pytest.mark.parametrize("delay", [-5, timedelta(seconds=-1)])
def test_a_delay_that_has_passed_means_now(queue, delay):
    added = queue.add("late", delay_ms=delay)
    until(lambda: queue.get(added.id).state == "waiting")


def test_a_dict_subclass_that_looks_like_a_wrapper_stays_a_dict():
    for key in ("naru:bytes", "naru:not-stored", "naru:value"):
        assert decode_result(json.loads(encode_result(OrderedDict({key: "AA=="})))) == ({key: "AA=="}, None)


def test_bytes_get_no_mark_beside_a_content_type_in_any_case():
    assert list(mark_of(b"text", {"other": "a"})) == ["content-type"]
    assert mark_of(b"text", {"Content-Type": "text/csv"}) == {}


def test_the_retry_of_a_cancellation_by_an_admin_leaves_a_later_job_with_the_id(stage, queue, proxy):
    queue.add("first", id="one")
    proxy.once("/cancel", lambda: proxy.once("/cancel", add_second) or "lose")

    def add_second():
        queue.add("second", id="one", reuse_id=True)

    Admin(brokers=proxy.url).cancel_job(stage.topic, stage.topic, "one")
    job = queue.get("one")
    assert (job.state, job.value) == ("waiting", "second")
