"""Starting stress load, on this machine; needs no root."""

import time

import pytest

from splitbrain.cluster.agent import paths
from splitbrain.cluster.agent.faults import stress
from splitbrain.cluster.agent.tool import RefusedError

pytestmark = pytest.mark.linux

ASKED = {"layer": "x", "cpu_workers": 1, "memory_mb": 8, "io_workers": 1, "io_mb": 1, "limit_s": 60}


@pytest.fixture(autouse=True)
def _node(tmp_path, monkeypatch):
    for name in ("VOLATILE", "INTENT"):
        monkeypatch.setattr(paths, name, tmp_path / name.lower())
    monkeypatch.setattr(stress, "FILES", tmp_path / "files")
    paths.VOLATILE.mkdir()
    yield
    stress.heal(None)


@pytest.mark.thorough
@pytest.mark.forks
def test_late_start_of_the_load_is_awaited(monkeypatch):
    """This happens on a busy machine."""
    work = stress._work

    def work_late(request):
        time.sleep(0.5)
        work(request)

    monkeypatch.setattr(stress, "_work", work_late)
    used = stress.stress(ASKED)
    assert used["workers"] == 3
    assert used["cpu_s"] > 0
    assert used["memory_mb"] >= 8
    assert used["written_mb"] >= 1


@pytest.mark.thorough
@pytest.mark.forks
def test_worker_that_ends_at_once_is_an_error(monkeypatch):
    monkeypatch.setattr(stress, "_hold", lambda _size_mb: None)
    monkeypatch.setattr(stress, "_compute", lambda: time.sleep(60))
    # Only the worker's end may end the wait. Forks of pytest alone can hold gigabytes.
    monkeypatch.setattr(stress, "_available_mb", lambda: 10**9)
    monkeypatch.setattr(stress, "_FELT_LIMIT_S", 30)
    asked = {**ASKED, "memory_mb": 10**6}
    with pytest.raises(RefusedError, match="some of the load's 3 workers ended at once"):
        stress.stress(asked)
