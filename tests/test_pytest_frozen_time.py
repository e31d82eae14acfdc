"""Tests that freeze time, or replace `datetime`."""

import subprocess
import sys
import time

import freezegun
import pytest

from splitbrain.pytest_plugin import Runner

PROGRAM = """
import datetime, pathlib, sys

class Fixed(datetime.datetime):
    pass

datetime.datetime = Fixed
from splitbrain import History, op
from splitbrain.core.literal_history import literal_history
from splitbrain.engine.store.parquet import read_parquet, write_parquet

path = pathlib.Path("history.parquet")
for history in (History.of([]), literal_history([op("write", "x", "long" * 2_000_000)])):
    write_parquet(history, path, {})
    assert list(read_parquet(path)[0]) == list(history)
assert "pandas" not in sys.modules
assert len(history.frame()) == 1 and datetime.datetime is Fixed
"""


@pytest.mark.thorough
def test_histories_are_stored_without_pandas_which_a_frame_loads_safely(tmp_path):
    subprocess.run([sys.executable, "-c", PROGRAM], cwd=tmp_path, check=True)


@pytest.mark.thorough
def test_time_is_frozen_for_the_test_but_not_for_splitbrain(tmp_path):
    from splitbrain.user_code.debug_clock import DEBUG_CLOCK

    runner = Runner(cluster="sim", store=tmp_path, seed=1)
    before_s = time.monotonic()
    with freezegun.freeze_time("1970-01-01"), runner.start(system="raft", load=False) as cluster:
        assert cluster.client(cluster.leader()).write("k", 1)
        cluster.wait_until(lambda: time.time() == time.monotonic() == 0)
        assert DEBUG_CLOCK.now_s() > before_s
    assert not runner.outcomes[0].result.path.name.startswith("1970")
