"""The files that say which code a run has covered, and how often hunts have paused where.

A place is a location in the system's compiled code at which a thread can be paused. Coverage is
stored with each run. The counts of pauses are shared by all hunts of a system in a store.
"""

import contextlib
import fcntl
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path

import msgspec

from splitbrain.core.code_coverage import CodeCoverage
from splitbrain.core.run import Plan
from splitbrain.engine.store.run_directory import RunDirectory, family_of

CODE_COVERAGE = "code-coverage.json"
COUNTS = "thread-pauses.json"


def write_coverage(run: Path, coverage: CodeCoverage) -> None:
    """Write the file into a run's directory. Raises: StoreError."""
    RunDirectory(run).write(CODE_COVERAGE, msgspec.json.encode(coverage))


def read_coverage(run: Path) -> CodeCoverage | None:
    """Return which code a run has covered; None if it has not measured that."""
    with contextlib.suppress(OSError, msgspec.DecodeError):
        return msgspec.json.decode((run / CODE_COVERAGE).read_bytes(), type=CodeCoverage)
    return None


def read_counts(run: Path, plan: Plan) -> Mapping[str, int]:
    """Return the pauses of each place in the hunts of a run's store; none if that is unreadable."""
    with contextlib.suppress(OSError), _counts_file(run, plan).open("rb") as file:
        fcntl.flock(file, fcntl.LOCK_SH)
        return _decode_places(file.read())
    return {}


def add_counts(run: Path, plan: Plan, places: Iterable[str]) -> None:
    """Count further pauses. They only order the next ones, so a failure to write is ignored."""
    path = _counts_file(run, plan)
    with contextlib.suppress(OSError):
        path.parent.mkdir(exist_ok=True)
        with path.open("a+b") as file:
            fcntl.flock(file, fcntl.LOCK_EX)  # other workers of the hunt add theirs
            file.seek(0)
            counts = Counter(_decode_places(file.read())) + Counter(places)
            file.truncate(0)
            file.write(msgspec.json.encode(dict(counts)))


def _counts_file(run: Path, plan: Plan) -> Path:
    """Return STORE/SYSTEM-hunt/thread-pauses.json, whatever the workload of the run."""
    return family_of(run.parents[1], replace(plan, workload="hunt")) / COUNTS


def _decode_places(content: bytes) -> Mapping[str, int]:
    with contextlib.suppress(msgspec.DecodeError):
        return msgspec.json.decode(content, type=dict[str, int])
    return {}
