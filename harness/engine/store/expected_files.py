"""Finds evidence files of a run that are missing or were cut, without reading the whole run."""

import os
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import ExpectedEvidence
from splitbrain.core.journal import MAGIC, MARK, Phase, read_record
from splitbrain.core.names import file_name
from splitbrain.util.untrusted_files import read_json_file

HEAD_BYTES = 256 * 1024
"""The record of the phase "setup", which lists the evidence that the run will collect, is searched
for in this many bytes at the start of a journal."""

TAIL_BYTES = 64 * 1024
"""The record of the final phase, "done", is searched for in this many bytes at the end."""

USUAL_BYTES = 4 * 1024
"""Both searches first read only this many bytes. That usually suffices, and makes listing thousands
of runs faster."""

SIZES = "sizes.json"
"""The file with the size of each evidence file, by its path in the run directory."""


def expected_files(run: Path) -> Sequence[Sequence[str]]:
    """Return the evidence files that a run directory must have, each with its possible names.

    Empty for a run that does not record them, as in earlier releases.
    """
    expected = _read_expected_evidence(run / "journal")
    if expected is None:
        return ()

    files = [["facts.json"], ["checkers.json"]]
    if expected.dumps:
        files.append(["dumps.json"])
    files += [[f"traces/{file_name(node)}.jsonl"] for node in expected.traces]
    for log in expected.logs:
        stem = f"logs/{file_name(log.node)}/{file_name(log.daemon)}"
        files.append([f"{stem}.log", f"{stem}.cut"])  # an incomplete log is stored as ".cut"
    return files


def lost_evidence(run: Path, expected: Sequence[Sequence[str]]) -> Iterator[str]:
    """Yield a line for what is missing from a run directory, and for each changed file."""
    sizes = evidence_sizes(run)
    missing = [
        names[0]
        for names in expected
        if not any(name in sizes or (run / name).exists() for name in names)
    ]
    if not _has_end(run / "journal"):
        missing.append("the end of the journal")
    if missing:
        yield f"missing: {', '.join(missing)}"
    yield from (f"{name} {difference}" for name, difference in _changes(run, sizes).items())


def evidence_sizes(run: Path) -> dict[str, int]:
    """Return the size of each trace, log and dump in a run directory, by its path there."""
    root = f"{run}/"  # strings, since paths take much longer for thousands of runs
    files = [f"{root}dumps.json"] if (run / "dumps.json").is_file() else []
    for folder, _, names in (*os.walk(f"{root}traces"), *os.walk(f"{root}logs")):
        files += [f"{folder}/{name}" for name in names]
    return {file.removeprefix(root): os.stat(file).st_size for file in sorted(files)}  # noqa: PTH116


def disk_bytes(run: Path) -> int:
    """Return the disk space of a run's journal, traces, logs and dumps.

    This counts allocated blocks, so a sparse file takes less than its size.
    """
    return sum((run / name).lstat().st_blocks * 512 for name in ("journal", *evidence_sizes(run)))


def changed_files(run: Path) -> Mapping[str, str]:
    """Return the evidence files whose size has changed since they were written, and how.

    Empty for a run that does not record sizes, as in earlier releases.
    """
    return _changes(run, evidence_sizes(run))


def _changes(run: Path, sizes: Mapping[str, int]) -> Mapping[str, str]:
    """Describe each file whose present size differs from the one recorded in `SIZES`."""
    try:
        recorded = read_json_file(run / SIZES)
    except UsageError:
        return {}
    return {
        name: f"has {sizes[name]} bytes instead of {size}"
        for name, size in (recorded.items() if isinstance(recorded, dict) else ())
        if name in sizes and sizes[name] != size
    }


def _has_end(journal: Path) -> bool:
    """Return whether the last phase in a journal is "done"."""
    return any(_last_phase(journal, size) == "done" for size in (USUAL_BYTES, TAIL_BYTES))


def _last_phase(journal: Path, size: int) -> str | None:
    """Return the last phase within the last bytes of a journal."""
    try:
        with journal.open("rb") as file:
            file.seek(max(0, journal.stat().st_size - size))
            tail = file.read(size)
    except OSError:
        return None

    # Search backwards for the mark that begins each record. Where the same bytes occur by chance,
    # no record can be parsed.
    offset = len(tail)
    while (offset := tail.rfind(MARK, 0, offset)) >= 0:
        parsed = read_record(tail, offset)
        if parsed is not None and isinstance(parsed[0], Phase):
            return parsed[0].name
    return None


def _read_expected_evidence(journal: Path) -> ExpectedEvidence | None:
    setup = _read_setup_phase(journal, USUAL_BYTES) or _read_setup_phase(journal, HEAD_BYTES)
    try:
        value = None if setup is None else setup.expected
        return None if value is None else ExpectedEvidence.from_value(value)
    except UsageError:
        return None


def _read_setup_phase(journal: Path, size: int) -> Phase | None:
    """Return the phase "setup" if it is within the first bytes of a journal."""
    try:
        with journal.open("rb") as file:
            head = file.read(size)
    except OSError:
        return None
    offset = len(MAGIC)
    while (parsed := read_record(head, offset)) is not None:
        record, offset = parsed
        if isinstance(record, Phase) and record.name == "setup":
            return record
    return None
