"""Sweep the subjects, compare their findings with the known defects, and print a table."""

import argparse
import shutil
import statistics
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from expected import DEFECTS, FAULTS, Defect

from splitbrain.core.verdict import Status
from splitbrain.engine.report.sweep_text import explain_doubt
from splitbrain.engine.store.sweep_file import SWEEP_FILE, SWEEPS, Outcome, Sweep, Trial, read_sweep

HERE = Path(__file__).resolve().parent
RESULTS = HERE.parents[1] / "build" / "sweep" / "results"
LEAST_REACHED = 0.98
COLUMNS = (
    "subject",
    "points",
    "trials tried",
    "reached",
    "first finding",
    "whole sweep",
    "plain run",
    "trial",
    "found",
)


def name_subject(test: str) -> str:
    """Return the short name of a test, such as "celery" or "etcd-3.7.5"."""
    return test.partition("::test_")[2].replace("[", "-").removesuffix("]")


def name_kind(test: str) -> str:
    """Return the kind of point at which a test is swept."""
    return "files" if test.startswith("stores/") else "messages"


def run_sweep(test: str, folder: Path, flags: Sequence[str]) -> None:
    """Sweep one test in a pytest of its own, which leaves its output and its store in `folder`."""
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    command = [sys.executable, "-m", "pytest", test, f"--splitbrain-store={folder}", *flags]
    with (folder / "output.txt").open("w") as output:
        subprocess.run(command, cwd=HERE, stdout=output, stderr=subprocess.STDOUT, check=False)


def list_tried(sweep: Sweep) -> list[Trial]:
    """Return the trials that the time budget has not left out."""
    return [trial for trial in sweep.trials if trial.outcome is not Outcome.NOT_TRIED]


def count_reached(trials: Sequence[Trial]) -> int:
    """Return how many of these trials have come to their point."""
    return sum(trial.outcome is not Outcome.NOT_REACHED for trial in trials)


def list_problems(sweep: Sweep, defects: Sequence[Defect]) -> list[str]:
    """Return how a sweep differs from what is expected of it."""
    undecided = [explain_doubt(sweep)] if sweep.status is Status.UNKNOWN else []
    missed = [
        f"missed: {defect.name}"
        for defect in defects
        if defect.is_required and not any(map(defect.explains, sweep.findings))
    ]
    unexpected = [
        f"unexpected: {finding.example}: {finding.failure.text}"
        for finding in sweep.findings
        if not any(defect.explains(finding) for defect in defects)
    ]
    return undecided + missed + unexpected


def describe_sweep(sweep: Sweep, defects: Sequence[Defect]) -> list[str]:
    """Return the cells of a sweep's row, after the subject's name."""
    tried = list_tried(sweep)
    # Other tries wait for a timeout, or run the test a second time.
    survived_s = [
        it.duration_s for trial in tried for it in trial.tries if it.outcome is Outcome.SURVIVED
    ]
    first_s = min((finding.found_after_s for finding in sweep.findings), default=None)
    found = [defect.name for defect in defects if any(map(defect.explains, sweep.findings))]
    return [
        str(len(sweep.points)),
        f"{len(tried)} of {len(sweep.trials)}",
        str(count_reached(tried)),
        "" if first_s is None else f"{first_s:.0f} s",
        f"{sweep.duration_s:.0f} s",
        f"{sweep.plain_s:.1f} s",
        f"{statistics.median(survived_s):.1f} s" if survived_s else "",
        ", ".join(found),
    ]


def print_row(cells: Sequence[str]) -> None:
    """Print one row of a Markdown table."""
    print(f"| {' | '.join(cells)} |", flush=True)


def parse_arguments() -> argparse.Namespace:
    """Return the arguments, with the ids of the chosen tests in `tests`."""
    tests = {name_subject(test): [test] for test in DEFECTS}
    for test in DEFECTS:
        tests.setdefault(name_kind(test), []).append(test)
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("subjects", nargs="*", help=f"some of {', '.join(tests)}; by default all")
    parser.add_argument("--for", dest="budget", help="the time budget of each sweep, such as 5m")
    parser.add_argument("--jobs", help="how many trials run side by side")
    parser.add_argument("--faults", help="only these faults, such as reply-lost")
    parser.add_argument("--stored", action="store_true", help="only judge the last results again")
    arguments = parser.parse_args()
    if unknown := set(arguments.subjects) - set(tests):
        parser.error(f"there is no subject {min(unknown)}; choose from {', '.join(tests)}")
    arguments.tests = [test for name in arguments.subjects for test in tests[name]] or [*DEFECTS]
    return arguments


def main() -> int:
    """Return 1 if a sweep differs from what is expected, or too few trials reach their point."""
    arguments = parse_arguments()
    flags = []
    if arguments.budget:
        flags.append(f"--splitbrain-sweep-for={arguments.budget}")
    if arguments.jobs:
        flags.append(f"--splitbrain-sweep-jobs={arguments.jobs}")

    print_row(COLUMNS)
    print_row(["---"] * len(COLUMNS))
    problems: list[str] = []
    tried: list[Trial] = []
    for test in arguments.tests:
        subject = name_subject(test)
        folder = RESULTS / subject
        if not arguments.stored:
            faults = arguments.faults or FAULTS.get(test) or name_kind(test)
            run_sweep(test, folder, [f"--splitbrain-sweep={faults}", *flags])
        stored = next(folder.glob(f"{SWEEPS}/*/{SWEEP_FILE}"), None)
        if stored is None:
            problems.append(f"{subject}: not swept; see {folder / 'output.txt'}")
            continue
        sweep = read_sweep(stored.parent)
        print_row([subject, *describe_sweep(sweep, DEFECTS[test])])
        problems += [f"{subject}: {it}" for it in list_problems(sweep, DEFECTS[test])]
        tried += list_tried(sweep)

    reached = count_reached(tried)
    print(f"\n{reached} of {len(tried)} trials reached their point. The reports are in {RESULTS}.")
    if reached < LEAST_REACHED * len(tried):
        problems.append(f"less than {LEAST_REACHED:.0%} of the trials reached their point")
    for problem in problems:
        print(problem)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
