"""The file in a shrunk run that says which faults its finding needs, and what was shrunk."""

import hashlib
from collections.abc import Iterator
from pathlib import Path

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.findings import Needs, Symptom
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.util.untrusted_files import read_json_file

NEEDS = "needs.json"


class Origin(msgspec.Struct, frozen=True):
    """The run and the anomaly that a shrink started from. It has no path, since stores move."""

    run: str
    """The name of the run's directory."""
    plan_sha256: str
    """Copies of different runs may have the same name."""
    symptom: Symptom


class StoredNeeds(msgspec.Struct, frozen=True, omit_defaults=True):
    """The finding that shrinking has kept, and what its experiments showed."""

    symptom: Symptom
    needs: Needs
    origin: Origin | None = None
    """None if the shrink was interrupted, or made by an earlier release."""


def origin_of(run: Path, symptom: Symptom) -> Origin | None:
    """Return the origin of a shrink that starts from this run; None if its plan is unreadable."""
    try:
        plan = msgspec.json.encode(read_json_file(run / "plan.json"))
    except OSError, UsageError:
        return None
    return Origin(run.resolve().name, hashlib.sha256(plan).hexdigest(), symptom)


def write_needs(run: Path, symptom: Symptom, needs: Needs, origin: Origin | None = None) -> None:
    """Write the file into a run's directory. Raises: StoreError."""
    RunDirectory(run).write_json(NEEDS, msgspec.to_builtins(StoredNeeds(symptom, needs, origin)))


def read_needs(run: Path) -> StoredNeeds | None:
    """Read the file; return None if the run is not a result of shrinking. Raises: UsageError."""
    file = run / NEEDS
    if not file.exists():
        return None
    try:
        return msgspec.convert(read_json_file(file), StoredNeeds)
    except msgspec.ValidationError as error:
        raise UsageError(f"{file} cannot be used: {error}", advice="delete it") from error


def finished_shrink(store: Path, run: Path, symptom: Symptom) -> tuple[Path, StoredNeeds] | None:
    """Return the latest result of shrinking this anomaly of a run; None if the store has none.

    If that result was shrunk further, the last one in the chain is returned.
    """
    by_origin = {stored.origin: (path, stored) for path, stored in _finished_shrinks(store)}
    smallest = None

    # Each link of the chain is removed as it is followed, so that a cycle cannot loop forever.
    while smaller := by_origin.pop(origin_of(run, symptom), None):
        smallest = smaller
        run = smaller[0]
        symptom = smaller[1].symptom
    return smallest


def _finished_shrinks(store: Path) -> Iterator[tuple[Path, StoredNeeds]]:
    """Yield the oldest first: the name of a run begins with its time."""
    for file in sorted(store.glob(f"*/*/{NEEDS}"), key=lambda file: file.parent.name):
        try:
            stored = read_needs(file.parent)
        except UsageError:  # a damaged run must not hide the others
            continue
        if stored is not None and stored.origin is not None:
            yield file.parent, stored
