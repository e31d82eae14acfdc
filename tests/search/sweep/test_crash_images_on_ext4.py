"""The model of power cuts leaves what a real ext4 leaves. `real_ext4.py` has the method."""

import json
import subprocess
import sys

import pytest
import real_ext4

from splitbrain.cluster.embedded.disk import disk_reason

pytestmark = [
    pytest.mark.embedded,
    pytest.mark.skipif(disk_reason() is not None, reason=str(disk_reason())),
]


@pytest.mark.parametrize(
    ("first", "count"),
    [
        pytest.param(10, 19, marks=pytest.mark.thorough, id="short"),
        pytest.param(
            100, 800, marks=pytest.mark.slow("CI has the same with fewer calls"), id="long"
        ),
    ],
)
def test_generated_calls_leave_the_modelled_files(tmp_path, first, count):
    script = (sys.executable, real_ext4.__file__, tmp_path, str(first), str(count))
    done = subprocess.run(("unshare", "--mount", *script), stdout=subprocess.PIPE, check=True)
    outcomes = json.loads(done.stdout)
    assert [outcome for outcome in outcomes if outcome.startswith("different")] == []
    assert outcomes["equal"] > 0.85 * sum(outcomes.values()), outcomes
