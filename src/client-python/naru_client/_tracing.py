"""Carries the OpenTelemetry trace of a sender to the handler of its job, in the headers of W3C Trace Context.

The client uses the API only if the application has imported it. A failure of tracing never fails a record or a job.
"""

import contextlib
import dataclasses
import importlib
import sys
from collections.abc import Iterator
from typing import Any

from ._errors import PostponeError
from ._job import Job
from ._records import ProducerRecord

# A record with more headers has no room for the trace, and for the headers that the broker may add.
HEADERS_MAX = 60
HEADERS_BYTES_MAX = 6 * 1024
TRACESTATE_CHARS_MAX = 512


def has_opentelemetry() -> bool:
    return "opentelemetry.trace" in sys.modules


def _api(name: str) -> Any:
    return importlib.import_module(f"opentelemetry.{name}")


def _propagator() -> Any:
    return _api("trace.propagation.tracecontext").TraceContextTextMapPropagator()


def add_current_trace(record: ProducerRecord) -> ProducerRecord:
    """Returns the record with the caller's trace in its headers, unless it has its own trace or no room for one."""
    with contextlib.suppress(Exception):
        trace: dict[str, str] = {}
        _propagator().inject(trace)
        if len(trace.get("tracestate", "")) > TRACESTATE_CHARS_MAX:
            del trace["tracestate"]
        headers = record.headers or {}
        size = sum(len((name + value).encode()) for name, value in headers.items())
        has_room = len(headers) <= HEADERS_MAX and size <= HEADERS_BYTES_MAX
        if trace and has_room and "traceparent" not in map(str.lower, headers):
            return dataclasses.replace(record, headers={**trace, **headers})
    return record


def leave_trace() -> None:
    """Ends tracing in a task whose requests callers share. The broker would give its trace to records without one."""
    if has_opentelemetry():
        with contextlib.suppress(Exception):
            context = _api("context")
            context.attach(context.Context())
            context.attach(context.set_value(context._SUPPRESS_INSTRUMENTATION_KEY, True))


@contextlib.contextmanager
def consumer_span(job: Job) -> Iterator[None]:
    """Runs a handler in a span whose parent is the sender. The handler must have its own copy of the context."""
    span: Any = None
    with contextlib.suppress(Exception):
        trace, context = _api("trace"), _api("context")
        parent = _propagator().extract(job.headers, context.Context())
        sender = trace.get_current_span(parent).get_span_context()
        attributes = {
            "messaging.system": "naru",
            "messaging.operation.name": "process",
            "messaging.operation.type": "process",
            "messaging.destination.name": job.topic,
            "messaging.destination.subscription.name": job.queue,
            "messaging.message.id": f"{job.partition}:{job.offset}",
        }
        links = [trace.Link(sender)] if sender.is_valid else []
        tracer = trace.get_tracer("naru-client")
        span = tracer.start_span(f"process {job.topic}", parent, trace.SpanKind.CONSUMER, attributes, links)
        context.attach(trace.set_span_in_context(span))
    try:
        yield
    except BaseException as error:
        if span is not None and not isinstance(error, PostponeError):
            with contextlib.suppress(Exception):
                span.set_status(trace.StatusCode.ERROR)
                span.record_exception(error)
        raise
    finally:
        if span is not None:
            with contextlib.suppress(Exception):
                span.end()
