"""The run of a screening holds all its images, so it is kept only to explain a failure."""

from types import SimpleNamespace

import pytest

from splitbrain.engine.store.sweep_file import Outcome, Try
from splitbrain.search.sweep import screeners


@pytest.mark.parametrize("is_stopped", [True, False])
def test_a_cluster_that_ends_early_leaves_its_run_unless_the_sweep_was_stopped(
    tmp_path, monkeypatch, is_stopped
):
    monkeypatch.setattr(screeners, "make_restore_step", lambda *_: None)
    ending = Try(outcome=Outcome.UNKNOWN, text="the screening has ended")
    folder = tmp_path / "screening"
    folder.mkdir()
    bench = SimpleNamespace(folder=folder, is_stopped=lambda: is_stopped, run_test=lambda _: ending)
    bench.open_another = lambda: bench

    assert screeners.Screeners().screen(None, None, 1.0, bench) is ending
    assert folder.exists() is not is_stopped
