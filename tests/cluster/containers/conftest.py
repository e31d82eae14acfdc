"""A container engine for tests, see `container_engine`."""

import contextlib
import functools
import os
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parent))

from container_engine import ContainerEngine, running_engine, why_none


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Run a test on the engines that its mark `containers` names, to keep CI short."""
    if "engine" in metafunc.fixturenames and (
        mark := metafunc.definition.get_closest_marker("containers")
    ):
        engines = mark.args or ("podman",)
        if os.environ.get("BOTH") and not mark.kwargs.get("only"):
            engines = ("podman", "docker")
        metafunc.parametrize("engine", engines, indirect=True)


@pytest.fixture(scope="session")
def engines() -> Iterator[Callable[[str], ContainerEngine]]:
    """Start each engine when it is first needed."""
    with contextlib.ExitStack() as stack:
        yield functools.cache(lambda name: stack.enter_context(running_engine(name)))


@pytest.fixture
def engine(engines, request: pytest.FixtureRequest) -> ContainerEngine:
    """A container engine; without its packages the test is skipped, except in CI."""
    reason = why_none()
    if reason is not None and "SPLITBRAIN_CI" not in os.environ:
        pytest.skip(reason)
    return engines(request.param)
