"""`make test-all`: runs every test, in as many pieces as needed, and ends with a table.

The tests need different surroundings, so they are divided into parts, each a call of make. All
parts record their results. The table compares those with a collection of all cases: one that no
part reached counts as not run. What has not run for the longest time comes first, so that short
sittings get around to every part even if the commit changes between them.
"""

import argparse
import math
import os
import signal
import subprocess
import sys
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from recorded_results import NOT_RUN, Result, Results

FOLDER = Path("build/test-all")
VAGRANT = "tests/cluster/vagrant"
EXAMPLE = f"{VAGRANT}/test_vagrant_example.py"
BUILDS = f"{VAGRANT}/test_vagrant_builds.py"
OVERLAPS = "tests/runs/test_overlapping_faults.py"
HEAVY = "cassandra or galera or hazelcast or kafka or mongodb or mysql or rabbitmq"


def on_hosts(marks: str, tests: str) -> tuple[str, ...]:
    return ("pytest", "HOSTS=1", f"TESTS=-m '{marks} and $(WITH_HOSTS)' {tests}")


SESSIONS = {
    "with-hosts": on_hosts("not slow", "tests system_under_test/suites"),
    "without-hosts": ("pytest", "TESTS=-m 'not slow and $(NO_HOSTS)' tests"),
    "replay": ("test-replay",),
    "slow-with-hosts": on_hosts("slow", f"tests --ignore $(DATABASES) --ignore {OVERLAPS}"),
    "overlaps": on_hosts("slow", OVERLAPS),
    "slow-without-hosts": ("pytest", "TESTS=-m 'slow and $(NO_HOSTS)' tests"),
    "heavy-databases": on_hosts("slow", f"-k '{HEAVY}' $(DATABASES)"),
    "light-databases": on_hosts("slow", f"-k 'not ({HEAVY})' $(DATABASES)"),
    "containers": ("test-containers",),
    "wheel": ("pytest", "TESTS=-m 'wheel and $(NO_MACHINES)' $(OF_WHEEL)"),
    "kubernetes": ("test-kubernetes",),
    "box-builds": ("test-box-builds", f"TESTS={BUILDS}"),
    "vagrant": ("test-vagrant", f"TESTS={VAGRANT} --ignore {EXAMPLE} --ignore {BUILDS}"),
    "vagrant-example": ("test-vagrant", f"TESTS={EXAMPLE}"),
}
"""The arguments of make for the parts whose cases are recorded one by one. Each other part is a
target of make that passes or fails as a whole."""
SET_UP = "test-packages"
"""It begins every sitting, since earlier results may come from another machine."""
ROWS = (
    ("lint", "lint-scripts"),
    ("site",),
    # with-hosts looks for leftovers on this machine, so no other hosts run beside it.
    ("with-hosts", "without-hosts", "replay"),
    # Runs on hosts mostly wait. It takes all these to keep two cores busy.
    ("slow-with-hosts", "overlaps", "slow-without-hosts", "heavy-databases", "light-databases"),
    ("containers", "wheel"),
    ("kubernetes", "box-builds"),
    # The example has three machines of its own, which must not run beside the other three.
    *(("vagrant",), ("vagrant-example",)),
    ("demo", "test-node-python", "test-newest-python", "test-lowest"),
    ("fuzz-ci", "findings-ci"),
    # These have a time limit, or virtual machines, and need both cores.
    *(("gate-ci",), ("blind-ci",), ("recall-ci",), ("vagrant-demo",)),
)
"""The parts of one row run side by side."""
PARTS = (SET_UP, *(part for row in ROWS for part in row))
CASE_LIMIT_S = 1800
"""Three times pytest's usual limit: beside four other parts, a case gets a fifth of a core."""
OUTCOMES = ("passed", "failed", "skipped", "not run")


def command_of(part: str) -> list[str]:
    return ["make", *SESSIONS.get(part, (part,))]


def collect_cases() -> list[str]:
    command = (sys.executable, "-m", "pytest", "--collect-only", "-q")
    done = subprocess.run(
        (*command, "tests", "system_under_test/suites"), capture_output=True, text=True, check=False
    )
    if done.returncode != 0:
        sys.exit(f"{done.stdout[-5000:]}{done.stderr}test-all: the tests cannot be collected")
    return done.stdout.partition("\n\n")[0].splitlines()


def git(*arguments: str) -> list[str]:
    return subprocess.check_output(("git", *arguments), text=True).split()


def commits_since(first: str) -> list[str]:
    """Return the names of the folders with results of a commit, and of those that followed it."""
    if not (FOLDER / first).is_dir():
        sys.exit(f"test-all: {first} has no results: name one of the folders in {FOLDER}")
    clean = first.removesuffix("-dirty")
    later = git("log", "--format=%h", "--abbrev=8", f"{clean}..HEAD")
    return [path.name for path in FOLDER.iterdir() if path.name.startswith((clean, *later))]


def run_parts(results: Results, chosen: Collection[str], stop_at: float) -> None:
    """Run what has not passed yet. Ctrl-C reaches the parts too, which get time to clean up."""
    done = results.passed() - {SET_UP, *SESSIONS}  # a session may have got new cases
    last_runs, interrupted = results.last_runs(), threading.Event()
    signal.signal(signal.SIGINT, lambda *_: interrupted.set())
    options = f"PYTEST_ARGS=--results={results.folder} --resume --stop-at={stop_at}"
    options += f" --override-ini=timeout={CASE_LIMIT_S}"
    options += "".join(f" --earlier-results={commit}" for commit in results.earlier)

    def run(part: str) -> None:
        if interrupted.is_set() or part in done or time.time() >= stop_at:
            return
        log, began = results.folder / f"{part}.log", time.monotonic()
        print(f"test-all: {part} >>{log}\n", end="", flush=True)  # one write for each line
        command = command_of(part) + ([options] if part in SESSIONS else [])
        with log.open("a") as output:
            status = subprocess.call(command, stdout=output, stderr=output)
        is_unfinished = part in SESSIONS and status == 0 and time.time() >= stop_at
        if not (interrupted.is_set() or is_unfinished):
            results.append(part, "failed" if status else "passed", time.monotonic() - began)

    run(SET_UP)
    rows = filter(None, ([part for part in row if part in chosen] for row in ROWS))
    with ThreadPoolExecutor() as threads:
        for row in sorted(rows, key=lambda row: min(last_runs[part] for part in row)):
            list(threads.map(run, row))


def print_table(results: Mapping[str, Result]) -> None:
    """Print the failures, a row for each folder of tests, and one for each part."""
    folders = defaultdict(list)
    for case, result in results.items():
        if result.outcome == "failed":
            print(f"FAILED {case}")
        if case not in PARTS:
            folders[Path(case.partition("::")[0]).parent].append(result)
    print(" " * 36, *(f"{title:>8}" for title in (*OUTCOMES, "minutes")), " commits")
    for folder in sorted(folders):
        print_row(str(folder), folders[folder])
    print_row("all cases", [result for row in folders.values() for result in row])
    for part in PARTS:
        print_row(f"part {part}", [results[part]])


def print_row(title: str, results: Sequence[Result]) -> None:
    counts = Counter(result.outcome for result in results)
    minutes = sum(result.seconds for result in results) / 60
    commits = sorted({result.commit for result in results if result.commit})
    numbers = (f"{counts[outcome]:8}" for outcome in OUTCOMES)
    print(f"{title:36}", *numbers, f"{minutes:8.1f} ", *commits)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--resume", metavar="COMMIT", help="keep what has passed since that commit")
    parser.add_argument("--minutes", type=float, default=math.inf, help="start nothing after that")
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=PARTS, metavar="PART")
    parser.add_argument("--table", action="store_true", help="print the table, and run nothing")
    options = parser.parse_args()
    stop_at = time.time() + options.minutes * 60
    (commit,) = git("describe", "--always", "--dirty", "--abbrev=8", "--exclude=*")
    results = Results(FOLDER / commit, commits_since(options.resume) if options.resume else ())
    os.environ["SPLITBRAIN_CI"] = "1"  # a missing database is a failure, not a skip
    cases = [*collect_cases(), *PARTS]
    if not options.table:
        results.folder.mkdir(parents=True, exist_ok=True)
        run_parts(results, options.parts, stop_at)
    recorded = results.latest()
    table = {case: recorded.get(case, NOT_RUN) for case in cases}
    print_table(table)
    print(f"commit {commit}" + (f", with results since {options.resume}" if options.resume else ""))
    if any(result.outcome in ("failed", "not run") for result in table.values()):
        print("test-all: NOT PASSED; run it again for what has failed or not run")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
