"""Measures the planner of hunts: how many planted bugs it finds in the simulator, and how soon.

Hunts on real nodes take hours and never repeat, so they cannot show whether a change to the planner
helps. Here it hunts each planted bug in virtual time, beside the random schedules, and equal code
gives equal figures. Both get the bug's system and workload, and neither its faults nor the options
that help it. The same hunts without a bug must find nothing.
"""

import argparse
import sys
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from statistics import fmean
from zlib import crc32

from splitbrain import catalog
from splitbrain.core.bug import PlantedBug
from splitbrain.core.errors import UsageError
from splitbrain.core.exit_code import INVALID, VALID
from splitbrain.core.names import did_you_mean
from splitbrain.core.run import Plan
from splitbrain.engine.findings.grouping import Finding
from splitbrain.gate.arguments import Parser, count, names, run_command
from splitbrain.gate.outcome import seed_of_run
from splitbrain.parallel.calls import open_executor, run_calls
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.search.hunt.branches import Branches
from splitbrain.search.hunt.hunt import Chooser, Hunt
from splitbrain.search.hunt.plans import choose_plan_for_seed, make_base_plans
from splitbrain.search.hunt.runner import make_serial_runner
from splitbrain.search.hunt.search import search
from splitbrain.search.hunt.trial import TrialResult
from splitbrain.search.planner.planner import Planner
from splitbrain.search.planner.weights import RULES, USUAL_WEIGHTS

PLANNER, RANDOM, CORRECT = "planner", "random", "correct"


@dataclass(frozen=True, slots=True, kw_only=True)
class Case:
    """One hunt."""

    row: str
    """`PLANNER`, `RANDOM`, `CORRECT` for the planner without the bug, or a rule to switch off."""
    bug: str
    seed: int
    limit_s: float


@dataclass(slots=True)
class Score:
    """What came of one hunt."""

    virtual_s: float = 0.0
    """Up to the end of its last run."""
    anomalies: list[str] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)
    """Failures of the harness, which never count as a find."""


@dataclass(kw_only=True)
class _VirtualHunt(Hunt):
    """A hunt whose time is the virtual time of its runs."""

    virtual_s: float = 0.0

    @property
    def elapsed_s(self) -> float:
        return self.virtual_s

    def record_run(self, result: TrialResult) -> Sequence[Finding]:
        self.virtual_s += result.took_s or result.plan.time_limit_s
        return super().record_run(result)


def score_of(case: Case) -> Score:
    """Hunt until a run fails, or the virtual time is over."""
    bug = catalog.bug(case.bug)
    defect = {} if case.row == CORRECT else bug.defect
    plans = make_base_plans(
        PlanOptions(cluster="sim", system=bug.system, options=defect), [bug.workload]
    )
    with tempfile.TemporaryDirectory(prefix="splitbrain-gate-") as store:
        hunt = _VirtualHunt(
            chooser=_chooser(case, plans, Path(store)),
            # With the same seeds for all bugs, one lucky schedule would count dozens of times.
            first_seed=seed_of_run(case.seed, crc32(bug.name.encode())),
            store=Path(store),
            limit_s=case.limit_s,
            fail_fast=True,
            shrinks=False,
        )
        search(hunt, make_serial_runner(hunt.trial))
    score = Score(hunt.virtual_s)
    for finding in hunt.findings:
        (score.errors if finding.is_harness_error else score.anomalies).append(
            str(finding.example.symptom)
        )
    if hunt.error:
        score.errors.append(hunt.error)
    return score


def _chooser(case: Case, plans: Sequence[Plan], store: Path) -> Chooser:
    if case.row == RANDOM:
        return Branches(partial(choose_plan_for_seed, plans))
    weights = USUAL_WEIGHTS.without(case.row) if case.row in RULES else USUAL_WEIGHTS
    return Planner(plans, store, limit_s=case.limit_s, weights=weights)


def _options(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = Parser(prog="python -m splitbrain.gate.planner", description=__doc__)
    add = parser.add_argument
    add("--only", type=names, default=[], help="bugs or systems")
    add("--seeds", type=count, default=3, help="hunts for each bug")
    add("--first-seed", type=count, default=0)
    add("--for", dest="limit_s", type=count, default=90, help="virtual seconds of a hunt")
    add(
        "--rows",
        type=names,
        default=[RANDOM, PLANNER, CORRECT],
        help=f"{RANDOM}, {PLANNER}, {CORRECT}, or a rule to switch off: {', '.join(RULES)}",
    )
    add("--expect", type=count, default=0, help="fail if the planner finds fewer bugs a seed")
    add("--jobs", type=count, help="default: one for each core")
    options = parser.parse_args(arguments)
    bugs = catalog.bugs()
    _require_known(options.only, [name for bug in bugs for name in (bug.name, bug.system)])
    _require_known(options.rows, [RANDOM, PLANNER, CORRECT, *RULES])
    if not (options.seeds and options.limit_s):
        raise UsageError("--seeds and --for must be at least 1")
    return options


def _require_known(given: Sequence[str], known: Sequence[str]) -> None:
    for name in given:
        if name not in known:
            raise UsageError(f"there is no {name!r}; {did_you_mean(name, known)}")


def _cases(options: argparse.Namespace) -> Iterator[Case]:
    bugs: list[PlantedBug] = [
        bug
        for bug in catalog.bugs()
        if not options.only or bug.name in options.only or bug.system in options.only
    ]
    one_for_each_workload = {(bug.system, bug.workload): bug for bug in bugs}.values()
    for row in options.rows:
        for seed in range(options.first_seed, options.first_seed + options.seeds):
            for bug in one_for_each_workload if row == CORRECT else bugs:
                yield Case(row=row, bug=bug.name, seed=seed, limit_s=options.limit_s)


def _table(scores: dict[Case, Score], options: argparse.Namespace) -> Iterator[str]:
    """Yield a table with the mean numbers of bugs found, over the seeds."""
    marks_s = (options.limit_s / 3, options.limit_s * 2 / 3)
    within = " | ".join(f"within {mark_s:.0f} s" for mark_s in marks_s)
    yield f"| | hunts a seed | {within} | in all | by seed | a hunt in vain took |"
    yield "|---|---|---|---|---|---|---|"
    seeds = sorted({case.seed for case in scores})
    for row in options.rows:
        own = {case: score for case, score in scores.items() if case.row == row}
        finds = [case for case, score in own.items() if score.anomalies]
        early = [sum(own[case].virtual_s <= mark_s for case in finds) for mark_s in marks_s]
        vain_s = [score.virtual_s for score in own.values() if not score.anomalies]
        cells = (
            f"without {row}" if row in RULES else row,
            *(f"{total / len(seeds):.3g}" for total in (len(own), *early, len(finds))),
            ", ".join(str(sum(case.seed == seed for case in finds)) for seed in seeds),
            f"{fmean(vain_s):.0f} s" if vain_s else "",
        )
        yield f"| {' | '.join(cells)} |"


def problems_of(scores: dict[Case, Score], expected: int) -> Iterator[str]:
    """Yield what fails the measure. expected: how many hunts of the planner must find their bug."""
    for case, score in scores.items():
        for error in score.errors:
            yield f"the harness failed ({case.row}, {case.bug}, seed {case.seed}): {error}"
        if case.row == CORRECT and score.anomalies:
            yield f"accused without {case.bug}, with seed {case.seed}: {score.anomalies[0]}"
    finds = sum(bool(score.anomalies) for case, score in scores.items() if case.row == PLANNER)
    if finds < expected:
        yield f"the planner found {finds} bugs, and {expected} are expected"


def main(arguments: Sequence[str] | None = None) -> int:
    """Perform the hunts, and print the table."""
    options = _options(arguments)
    scores: dict[Case, Score] = {}
    with open_executor(workers=options.jobs) as executor:
        for ended in run_calls(executor, score_of, ((case,) for case in _cases(options))):
            for job in ended:
                case, score = job.given[0], job.result()
                scores[case] = score
                shown = "; ".join((*score.anomalies, *score.errors)) or "nothing"
                sys.stderr.write(
                    f"{case.row} {case.bug} {case.seed}: {score.virtual_s:.0f} s, {shown}\n"
                )
    problems = [*problems_of(scores, options.expect * options.seeds)]
    sys.stdout.writelines(f"{line}\n" for line in (*_table(scores, options), *problems))
    return INVALID if problems else VALID


if __name__ == "__main__":
    from splitbrain.gate import planner  # workers find functions by the name of their module

    sys.exit(run_command("planner", planner.main, None))
