"""The fixtures. NARU_SERVER and NARU_KEY_FILE name the brokers and their admin key, as contract.test.ts sets them."""

import contextlib
import os
import socket

import pytest
from faulty_proxy import FaultyProxy
from patience import raise_time_limits
from stage import Stage


@pytest.fixture(autouse=True)
def time_limits(request, monkeypatch):
    if request.node.get_closest_marker("nightly") is None:
        raise_time_limits(monkeypatch.setattr)


@pytest.fixture
def stage(caplog):
    with contextlib.ExitStack() as cleanup:
        yield Stage(cleanup, caplog)


@pytest.fixture
def proxy():
    with FaultyProxy(os.environ["NARU_SERVER"].split(",")[0]) as server:
        yield server
        server.shutdown()


@pytest.fixture
def closed_url():
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{held.getsockname()[1]}"
