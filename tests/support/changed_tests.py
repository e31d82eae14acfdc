"""`make test-changed`: runs the tests near the changed files, and answers within a minute.

Edited test files and the nearest others always run. Further files get the time that is left. Among
those, pytest-testmon leaves out each test that has passed before and executed no changed function.
"""

import argparse
import subprocess
import sys
import time
from pathlib import Path

import pytest
from nearest_tests import is_test, nearest_tests

NEAREST, FURTHER = 4, 20
"""Numbers of test files. Collecting many more would use up the time in a fresh clone."""
TESTMON = ("-p", "pytest-testmon", "--testmon-forceselect")


def git_files(command: str, *arguments: str) -> list[Path]:
    output = subprocess.check_output(("git", command, "-z", *arguments), text=True)
    return [Path(name) for name in output.split("\0") if name]


def changed_files() -> list[Path]:
    """Return the files with uncommitted changes, or else those of the last commit."""
    names = ("--name-only", "--no-renames", "HEAD", "--")
    uncommitted = git_files("diff", *names) + git_files("ls-files", "-o", "--exclude-standard")
    return uncommitted or git_files("show", "--format=", *names)


def file_in_checkout(name: str) -> Path:
    path = Path(name).resolve()
    if not (path.is_file() and path.is_relative_to(Path.cwd())):
        sys.exit(f"test-changed: {name} is no file of this checkout")
    return path.relative_to(Path.cwd())


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--files", nargs="*", type=file_in_checkout, help="instead of asking git")
    parser.add_argument("--minutes", type=float, default=0.75, help="start no test after that")
    parser.add_argument("pytest", nargs="+", help="the command that runs tests")
    options = parser.parse_args()
    stop_at = time.time() + options.minutes * 60
    changed = options.files or changed_files()
    edited = [path for path in changed if is_test(path) and path.exists()]
    python_files = filter(Path.exists, git_files("ls-files", "-co", "--exclude-standard", "*.py"))
    related = nearest_tests([path for path in changed if path not in edited], python_files)
    related = [test for test in related if test not in edited]
    steps = (
        ("edited", edited, ()),
        ("nearest", related[:NEAREST], ("--quick",)),
        ("further", related[NEAREST : NEAREST + FURTHER], ("--quick", *TESTMON)),
    )
    answer = "no test was run"
    for title, files, arguments in steps:
        if files and time.time() < stop_at:
            print(f"test-changed: the {title} tests:", *files, sep="\n  ", flush=True)
            command = (*options.pytest, "--exitfirst", f"--stop-at={stop_at}", *arguments, *files)
            status = subprocess.call(command)
            if status == pytest.ExitCode.OK:
                answer = "no failure" if time.time() < stop_at else "no failure in the given time"
            elif status != pytest.ExitCode.NO_TESTS_COLLECTED:
                return status
    print(
        f"test-changed: {answer}. Distant tests and those on hosts are left to `make test` and CI."
    )
    return 0


if __name__ == "__main__":
    sys.exit(main())
