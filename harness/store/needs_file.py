"""The file in a shrunk run that says which faults its finding needs."""

from __future__ import annotations

from pathlib import Path

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.findings import Needs, Symptom
from splitbrain.store.reading import read_json_file
from splitbrain.store.run_directory import RunDirectory

NEEDS = "needs.json"


class StoredNeeds(msgspec.Struct, frozen=True):
    """The finding that shrinking has kept, and what its experiments showed."""

    symptom: Symptom
    needs: Needs


def write_needs(run: Path, symptom: Symptom, needs: Needs) -> None:
    """Write the file into a run's directory. Raises: StoreError."""
    RunDirectory(run).write_json(NEEDS, msgspec.to_builtins(StoredNeeds(symptom, needs)))


def read_needs(run: Path) -> StoredNeeds | None:
    """Read the file; return None if the run is not a result of shrinking. Raises: UsageError."""
    file = run / NEEDS
    if not file.exists():
        return None
    try:
        return msgspec.convert(read_json_file(file), StoredNeeds)
    except msgspec.ValidationError as error:
        raise UsageError(f"{file} cannot be used: {error}", advice="delete it") from error
