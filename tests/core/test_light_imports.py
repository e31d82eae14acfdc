"""Short histories are stored and numbered without pandas, which is slow to import."""

import subprocess
import sys

import numpy as np
import pandas as pd
import pytest

from splitbrain.checkers.shared.numbering import compact_integers

PROGRAM = """
import sys
from splitbrain.cli.main import run_command
assert run_command(["run", "--cluster=sim", "--seed=1", "--time-limit=2", "--nemesis=none"]) == 0
assert "pyarrow" in sys.modules and "pandas" not in sys.modules
"""


@pytest.mark.thorough
def test_a_run_does_not_import_pandas(tmp_path):
    subprocess.run([sys.executable, "-c", PROGRAM], cwd=tmp_path, check=True)


def test_sparse_values_are_numbered_as_pandas_does():
    items = np.random.default_rng(1).integers(-40, 40, 200) << 56
    codes, uniques = pd.factorize(items)
    numbers, limit = compact_integers(items, np.ones(len(items), np.bool_))
    assert (numbers.tolist(), limit) == ((codes + 1).tolist(), len(uniques) + 1)
