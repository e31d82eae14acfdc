"""Measures which branches the tests take, in all their processes and on embedded hosts.

Run `begin`, any tests, and `end`; then `report` or `spare`, with the sources and the Python that
wrote the logs. A branch is an outcome of a condition, of a loop or of an `except` clause, counted
once for its position in the source; `source_branches` has the details.
"""

import argparse
import ast
import json
import sys
import sysconfig
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path

from source_branches import Branch, Place, find_branches

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parent.parent
LOG = REPOSITORY / "build/branches/log"
HOOK = Path(sysconfig.get_path("purelib"), "zz_branches.pth")
PACKAGES = ("harness", "checkers", "nemeses", "workloads", "system_under_test")
LOW_SHARE = 0.8

type Sources = Mapping[str, Mapping[Place, Branch | None]]
"""The branches of each module, under its name in the log."""


def write_startup(log: Path, roots: Mapping[str, str]) -> str:
    """Return a line of Python that starts the logger, and adds nothing to `sys.modules`."""
    logger, hosts = ((HERE / name).read_text() for name in ("branch_log.py", "branch_hosts.py"))
    watch = f"lambda code: watch({str(log)!r}, {logger!r}, code)"
    program = f"{logger}{hosts}begin({str(log)!r}, {roots!r}, on_start={watch})"
    return f"import sys; exec({program!r}, {{}})\n"


def begin() -> None:
    if not HOOK.resolve().is_relative_to((REPOSITORY / ".venv").resolve()):
        sys.exit("run this with the Python of this checkout's .venv")
    # Modules are imported from a tree of links, which some code resolves.
    roots = {f"{tree}/": "" for tree in REPOSITORY.glob("build/__editable__.*/splitbrain")}
    roots |= {f"{REPOSITORY / top}/": f"{top}/".removeprefix("harness/") for top in PACKAGES}
    LOG.parent.mkdir(parents=True, exist_ok=True)
    LOG.touch()
    LOG.chmod(0o666)  # daemons and controllers may run as other users
    LOG.parent.chmod(0o1777)
    HOOK.write_text(write_startup(LOG, roots))


def end() -> None:
    HOOK.unlink(missing_ok=True)
    for file in LOG.parent.glob("case-*"):
        file.unlink()


def read_sources() -> Sources:
    paths = (path for top in PACKAGES for path in (REPOSITORY / top).rglob("*.py"))
    return {
        str(name).removeprefix("harness/"): find_branches((REPOSITORY / name).read_text())
        for name in (path.relative_to(REPOSITORY) for path in paths)
        if not {"templates", "suites"} & set(name.parts)
    }


def read_logs(logs: Iterable[Path], sources: Sources) -> dict[str, set[tuple[str, Branch]]]:
    """Return the branches of each case. Those taken outside of any case are under ""."""
    taken, changed = defaultdict(set), set()
    for log in logs:
        with log.open(errors="replace") as lines:
            for line in set(lines):
                with suppress(ValueError):  # the line was cut short
                    module, function, first, offset, direction, case = line.split("\t")
                    place = (function, int(first), int(offset), int(direction))
                    if module not in sources or not case.endswith("\n"):
                        continue
                    if place not in sources[module]:
                        changed.add(module)
                    elif branch := sources[module][place]:
                        taken[case].add((module, branch))
    if changed:
        print(
            "Lines are ignored for modules that were edited, or rewritten by pytest:",
            file=sys.stderr,
        )
        print(*sorted(changed), file=sys.stderr)
    return {ast.literal_eval(case): branches for case, branches in taken.items()}


def report(logs: Iterable[Path]) -> None:
    sources = read_sources()
    taken = Counter(module for module, _ in set().union(*read_logs(logs, sources).values()))
    totals = {module: len(set(places.values()) - {None}) for module, places in sources.items()}

    def show(title: str, modules: list[str]) -> None:
        some, total = sum(taken[one] for one in modules), sum(totals[one] for one in modules)
        print(f"{some / total:7.1%} {some:6} of {total:6}  {title}")

    groups = defaultdict(list)
    for module in sorted(filter(totals.get, totals)):
        top = module.partition("/")[0]
        groups[top if top in PACKAGES else "harness"].append(module)
        if module.startswith("cluster/agent/"):
            groups["the agent, which is part of harness"].append(module)
    show("all", list(totals))
    for title, modules in sorted(groups.items()):
        show(title, modules)
    print(f"\nModules below {LOW_SHARE:.0%}, those that miss most first:")
    for module in sorted(totals, key=lambda one: (taken[one] - totals[one], one)):
        if taken[module] < LOW_SHARE * totals[module]:
            show(module, [module])


def find_spare(taken: Mapping[str, Iterable[Hashable]], seconds: Mapping[str, float]) -> list[str]:
    """Return cases, slowest first, that can all go together without the loss of a branch."""
    takers = Counter(branch for branches in taken.values() for branch in branches)
    spare = []
    for case in sorted(seconds, key=lambda case: (-seconds[case], case)):
        if all(takers[branch] > 1 for branch in taken.get(case, ())):
            takers.subtract(taken.get(case, ()))
            spare.append(case)
    return spare


def show_spare(logs: Iterable[Path], times: Path) -> None:
    seconds = {}
    for line in times.read_text().splitlines():
        with suppress(json.JSONDecodeError):
            case, outcome, duration, *_ = json.loads(line)
            if outcome == "passed":  # any other has not shown all that it takes
                seconds[case] = duration
    for case in find_spare(read_logs(logs, read_sources()), seconds):
        print(f"{seconds[case]:8.2f} s  {case}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(required=True)
    for name, act, purpose in (
        ("begin", begin, "log the branches of every process of .venv, adding to the log"),
        ("end", end, "stop logging"),
        ("report", report, "print the share of branches taken"),
        ("spare", show_spare, "list the cases that take no branch of their own"),
    ):
        command = commands.add_parser(name, help=purpose)
        command.set_defaults(act=act)
        if act in (report, show_spare):
            command.add_argument("logs", nargs="*", type=Path, default=[LOG], metavar="LOG")
        if act is show_spare:
            command.add_argument("--times", type=Path, required=True, help="a file of --results")
    arguments = vars(parser.parse_args())
    arguments.pop("act")(**arguments)


if __name__ == "__main__":
    main()
