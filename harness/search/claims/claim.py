"""A claim: a failure as it is reported to the maintainers of a database.

It holds the failing run and the results of further experiments, and lists the evidence that is
still missing. `claim_page` writes it to a folder.
"""

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from splitbrain import catalog
from splitbrain.catalog.plugins import looks_like_file
from splitbrain.core.errors import HarnessError
from splitbrain.core.findings import Needs, Symptom
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Anomaly, Failure
from splitbrain.parallel.clusters.pool import Pool, perform_run
from splitbrain.runs.deadline import time_is_up
from splitbrain.runs.execute import execute
from splitbrain.runs.hosts.attached_service import is_attached
from splitbrain.shrinking.attempt_outcome import attempt_of
from splitbrain.util.masking import list_secrets

_CONNECTION_OPTIONS = ("port", "user", "database", "tls", "emulated")


@dataclass(frozen=True, slots=True, kw_only=True)
class Claim:
    """One anomaly of a stored run, and what further runs say about it."""

    checker: str
    anomaly: Anomaly
    run: RunResult
    needs: Needs | None = None
    """Which faults the failure needs, as shrinking showed; None if the run was not shrunk."""
    control: str | None = None
    """A sentence about a control run with the system's default options; see `control_of`."""

    @property
    def failure(self) -> Failure:
        return Failure(self.checker, self.anomaly.name)

    @property
    def plan(self) -> Plan:
        assert self.run.plan is not None
        return self.run.plan

    @property
    def documentation(self) -> str | None:
        """A link to the guarantees of the system, if it declares one."""
        system = catalog.system(self.plan.system, self.plan.options, seed=self.plan.seed)
        return system.documentation

    @property
    def own_files(self) -> Sequence[str]:
        """The user's plug-ins that the run needs."""
        names = dict.fromkeys(self.plan.names())
        return [name for name in names if looks_like_file(name.partition(":")[0])]

    @property
    def missing(self) -> Iterator[str]:
        """Yield what the evidence does not show."""
        if self.plan.crash_image is not None:
            yield "The crash is only modelled: no real fault has left these files."
        if self.needs is None:
            yield "No experiment has shown how often it occurs, or which faults it needs."
        elif not self.needs.is_decided:
            yield "The experiments were too few to show that it needs its faults."
        if self.own_files:
            yield f"This folder lacks the code of {', '.join(self.own_files)}. A replay needs it."
        if not self.anomaly.operations:
            yield "The checker names no single operations, so the transcript has only the faults."
        if not self.run.evidence.logs:
            yield "There are no logs of the database."
        if self.documentation is None:
            yield "The system names no documentation that makes the promise."
        yield "The public issues of the database have not been searched for this failure."


def control_of(claim: Claim, pool: Pool | None = None) -> str | None:
    """Run a failure again with the system's default options, and return the result in words.

    Return None if the failing run used the defaults already, if the system is attached (it was
    running before the test, so we cannot configure it), if the new run raises a `HarnessError`, or
    if time is up. Raises: KeyboardInterrupt.
    """
    plan = with_default_options(claim.plan)
    reset_options = ", ".join(name for name in claim.plan.options if name not in plan.options)
    if not reset_options or is_attached(plan) or time_is_up():
        return None
    try:
        result = perform_run(execute, plan, claim.run.path.parents[1], pool)
    except HarnessError:
        return None
    if result.interrupted and time_is_up():
        return None
    if result.interrupted:
        raise KeyboardInterrupt
    symptom = Symptom(claim.checker, claim.anomaly.name, claim.anomaly.signature)
    return (
        f"One run with the default of {reset_options}: {attempt_of(symptom, result).text(symptom)}."
    )


def with_default_options(plan: Plan) -> Plan:
    """Return a plan without the options that configure its system and have a default."""
    kept = {**plan.options}
    for name, value in plan.options.items():
        # Paths, URLs and logins say which system is tested, not how it is configured.
        if (
            "/" not in str(value)
            and name not in _CONNECTION_OPTIONS
            and not list_secrets(value, name)
        ):
            with contextlib.suppress(HarnessError):  # it has no default
                remaining = {other: item for other, item in kept.items() if other != name}
                # Creating the system fails if the option is required, which then stays.
                catalog.system(plan.system, remaining, seed=plan.seed)
                kept = remaining
    return replace(plan, options=kept)
