"""The plans of earlier findings, which hunts keep in STORE/known, for `hunt --known`.

That command runs each plan again, to see whether the bug is fixed. Each finding has one JSON file,
with the fields "checker", "anomaly" and "plan", and beside them those of `_Details`.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import msgspec

from splitbrain.core.bug import KnownFinding
from splitbrain.core.errors import UsageError
from splitbrain.core.findings import Needs, Symptom, Trigger
from splitbrain.core.run import Plan
from splitbrain.core.value import Value
from splitbrain.core.verdict import Failure
from splitbrain.engine.findings.matching import covers_symptom
from splitbrain.engine.store.run_directory import RunDirectory, plan_from_value, plan_to_value
from splitbrain.util.untrusted_files import named, read_json_file

_UNSAFE_IN_FILE_NAME = re.compile(r"[^A-Za-z0-9_.]+")


@dataclass(frozen=True, slots=True, kw_only=True)
class EarlierFinding:
    """A finding of an earlier hunt, with the smallest plan that is known to reproduce it."""

    file: Path
    """Where it is stored."""
    symptom: Symptom
    plan: Plan
    triggers: tuple[Trigger, ...] = ()
    needs: Needs | None = None
    """Which faults the failure needs, according to experiments; None if none were made."""
    consequences: tuple[Symptom, ...] = ()
    """The other symptoms that the run of this plan had for the same reason."""
    has_former_name: bool = False
    """Whether the finding keeps its name from release 0.6 or earlier.

    Those releases put a trigger into the name even if it was only suspected.
    """

    def is_accepted(self, accepted: Sequence[KnownFinding]) -> bool:
        """Return whether a hunt would accept a run that fails as this plan did.

        accepted: the findings that the user has accepted. Every symptom must be covered by one.
        """
        symptoms = (self.symptom, *self.consequences)
        # A signature identifies a crash by its message and innermost stack frames. An accepted
        # crash also covers an outage, but only in a run that has this crash.
        crashes = {symptom.signature for symptom in symptoms if symptom.signature}
        return all(
            any(covers_symptom(finding, symptom, self.triggers, crashes) for finding in accepted)
            for symptom in symptoms
        )


class _Details(msgspec.Struct):
    """The fields of a file that earlier releases did not write."""

    signature: str | None = None
    triggers: tuple[Trigger, ...] = ()
    needs: Needs | None = None
    consequences: tuple[Symptom, ...] = ()
    has_former_name: bool = True  # a file without this field is from such an earlier release


def locate_known_folder(store: Path) -> Path:
    """Return the directory of earlier findings."""
    return store / "known"


def write_earlier_finding(earlier: EarlierFinding) -> None:
    """Write the file of a finding, replacing an earlier one. Raises: StoreError."""
    details = _Details(
        earlier.symptom.signature,
        earlier.triggers,
        earlier.needs,
        earlier.consequences,
        earlier.has_former_name,
    )
    value: dict[str, Value] = {
        "checker": earlier.symptom.checker,
        "anomaly": earlier.symptom.anomaly,
        **msgspec.to_builtins(details),
        "plan": plan_to_value(earlier.plan),
    }
    RunDirectory(earlier.file.parent).write_concealed(earlier.file.name, value)


def locate_finding_file(store: Path, failure: Failure, plan: Plan, tag: str = "") -> Path:
    """Return the path STORE/known/SYSTEM-WORKLOAD-CHECKER-ANOMALY-TAG.json.

    failure: the pair of checker and anomaly.
    tag: a suffix that tells variants of one anomaly apart; see `Finding.tag`.
    """
    words = (Path(plan.system).stem, Path(plan.workload).stem, *failure, tag)
    name = "-".join(_UNSAFE_IN_FILE_NAME.sub("-", word).strip("-") for word in words if word)
    return locate_known_folder(store) / f"{name[:200]}.json"  # a file name has at most 255 bytes


def read_earlier_findings(store: Path, system: str) -> Sequence[EarlierFinding]:
    """Return the earlier findings of a system. Raises: UsageError for an unreadable file."""
    findings = []
    for file in sorted(locate_known_folder(store).glob("*.json")):
        value = read_json_file(file)
        if not isinstance(value, dict) or not {"checker", "anomaly", "plan"} <= value.keys():
            message = f"{file} is not a known failure: its checker, anomaly or plan is missing"
            raise UsageError(message)
        with named(file):  # adds the name of the file to errors
            plan = plan_from_value(value["plan"])
        try:
            details = msgspec.convert(value, _Details)
        except msgspec.ValidationError as error:
            raise UsageError(f"{file} is damaged: {error}", advice="delete it") from error
        if plan.system == system:
            fields = msgspec.structs.asdict(details)
            symptom = Symptom(str(value["checker"]), str(value["anomaly"]), fields.pop("signature"))
            findings.append(EarlierFinding(file=file, symptom=symptom, plan=plan, **fields))
    return findings
