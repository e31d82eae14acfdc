"""Reruns the plan of a finding for a regression test, to see whether it still fails.

If the cluster needs a private network that this process cannot enter, a child process does that
(see `from_python.py`). The request and the answer, a `Recheck` or an error message, are pickled.
"""

from __future__ import annotations

import os
import pickle
import sys
import tempfile
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from splitbrain.cli.from_python import call_main, needs_own_program
from splitbrain.cli.machine import enter_network, kind_of, prepare_machine
from splitbrain.cli.output import print_line
from splitbrain.core.errors import HarnessError
from splitbrain.core.findings import Symptom, Tally
from splitbrain.core.run import Plan
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.util.signals import note_interruptions

if TYPE_CHECKING:
    from splitbrain.shrinking.recheck import Recheck


@dataclass(frozen=True, slots=True)
class RecheckRequest:
    """The arguments of `recheck`."""

    plan: Plan
    symptom: Symptom
    measured: Tally | None
    """How often the plan failed while it was being shrunk, such as in 3 of 10 runs; None if it was
    not shrunk. This decides how many runs must pass before the finding counts as gone."""
    store: Path
    time_limit_s: float | None
    workers: int


def recheck_with(request: RecheckRequest) -> Recheck:
    """Perform the runs of a request. Raises: HarnessError if its plan cannot be used."""
    if not needs_own_program(request.plan.cluster):
        return _recheck_here(request)
    with tempfile.TemporaryDirectory(prefix="splitbrain-") as folder:
        request_file = Path(folder, "request")
        answer_file = Path(folder, "answer")
        request_file.write_bytes(pickle.dumps(request))
        call_main(__name__, answer_file, [str(request_file)])  # runs `main` below in a child
        answer: Recheck | str = pickle.loads(answer_file.read_bytes())
    if isinstance(answer, str):
        raise HarnessError(answer)
    return answer


def _recheck_here(request: RecheckRequest) -> Recheck:
    plan = request.plan
    cluster_kind = kind_of(plan.cluster)
    # Tests of earlier releases have paths such as tests/../bin, and hosts have no folder `tests`.
    mounts = tuple(map(os.path.normpath, plan.mounts))
    plan = replace(plan, home=plan.home and os.path.normpath(plan.home), mounts=mounts)

    # Install and download first: in the cluster's private network that may be impossible.
    prepare_machine(cluster_kind, PlanOptions(cluster=plan.cluster), plan)
    enter_network(cluster_kind)
    from splitbrain.shrinking.excerpts import always_played  # noqa: PLC0415 - in that network
    from splitbrain.shrinking.recheck import recheck  # noqa: PLC0415

    # A hunt skips scenarios when time runs out, but a regression test must play all of them.
    plan = replace(plan, scenarios=tuple(map(always_played, plan.scenarios)))
    if plan.scenarios and not plan.plays_scenarios:
        advice = "name their kinds in `nemeses`, and give no `schedule`"
        raise HarnessError("the scenarios of this plan would not be played", advice=advice)
    prepare(plan)  # only to raise now if the plan names something that cannot be used
    return recheck(
        plan,
        request.symptom,
        request.measured,
        store=request.store,
        time_limit_s=request.time_limit_s,
        workers=request.workers,
        say=print_line,
    )


def main() -> None:
    """Recheck in the child process. Arguments: the files of the answer and of the request."""
    note_interruptions()
    answer_file, request_file = map(Path, sys.argv[1:])
    answer: Recheck | str
    try:
        answer = _recheck_here(pickle.loads(request_file.read_bytes()))
    except HarnessError as error:
        answer = str(error)
    answer_file.write_bytes(pickle.dumps(answer))
