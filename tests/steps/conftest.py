from functools import partial

import pytest

from splitbrain.pytest_plugin import Runner


@pytest.fixture
def runner(tmp_path):
    return Runner(cluster="sim", store=tmp_path / "store", seed=1, test="test_it.py::test_it")


@pytest.fixture
def start(runner):
    """Starts a simulated Raft of three nodes."""
    return partial(runner.start, system="raft", nodes=3)
