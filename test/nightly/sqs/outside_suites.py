"""A pytest plugin that adapts the suites of moto and kombu to a broker, and applies expected-failures.txt."""

import os
from pathlib import Path

import pytest

SUITE = os.environ["SQS_SUITE"]
ACCOUNT_ID = "000000000000"

if SUITE == "moto":
    import moto.core

    moto.core.DEFAULT_ACCOUNT_ID = ACCOUNT_ID


@pytest.fixture
def account_id():
    """Replaces moto's fixture, which calls STS."""
    return ACCOUNT_ID


def read_expected_failures():
    """Returns the reason for each listed test of this suite."""
    reasons, reason = {}, None
    for line in Path(__file__).with_name("expected-failures.txt").read_text().splitlines():
        if line.startswith("# "):
            reason = line[2:]
        elif line.startswith(f"{SUITE} "):
            reasons[line.split()[1]] = reason
    return reasons


def pytest_collection_modifyitems(items):
    reasons = read_expected_failures()
    unused = set(reasons)
    for item in items:
        for name in {item.name, item.originalname} & set(reasons):
            # A listed test that passes is reported as a failure, which keeps the list current.
            is_strict = not reasons[name].startswith("Timing:")
            item.add_marker(pytest.mark.xfail(reason=reasons[name], strict=is_strict))
            unused.discard(name)
    if unused and not os.environ.get("PYTEST_ADDOPTS"):
        raise pytest.UsageError(f"expected-failures.txt lists unknown tests: {sorted(unused)}")
