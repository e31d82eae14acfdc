"""Registers the suites' mark, which a project that runs them with `--pyargs` does not know."""

import pytest


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "slow(reason): takes minutes")
