"""Traces, with OpenTelemetry's SDK and its instrumentation of aiohttp. Both are global, so they run in a child."""

import json

import pytest
from stage import WAIT_S, until

SETUP = """
    import json
    from concurrent.futures import ThreadPoolExecutor
    from opentelemetry import trace
    from opentelemetry.instrumentation.aiohttp_client import AioHttpClientInstrumentor
    from opentelemetry.sdk.trace import TracerProvider
    trace.set_tracer_provider(TracerProvider())
    AioHttpClientInstrumentor().instrument()
    new_trace = lambda: trace.get_tracer("test").start_as_current_span("request")
    current_id = lambda: str(trace.get_current_span().get_span_context().trace_id)
    producer = Producer()
"""


def run(stage, code):
    child = stage.spawn(SETUP + code)
    output, errors = child.communicate(timeout=WAIT_S)
    assert child.returncode == 0, errors
    return output


@pytest.mark.parametrize("kind", ["Worker", "AsyncWorker"])
def test_each_job_runs_in_the_trace_of_its_sender(stage, kind):
    stage.create_queue()
    code = f"""
    shared = AsyncProducer()
    paths = [
        lambda value: producer.send(topic, value),
        lambda value: producer.send_batch(topic, [ProducerRecord(value)]),
        lambda value: producer.schedule(topic, value, delay_ms=1),
        lambda value: asyncio.run(shared.send(topic, value)),
    ]
    def request(n):
        if n % 11 == 5:
            return paths[n % 4](None)
        with new_trace():
            paths[n % 4](current_id())
    list(ThreadPoolExecutor(220).map(request, range(220)))

    ran, worker = [], {kind}(topic, group, concurrency=200)
    def handle(job):
        ran.append([job.value, current_id()])
        if len(ran) == 220:
            worker.stop()
    async def handle_later(job):
        await asyncio.sleep(0.001)
        handle(job)
    with new_trace():
        worker.run(handle) if isinstance(worker, Worker) else asyncio.run(worker.run(handle_later))
    print(json.dumps(ran))
    """
    ran = json.loads(run(stage, code))
    assert sum(sender == handler for sender, handler in ran) == 200
    assert len({handler for _, handler in ran}) == 220


def test_a_trace_changes_neither_deduplication_nor_the_headers_of_the_caller(stage):
    stage.create_topic()
    code = """
    with new_trace():
        producer.send(topic, 1, headers={"traceparent": "own"})
        producer.send(topic, 2, headers={f"h{n}": "" for n in range(64)})
        Producer(tracing=False).send(topic, 3)
    for delay_ms in (600_000, 1):
        with new_trace():
            producer.send(topic, 4, idempotency_key="a")
            producer.schedule(topic, 5, schedule_id="b", delay_ms=delay_ms)
    """
    run(stage, code)
    until(lambda: 5 in stage.stored())
    parents = [record.headers.get("traceparent", "")[:3] for record in stage.reader(follow=False)]
    assert parents == ["own", "", "", "00-", "00-"]
