"""Reads and extends the TOML file in which a user accepts findings, so that they fail no hunt.

    [[finding]]
    name = "stale-after-clock-jump"
    reason = "leases rely on the wall clock"
    system = "mydb.py:MyDb"
    anomalies = ["linearizable: stale-read"]
    triggers = ["clock"]

Each entry is converted to a `KnownFinding`, the type that also describes the documented anomalies
of the included databases. The entry for a finding of a sweep has its test as `system`, and its
trials as `signatures`.
"""

import json
import re
from collections.abc import Sequence
from pathlib import Path

import msgspec

from splitbrain.analysis.consequences import LOST_OR_STALE, UNSYNCED
from splitbrain.core.bug import KnownFinding
from splitbrain.core.effects import Effect
from splitbrain.core.errors import UsageError
from splitbrain.core.findings import Trigger
from splitbrain.core.verdict import Failure, Severity, severity_of
from splitbrain.engine.report.output import write_text
from splitbrain.util.masking import mask_text
from splitbrain.util.text_files import decoded, parsed_toml, read_settings

_HEADING = "# Findings that hunts and sweeps count without failing. Delete each once it is fixed.\n"
SWEEP_CHECKER = "sweep"


class AcceptedFinding(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One `[[finding]]` table of the file."""

    name: str
    reason: str
    system: str
    anomalies: tuple[str, ...]
    triggers: tuple[Trigger, ...]
    """The accepted causes. With another one, the same anomaly is a new finding, unless `ANY` is
    listed."""
    signatures: tuple[str, ...] = ()
    """The accepted crashes, each identified by its message and perhaps its stack frames."""
    statement: str = ""
    """For a finding of a sweep, the statement that has failed. Without one, any is accepted."""
    avoid: tuple[Effect, ...] = ()
    """Effects of faults that most runs should avoid, so that they can find other bugs."""

    def __post_init__(self) -> None:
        if not self.reason.strip():
            raise ValueError("a finding needs a reason")
        if not (self.anomalies and self.triggers):
            raise ValueError("a finding needs at least one anomaly and one trigger")
        if not all(": " in name for name in self.anomalies):
            raise ValueError('write each anomaly with its checker, as "linearizable: stale-read"')

    def is_about(self, system: str) -> bool:
        """Return whether the entry is about a system, which is given as NAME or as FILE[:CLASS].

        Directories are ignored, since they differ between checkouts. Classes are compared only if
        both sides name one.
        """
        own_file, _, own_class = Path(self.system).name.partition(":")
        other_file, _, other_class = Path(system).name.partition(":")
        return own_file == other_file and (
            own_class == other_class or not (own_class and other_class)
        )

    def as_known_finding(self) -> KnownFinding:
        return KnownFinding(
            name=self.name,
            system=self.system,
            workload="",
            summary=self.reason,
            source="",
            node_count=1,  # it may occur with any number of nodes
            consequences=self._list_anomaly_names(),
            triggers=self.triggers,
            signatures=self.signatures,
        )

    def _list_anomaly_names(self) -> tuple[str, ...]:
        """Return the anomalies' names without their checkers, which differ between workloads."""
        texts = (*self.anomalies, *self._list_implied_anomalies())
        return tuple(Failure.parse(text).anomaly for text in texts)

    def _list_implied_anomalies(self) -> Sequence[str]:
        """Return further anomalies that an entry about lost or stale data also accepts.

        Each workload has its own names for such data, and one bug leads to all of them. Accepting
        stale data never accepts a loss. An entry with the trigger `ANY` gets no further names,
        since it would then hide unrelated bugs.
        """
        # `LOST_OR_STALE` lists these names. `UNSYNCED` also has those for total loss and for
        # diverged or stuck replicas, which may imply other anomalies but are never implied.
        severities = {_severity(name) for name in self.anomalies if name in UNSYNCED}
        if Trigger.ANY in self.triggers:
            return ()
        if Severity.LOST in severities:
            return LOST_OR_STALE
        if Severity.STALE in severities:
            # Milder severities have greater values, so this selects stale data and anything milder.
            return [name for name in LOST_OR_STALE if _severity(name) >= Severity.STALE]
        return ()


class _File(msgspec.Struct, forbid_unknown_fields=True):
    finding: tuple[AcceptedFinding, ...] = ()


def find_accepted_trial(
    entries: Sequence[AcceptedFinding], test: str, trial: str, symptom: str, statement: str = ""
) -> AcceptedFinding | None:
    """Return the entry that accepts this failure or omission of a sweep's trial."""
    for entry in entries:
        is_listed = any(matches_trial(pattern, trial) for pattern in entry.signatures)
        has_symptom = f"{SWEEP_CHECKER}: {symptom}" in entry.anomalies
        has_statement = entry.statement in ("", statement, mask_text(statement))
        if is_listed and has_symptom and has_statement and matches_trial(entry.system, test):
            return entry
    return None


def matches_trial(pattern: str, name: str) -> bool:
    """Return whether the name of a trial or a test fits a pattern, in which * is any text."""
    return re.fullmatch(".*".join(map(re.escape, pattern.split("*"))), name, re.DOTALL) is not None


def read_accepted(file: Path) -> Sequence[AcceptedFinding]:
    """Return the findings in a file. Raises: UsageError if it cannot be read, or has a mistake."""
    return _parse_findings(_read_text(file), file)


def add_accepted(file: Path, finding: AcceptedFinding) -> bool:
    """Append a finding to a file, whose comments stay. Return False if it is there already.

    Raises: UsageError for a file with a mistake, StoreError if it cannot be written.
    """
    text = _read_text(file) if file.exists() else _HEADING

    # An entry that differs only in its reason is a duplicate.
    earlier = (
        msgspec.structs.replace(item, reason=finding.reason) for item in _parse_findings(text, file)
    )
    if finding in earlier:
        return False
    text = f"{text.rstrip()}\n\n{as_toml(finding)}"
    # Validate the result: appending a table is invalid TOML if the file has `finding = []`.
    _parse_findings(text, file)
    write_text(file, text)
    return True


def as_toml(finding: AcceptedFinding) -> str:
    """Return a finding as a TOML table.

    Values are written as JSON, which is valid TOML once the control character DEL is escaped.
    """
    lines = [
        f"{name} = {json.dumps(value, ensure_ascii=False)}\n".replace("\x7f", r"\u007f")
        for name, value in msgspec.structs.asdict(finding).items()
        if value
    ]
    return "".join(["[[finding]]\n", *lines]).encode(errors="replace").decode()


def _severity(failure: str) -> Severity:
    return severity_of(Failure.parse(failure).anomaly)[0]


def _read_text(file: Path) -> str:
    try:
        return decoded(read_settings(file))
    except OSError as error:
        message = f"{file} cannot be read: {error.strerror}"
        raise UsageError(message, advice="`splitbrain accept` writes such a file") from error
    except UnicodeDecodeError as error:
        raise UsageError(f"{file} is not text", advice="save it as UTF-8") from error


def _parse_findings(text: str, file: Path) -> Sequence[AcceptedFinding]:
    try:
        return msgspec.convert(parsed_toml(text), _File).finding
    except (msgspec.ValidationError, ValueError, RecursionError) as error:
        advice = "correct it, or delete the finding and use `splitbrain accept` again"
        raise UsageError(f"{file}: {error}", advice=advice) from error
