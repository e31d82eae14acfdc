"""A hunt for any kind of cluster, which ends with its first run in which a kill took hold."""

import json
import shutil
from pathlib import Path


def short_hunt() -> tuple[str, ...]:
    """Put the hunt's checker into the working directory, and return the hunt's options."""
    shutil.copy(Path(__file__).parents[1] / "testdata/plugins/never_killed.py", ".")
    return (
        *("--workload=register", "--nemesis=kill", "--checker=never_killed.py:NeverKilled"),
        *("--time-limit=8", "--rate=20", "--for=10m", "--fail-fast", "--no-shrink"),
        *("--workers=1", "--seed=1", "--json"),
    )


def assert_found(output: str) -> None:
    """Assert that such a hunt has reported its kill, and no failure of the harness."""
    lines = [line for line in output.splitlines() if line.startswith("{")]
    assert lines, output
    hunt = json.loads(lines[-1])
    assert hunt["faults"]["kill"] > 0, output
    assert "killed" in {failure["anomaly"] for failure in hunt["failures"]}, output
    assert all(failure["checker"] for failure in hunt["failures"]), output
