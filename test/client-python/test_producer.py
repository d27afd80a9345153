"""The promises of the guide for the producer, and for the retries that all classes share."""

import asyncio
import pickle
import socket
import threading
import time
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from uuid import UUID

import pytest
from naru_client import Admin, AsyncProducer, Consumer, NaruError, Producer, ProducerRecord, Worker
from stage import WAIT_S, in_thread, until


def failure_of(function, *args, **kwargs):
    with pytest.raises(NaruError) as raised:
        function(*args, **kwargs)
    return raised.value.code, raised.value.outcome


async def queue_behind_held_send(stage, proxy, values):
    """Holds the send of the first value at the proxy, and returns once the others wait behind it."""
    producer = stage.producer(AsyncProducer, brokers=proxy.url)
    arrived, resume = proxy.hold("/records")
    sends = [asyncio.create_task(producer.send(stage.topic, values[0]))]
    await asyncio.to_thread(arrived.wait, WAIT_S)
    sends += [asyncio.create_task(producer.send(stage.topic, value)) for value in values[1:]]
    await asyncio.sleep(0)
    assert stage.stored() == []
    return producer, sends, resume


def test_send_batch_returns_the_position_of_each_record(stage):
    stage.create_topic(partitions=3)
    sent = stage.produce(range(5_500))
    values = {(one.partition, one.offset): one.value for one in stage.reader(follow=False)}
    assert [values[at.partition, at.offset] for at in sent] == list(range(5_500))


def test_dates_decimals_and_uuids_are_stored_as_strings(stage):
    stage.create_topic()
    stage.produce([[datetime(2026, 1, 2, tzinfo=UTC), Decimal("1.10"), UUID(int=1)]])
    assert stage.stored() == [["2026-01-02T00:00:00+00:00", "1.10", "00000000-0000-0000-0000-000000000001"]]


def test_concurrent_sends_share_a_request_and_close_stores_them_in_order(stage, proxy):
    async def main():
        producer, sends, resume = await queue_behind_held_send(stage, proxy, range(200))
        resume.set()
        await producer.close()
        assert stage.stored() == list(range(200))
        assert [sent.offset for sent in await asyncio.gather(*sends)] == list(range(200))
        with pytest.raises(NaruError, match="closed"):
            await producer.send(stage.topic, 1)

    stage.create_topic()
    asyncio.run(main())
    assert len(proxy.paths) < 20


def test_a_record_that_the_broker_rejects_fails_alone(stage, proxy):
    async def main():
        _, sends, resume = await queue_behind_held_send(stage, proxy, [0, 1, "x" * 5_000, 2, 3])
        resume.set()
        return await asyncio.gather(*sends, return_exceptions=True)

    stage.create_topic(recordBytesMax=2_000)
    assert [getattr(one, "code", None) for one in asyncio.run(main())] == [None, None, "record-too-large", None, None]
    assert stage.stored() == [0, 1, 2, 3]


def test_a_cancelled_send_is_dropped_unless_it_is_in_flight_and_spares_the_others(stage, proxy):
    async def main():
        _, sends, resume = await queue_behind_held_send(stage, proxy, range(3))
        sends[0].cancel()
        sends[1].cancel()
        await asyncio.wait(sends[:2])
        assert stage.stored() == []
        resume.set()
        await asyncio.wait_for(sends[2], WAIT_S)

    stage.create_topic()
    asyncio.run(main())
    assert stage.stored() == [0, 2]


@pytest.mark.parametrize("value", [{1}, float("nan"), "\ud800", {"nested": b""}], ids=ascii)
def test_a_value_without_a_json_form_fails_its_batch_before_anything_is_sent(stage, proxy, value):
    records = [ProducerRecord(1), ProducerRecord(value)]
    assert failure_of(Producer(brokers=proxy.url).send_batch, stage.topic, records) == ("invalid-record", "none")
    assert proxy.paths == []


def test_a_batch_stops_at_its_first_failure_and_reports_a_partial_outcome(stage):
    stage.create_topic()
    assert failure_of(stage.produce, [0, "x" * 2**21, 2], key="k") == ("record-too-large", "partial")
    assert stage.stored() == [0]


def test_records_are_stored_once_although_a_response_is_lost(stage, proxy):
    stage.create_topic(partitions=3)
    producer = stage.producer(brokers=proxy.url)
    proxy.once("/records", lambda: "lose")
    assert not any(sent.duplicate for sent in producer.send_batch(stage.topic, map(ProducerRecord, range(9))))
    first, again = (producer.send(stage.topic, 9, idempotency_key="nine") for _ in range(2))
    assert (again.duplicate, again.offset) == (True, first.offset)
    assert sorted(stage.stored()) == list(range(10))


def test_a_rejected_retry_has_an_unknown_outcome(stage, proxy):
    proxy.once("/records", lambda: "lose")
    assert failure_of(Producer(brokers=proxy.url, key=stage.key("read")).send, stage.topic) == (
        "not-allowed",
        "unknown",
    )


def test_a_delayed_record_is_delivered_once_unless_it_is_cancelled(stage, proxy):
    stage.create_topic()
    producer = stage.producer(brokers=proxy.url)
    proxy.once("/records", lambda: "lose")
    producer.cancel(stage.topic, producer.schedule(stage.topic, "cancelled", delay_ms=600_000).id)
    assert stage.admin.request("GET", f"/v1/topics/{stage.topic}/scheduled")["scheduled"] == []
    proxy.once("/records", lambda: proxy.once("/records", lambda: until(stage.stored)) or "lose")
    producer.schedule(stage.topic, b"\xff", delay_ms=1)
    assert stage.stored() == [b"\xff"]


def test_a_cancellation_does_not_overtake_the_delayed_record(stage, proxy):
    stage.create_topic()
    producer = stage.producer(brokers=proxy.url)
    arrived, resume = proxy.hold("/records")
    in_thread(lambda: producer.schedule(stage.topic, 1, delay_ms=600_000, schedule_id="one"))
    arrived.wait(WAIT_S)
    cancelling = in_thread(producer.cancel, stage.topic, "one")
    time.sleep(0.3)
    assert proxy.count("/scheduled") == 0
    resume.set()
    cancelling.result(WAIT_S)


def test_a_send_fails_over_to_the_next_broker(stage, proxy, closed_url):
    stage.create_topic()
    assert stage.producer(brokers=[closed_url, proxy.url]).send(stage.topic).offset == 0


@pytest.mark.nightly
def test_a_send_abandons_a_hung_broker(stage, proxy):
    stage.create_topic()
    with socket.create_server(("127.0.0.1", 0)) as hung:
        brokers = [f"http://127.0.0.1:{hung.getsockname()[1]}", proxy.url]
        assert stage.producer(brokers=brokers, delivery_timeout_ms=15_000).send(stage.topic).offset == 0


@pytest.mark.nightly
def test_an_outage_causes_one_warning_and_each_send_waits_for_its_own_deadline(stage, closed_url):
    producer = Producer(brokers=closed_url, delivery_timeout_ms=5_000)

    def send_after(seconds):
        time.sleep(seconds)
        started = time.monotonic()
        return failure_of(producer.send, stage.topic), time.monotonic() - started >= 5

    for send in [in_thread(send_after, seconds) for seconds in range(3)]:
        assert send.result(WAIT_S) == (("delivery-timeout", "none"), True)
    assert sum(closed_url in message for message in stage.warnings("unreachable")) == 1


@pytest.mark.nightly
@pytest.mark.parametrize("unit", [b"\xff\x00", b"\x01\x02", "é"])
def test_a_record_of_10_mib_reaches_every_kind_of_reader(stage, unit):
    stage.create_topic(recordBytesMax=10 * 2**20)
    stage.admin.request("PUT", stage.queue_path, {})
    values = [unit * (5 * 2**20 - 100)] * 2
    stage.produce(values, key="k")
    options = {"value_format": "bytes" if isinstance(unit, bytes) else "auto"}
    stored = [record.value for record in stage.reader(follow=False, **options)]
    ann = stage.work(concurrency=2, **options)
    until(lambda: len(ann.values) == 2)
    with stage.member(**options) as member:
        assert all([stored == values, ann.values == values, next(iter(member)).value == values[0]])


def test_a_generic_post_is_not_repeated_after_a_lost_response(stage, proxy):
    stage.create_topic()
    proxy.once("/records", lambda: "lose")
    request = ("POST", f"/v1/topics/{stage.topic}/records", b"\xff")
    assert failure_of(Admin(brokers=proxy.url).request, *request) == ("unreachable", "unknown")
    until(lambda: stage.stored() == [b"\xff"])


def test_a_replaced_key_is_used_without_a_restart(stage, monkeypatch, tmp_path):
    stage.create_topic()
    keys = ["naru_wrong"]
    Producer(key=lambda: keys.pop() if keys else stage.key("write")).send(stage.topic)
    file = tmp_path / "key"
    file.write_text("naru_wrong\n")
    monkeypatch.setenv("NARU_KEY_FILE", str(file))
    producer = Producer()
    assert failure_of(producer.send, stage.topic) == ("token-invalid", "none")
    file.write_text(stage.key("write") + "\n")
    assert producer.send(stage.topic).offset == 1


def test_an_error_can_cross_to_another_process():
    error = NaruError("busy", "Busy", "unknown", True, {"status": 503})
    assert vars(pickle.loads(pickle.dumps(error))) == vars(error)


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda: Producer(brokers="localhost:7070"), "brokers"),
        (lambda: AsyncProducer(key=asyncio.sleep), "key"),
        (lambda: Producer().send(".."), "name"),
        (lambda: Producer().schedule("t"), "delay_ms"),
        (lambda: Producer().send_batch("t", [1]), "ProducerRecord"),
        (lambda: Consumer("t", record_keys=[]), "record_keys"),
        (lambda: Consumer("t", group="g", record_keys=["k"]), "record_keys"),
        (lambda: Admin().create_ticket("t", keys=[]), "keys"),
        (lambda: Admin().find_job("t", "q", object()), "job-id"),
        (lambda: Admin().request("GET", "v1/topics"), "path"),
        (lambda: Worker("t", "q", lease_ms=30), "lease_ms"),
        (lambda: Worker("t", "q").run(lambda job: (yield)), "generator"),
        (lambda: Worker("t", "q").run(lambda job, signal: None), "signal"),
    ],
)
def test_an_invalid_argument_is_named(call, message):
    with pytest.raises((TypeError, ValueError), match=message):
        call()


@pytest.mark.parametrize("closes_explicitly", [False, True])
def test_close_stores_the_sends_whose_tasks_have_not_started(stage, closes_explicitly):
    async def main():
        async with stage.producer(AsyncProducer) as producer:
            sends = [asyncio.create_task(producer.send(stage.topic, value)) for value in range(3)]
            if closes_explicitly:
                await producer.close()
        assert stage.stored() == [0, 1, 2]
        await asyncio.gather(*sends)

    stage.create_topic()
    asyncio.run(main())


def test_a_key_function_that_hangs_is_called_again(stage, monkeypatch):
    monkeypatch.setattr("naru_client._brokers.KEY_TIMEOUT_S", 0.5)
    stage.create_topic()
    key, resume = stage.key("write"), threading.Event()
    stage.cleanup.callback(resume.set)
    hangs = [resume.wait]
    producer = Producer(key=lambda: hangs.pop()() if hangs else key)
    assert in_thread(producer.send, stage.topic).result(WAIT_S).offset == 0


def test_schedule_accepts_a_time_that_was_computed_from_seconds(stage):
    stage.create_topic()
    at = int(time.time() + 3_600) * 1000
    assert stage.producer().schedule(stage.topic, deliver_at=at + 0.25).deliver_at == at + 1
    assert stage.producer().schedule(stage.topic, delay_ms=7_200_000.5).deliver_at > at


def test_a_time_can_be_a_datetime_a_timedelta_or_a_float(stage):
    stage.create_topic()
    producer, at = stage.producer(), int(time.time() + 3_600)
    moment = datetime.fromtimestamp(at, timezone(timedelta(hours=2)))
    for timestamp in (moment, at * 1000 - 0.5, 5.0):
        producer.send(stage.topic, timestamp=timestamp, ttl_ms=timedelta(hours=1))
    assert [record.timestamp for record in stage.reader(follow=False)] == [at * 1000, at * 1000, 5]
    assert producer.schedule(stage.topic, deliver_at=moment).deliver_at == at * 1000
    assert producer.schedule(stage.topic, delay_ms=timedelta(hours=2)).deliver_at > at * 1000


@pytest.mark.parametrize("name", ["timestamp", "ttl_ms", "deliver_at", "delay_ms"])
def test_an_invalid_time_names_its_argument(stage, name):
    write = getattr(Producer(), "send" if name in ("timestamp", "ttl_ms") else "schedule")
    seconds = [] if name.endswith("_ms") else [1_800_000_000.5]
    for value in (datetime(2030, 1, 1), "5", True, -1, float("nan"), float("inf"), *seconds):
        with pytest.raises(NaruError, match=f"^{name} must be"):
            write(stage.topic, **{name: value})


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_concurrent_send_does_not_overtake_part_of_a_large_batch(stage, proxy, monkeypatch, is_cancelled):
    async def main():
        producer, _, resume = await queue_behind_held_send(stage, proxy, [0])
        batch = asyncio.create_task(producer.send_batch(stage.topic, map(ProducerRecord, [1, 2, "x" * 240, 4])))
        last = asyncio.create_task(producer.send(stage.topic, 5))
        arrived, resume_batch = proxy.hold("/records")
        resume.set()
        await asyncio.to_thread(arrived.wait, WAIT_S)
        if is_cancelled:
            batch.cancel()
            await asyncio.wait([batch])
            assert stage.stored() == [0]
        resume_batch.set()
        await last
        assert await producer.send_batch(stage.topic, []) == []

    monkeypatch.setattr("naru_client._send_queue.REQUEST_BYTES_MAX", 250)
    stage.create_topic()
    asyncio.run(main())
    assert stage.stored() == ([0, 1, 2, 5] if is_cancelled else [0, 1, 2, "x" * 240, 4, 5])


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_a_large_batch_gives_way_to_a_send_that_would_time_out(stage, proxy, monkeypatch, is_cancelled):
    async def main():
        producer, _, resume = await queue_behind_held_send(stage, proxy, [0])
        batch = asyncio.create_task(producer.send_batch(stage.topic, map(ProducerRecord, [1, 2, 3])))
        overdue = asyncio.create_task(producer.send(stage.topic, "overdue"))
        for step in ("first part", "overdue send"):
            arrived, resume_next = proxy.hold("/records")
            resume.set()
            assert await asyncio.to_thread(arrived.wait, WAIT_S), step
            resume = resume_next
        if is_cancelled:
            batch.cancel()
            await asyncio.wait([batch])
        resume.set()
        await overdue
        assert is_cancelled or [sent.offset for sent in await batch] == [1, 3, 4]
        await producer.close()

    monkeypatch.setattr("naru_client._send_queue.REQUEST_RECORDS_MAX", 1)
    monkeypatch.setattr("naru_client._send_queue.PATIENCE_SHARE", 0)
    stage.create_topic()
    asyncio.run(main())
    assert stage.stored() == [0, 1, "overdue", *([] if is_cancelled else [2, 3])]


@pytest.mark.nightly
def test_each_part_of_a_batch_has_its_own_deadline_and_a_send_behind_it_keeps_its_own(stage, proxy, monkeypatch):
    monkeypatch.setattr("naru_client._send_queue.PATIENCE_SHARE", 1)
    monkeypatch.setattr("naru_client._send_queue.REQUEST_RECORDS_MAX", 1)
    stage.create_topic()
    producer = stage.producer(brokers=proxy.url, delivery_timeout_ms=4_000)
    arrived, resume = proxy.hold("/records")
    batch = in_thread(producer.send_batch, stage.topic, map(ProducerRecord, range(2)))
    arrived.wait(WAIT_S)
    behind = in_thread(failure_of, producer.send, stage.topic)
    time.sleep(3)
    proxy.fault = lambda _: "refuse"
    resume.set()
    assert behind.result(WAIT_S) == ("delivery-timeout", "none")
    proxy.fault = lambda _: None
    assert [sent.offset for sent in batch.result(WAIT_S)] == [0, 1]


def test_a_cancellation_by_debounce_name_waits_for_the_retry_of_its_record(stage, proxy):
    stage.create_topic()
    producer = stage.producer(AsyncProducer, brokers=proxy.url)
    proxy.once("/records", lambda: "refuse")

    async def book_and_cancel():
        booking = producer.schedule(stage.topic, 1, debounce="reminder", delay_ms=600_000)
        await asyncio.gather(booking, producer.cancel(stage.topic, "~debounce-reminder"))

    asyncio.run(book_and_cancel())
    assert stage.admin.request("GET", f"/v1/topics/{stage.topic}/scheduled?count=true")["count"] == 0
