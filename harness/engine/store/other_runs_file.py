"""The file in a failing run that says what other runs of its hunt or experiment have logged."""

from pathlib import Path

import msgspec

from splitbrain.core.clues import LogForms, OtherRuns
from splitbrain.core.errors import UsageError
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.util.untrusted_files import read_json_file

OTHER_RUNS = "other-runs.json"


def add_other_runs(run: Path, more: OtherRuns) -> None:
    """Add runs to the file in a run's directory. Raises: StoreError."""
    stored = read_other_runs(run)
    passing = LogForms.union((stored.passing, more.passing))
    failing = LogForms.union((stored.failing, more.failing))
    if passing.runs or failing.runs:
        data = msgspec.json.encode(OtherRuns(passing=passing, failing=failing))
        RunDirectory(run).write(OTHER_RUNS, data)


def read_other_runs(run: Path) -> OtherRuns:
    """Read the file. Without a usable one there are no other runs: no verdict depends on it."""
    try:
        if (run / OTHER_RUNS).is_file():
            return msgspec.convert(read_json_file(run / OTHER_RUNS), OtherRuns, str_keys=True)
    except OSError, UsageError, msgspec.ValidationError:
        pass
    return OtherRuns()
