"""`make test-all`: runs every test, resumes where it stopped, and ends with a table.

The tests need different surroundings, so several targets of make run them, and all append to one
file of results. The table compares that file with a collection of all cases: one that no target
reached counts as not run. Each commit has its own file, unless RESUME names that of an earlier one.
"""

from __future__ import annotations

import argparse
import os
import shlex
import signal
import subprocess
import sys
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from recorded_results import Result, append_result, passed_cases, read_results

FOLDER = Path("build/test-all")
EXAMPLE = "tests/cluster/vagrant/test_vagrant_example.py"
BUILDS = "tests/cluster/vagrant/test_vagrant_builds.py"
SESSIONS = (
    # test-with-hosts looks for leftovers on this machine, so no other hosts run beside it.
    ("test-with-hosts", "test-without-hosts", "test-replay"),
    # Runs on hosts mostly wait. It takes these four to keep two cores busy.
    (
        *("test-slow-with-hosts", "test-slow-without-hosts"),
        *("test-heavy-databases", "test-light-databases"),
    ),
    ("test-containers", "test-with-wheel"),
    ("test-kubernetes", "test-box-builds"),
    # The example has three machines of its own, which must not run beside the other three.
    (f"test-vagrant TESTS='tests/cluster/vagrant --ignore {EXAMPLE} --ignore {BUILDS}'",),
    (f"test-vagrant TESTS={EXAMPLE}",),
)
"""Targets whose cases are recorded one by one. Those of one row run side by side."""
FIRST = (("test-packages",), ("lint", "lint-scripts"), ("site",))
LAST = (
    ("demo", "test-node-python", "test-lowest"),
    ("fuzz-ci", "findings-ci"),
    # These have a time limit, or virtual machines, and need both cores.
    *(("gate-ci",), ("blind-ci",), ("recall-ci",), ("vagrant-demo",)),
)
"""These and FIRST pass or fail as a whole."""
ROWS = (*FIRST, *SESSIONS, *LAST)
COMMANDS = [f"make {it}" for row in ROWS for it in row]
OUTCOMES = ("passed", "failed", "skipped", "not run")
NOT_RUN = Result("not run", 0.0)


def collect_cases() -> list[str]:
    command = (sys.executable, "-m", "pytest", "--collect-only", "-q")
    done = subprocess.run(
        (*command, "tests", "system_under_test/suites"), capture_output=True, text=True, check=False
    )
    if done.returncode != 0:
        sys.exit(f"{done.stdout[-5000:]}{done.stderr}test-all: the tests cannot be collected")
    return done.stdout.partition("\n\n")[0].splitlines()


def run_targets(file: Path) -> None:
    """Run what has not passed yet. Ctrl-C reaches the targets too, which get time to clean up."""
    passed, interrupted = passed_cases(file), threading.Event()
    signal.signal(signal.SIGINT, lambda *_: interrupted.set())

    def make(target: str) -> None:
        command, is_session = f"make {target}", any(target in row for row in SESSIONS)
        if interrupted.is_set() or (command in passed and not is_session):
            return
        log, began = file.with_name(f"{target.split(maxsplit=1)[0]}.log"), time.monotonic()
        print(f"test-all: {command} >>{log}\n", end="", flush=True)  # one write for each line
        options = [f"PYTEST_ARGS=--results={file}"] if is_session else []
        with log.open("a") as output:
            status = subprocess.call(
                [*shlex.split(command), *options], stdout=output, stderr=output
            )
        if not interrupted.is_set():
            append_result(file, command, "failed" if status else "passed", time.monotonic() - began)

    with ThreadPoolExecutor() as threads:
        for row in ROWS:
            list(threads.map(make, row))


def print_table(results: Mapping[str, Result]) -> None:
    """Print the failures, and a row for each folder of tests."""
    folders, commands = defaultdict(list), []
    for case, result in results.items():
        if result.outcome == "failed":
            print(f"FAILED {case}")
        row = commands if case in COMMANDS else folders[Path(case.partition("::")[0]).parent]
        row.append(result)
    print(" " * 36, *(f"{title:>8}" for title in (*OUTCOMES, "minutes")))
    for folder in sorted(folders):
        print_row(str(folder), folders[folder])
    print_row("all cases", [result for row in folders.values() for result in row])
    print_row("targets of make", commands)


def print_row(title: str, results: Sequence[Result]) -> None:
    counts = Counter(result.outcome for result in results)
    minutes = sum(result.seconds for result in results) / 60
    print(f"{title:36}", *(f"{counts[outcome]:8}" for outcome in OUTCOMES), f"{minutes:8.1f}")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--resume", metavar="COMMIT", help="keep what passed on an earlier commit")
    parser.add_argument("--table", action="store_true", help="print the table, and run nothing")
    options = parser.parse_args()
    commit = subprocess.check_output(("git", "describe", "--always", "--dirty"), text=True).strip()
    file = FOLDER / (options.resume or commit) / "results.jsonl"
    if options.resume and not file.exists():
        sys.exit(f"test-all: {options.resume} has no results: name one of the folders in {FOLDER}")
    os.environ["SPLITBRAIN_CI"] = "1"  # a missing database is a failure, not a skip
    cases = [*collect_cases(), *COMMANDS]
    if not options.table:
        file.parent.mkdir(parents=True, exist_ok=True)
        run_targets(file)
    recorded = read_results(file)
    results = {case: recorded.get(case, NOT_RUN) for case in cases}
    print_table(results)
    print(f"commit {commit}" + (f", with results since {options.resume}" if options.resume else ""))
    if any(result.outcome in ("failed", "not run") for result in results.values()):
        print("test-all: NOT PASSED; the same command runs what has not passed")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
