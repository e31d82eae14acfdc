"""Skips a test that needs Cassandra's driver on a Python for which that has no build."""

import pytest

from splitbrain.core.errors import UsageError

REASON = "cassandra needs the Python package cassandra, which has no build for Python 3.15 yet"


@pytest.hookimpl(wrapper=True, trylast=True)
def pytest_runtest_call():
    try:
        return (yield)
    except UsageError as error:
        if str(error).startswith(REASON):
            pytest.skip(REASON)
        raise
