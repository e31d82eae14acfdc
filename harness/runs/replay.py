"""Repeats stored runs, and detects whether the repetition is identical.

A run in the simulator or in an emulated machine has a *trace hash*, a fingerprint of what happened
in it. Two runs with equal hashes are identical. Runs in real time have none.
"""

from dataclasses import dataclass, replace
from pathlib import Path

from splitbrain.core.errors import UsageError
from splitbrain.core.facts import Facts
from splitbrain.core.fault import Schedule
from splitbrain.core.run import FOR_FAILOVER, Plan, RunResult
from splitbrain.core.value import Value
from splitbrain.engine.store.result_file import result_if_readable
from splitbrain.engine.store.run_directory import OWN_MACHINE, load_run
from splitbrain.util.resource_limits import USUAL, within
from splitbrain.version import __version__

_HASH_SHOWN = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class RepeatedRun:
    """A stored run to be repeated."""

    path: Path
    """The directory of the stored run."""
    plan: Plan
    trace_hash: str | None
    """The hash that the repetition must produce. It is None if the stored run ran in real time, did
    not complete, or was made by another version of splitbrain than the one that will repeat it."""
    machine: Value = None
    """Identifies the emulated machine by its "image" and "sources"; None on other clusters."""
    file: Path | None = None
    """The exported file that it came from, if any."""
    other_version: str | None = None
    """The version of splitbrain that made it, unless that is this one."""
    former_schedule: Schedule | None = None
    """Its schedule, if this version may draw another one from its seed."""

    def keep_faults(self, plan: Plan) -> Plan:
        """Return a plan with the faults of the stored run, unless the user has changed it.

        Scenarios and the drawing `FOR_FAILOVER` follow the system, and never had fixed times.
        """
        follows_system = bool(plan.scenarios) or plan.drawing == FOR_FAILOVER
        lists_faults = plan.script is not None or bool(plan.kinds())
        if plan != self.plan or not self.former_schedule or follows_system or lists_faults:
            return plan
        return replace(plan, schedule=self.former_schedule, nemeses=self.former_schedule.kinds)

    def describe_other_version(self) -> str:
        """Return a message that the repetition is not exact, and how to get one that is."""
        return (
            f"release {self.other_version} made this run, so it is replayed with today's load "
            f"and rules; to repeat it exactly, install {self.other_version}"
        )

    def add_comparison_note(self, result: RunResult) -> RunResult:
        """Return the result, with a note whether the same plan produced the same trace hash."""
        stored_hash = self.trace_hash
        new_hash = result.trace_hash
        if result.plan != self.plan or result.interrupted or result.failure or new_hash is None:
            return result

        machine = Facts(result.evidence.facts).machine
        if new_hash == stored_hash:
            note = f"the same run as {(self.file or self.path).name}: the trace hashes are equal"
        elif isinstance(self.machine, dict) and machine != self.machine:
            note = _describe_other_machine(self.machine, machine)
        elif stored_hash is None:
            return result
        else:
            note = describe_hash_mismatch(stored_hash, new_hash)
        return replace(result, notes=(note,))


def load_replay(path: Path) -> RepeatedRun:
    """Read the plan of a stored run. Raises: UsageError if it is missing."""
    with within(USUAL, path):
        stored = load_run(path)

    if stored.plan is None:
        raise UsageError(f"{path}: plan.json is missing, so the run cannot be repeated")

    result = result_if_readable(stored.result)
    trace_hash = None
    if result is not None and result.failure is None and not result.interrupted:
        # Hashes are comparable only for the same code. A run that has recorded its emulated machine
        # is repeated with the code inside that machine, whichever version is installed now.
        is_same_code = result.version == __version__ or (path / OWN_MACHINE).exists()
        trace_hash = result.trace_hash if is_same_code else None

    version = __version__ if result is None else result.version
    return RepeatedRun(
        path=path,
        plan=stored.plan,
        trace_hash=trace_hash,
        machine=Facts(stored.evidence.facts).machine,
        other_version=None if version == __version__ else version,
        former_schedule=stored.schedule if stored.switches.drew_other_faults else None,
    )


def _describe_other_machine(before: Value, now: Value) -> str:
    """Return a message that a run cannot be the same, since it had another emulated machine."""
    assert isinstance(before, dict)
    assert isinstance(now, dict)
    if before.get("sources") != now["sources"]:
        reason = "splitbrain's sources have changed"
    elif before.get("image") != now["image"]:
        reason = "installed packages or QEMU have changed"
    else:
        reason = "the first one was removed"
    return f"not the same run: it took place in another emulated machine, since {reason}"


def describe_hash_mismatch(before: str, now: str) -> str:
    """Return a message that two executions of a plan were not identical."""
    return (
        f"the repeated run differs (trace hash {now[:_HASH_SHOWN]} instead of "
        f"{before[:_HASH_SHOWN]}): the system is not deterministic, or its code has changed"
    )
