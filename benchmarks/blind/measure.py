"""Hunt each mistake of the stores, and print which ones were found."""

import argparse
import math
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from statistics import median

from splitbrain.cluster.clock_libraries import C_STANDARD
from splitbrain.core.errors import SetupError
from splitbrain.core.journal import FaultEvent, FaultState, RecordStream
from splitbrain.releases.go_toolchain import find_go

HERE = Path(__file__).resolve().parent
sys.path.append(str(HERE.parent))
from measured_hunts import Result, begin_table, hunt_all, parse_arguments, print_row  # noqa: E402

BUILD = HERE.parents[1] / "build/blind"
TABLES = {
    "seen": "README.md",
    "unseen": "unseen.md",
    "roles": "roles.md",
    "quorum": "quorum.md",
    "bank": "bank.md",
    "races": "races.md",
}
SYSTEMS = {
    "roles": "roles_system.py",
    "quorum": "quorum_system.py",
    "bank": "bank_system.py",
    "engine": "races_system.py",
    "table": "races_system.py",
}
"""By the directory of a store, with which the names of its mistakes begin; the Raft store apart."""
CORRECT = ("correct", *(f"{source}-correct" for source in SYSTEMS))
SINGLE_NODE_STORES = ("engine", "table")
LEADER = {"role": "data", "nodes": "leader"}
TAKEOVER = re.compile(r"primary of epoch (\d+) at monotonic_ns=(\d+)")


def groups() -> dict[str, list[str]]:
    """Return the names of the mistakes of each table."""
    return {
        group: re.findall(r"^\| `([a-z-]+)` \|", (HERE / page).read_text(), re.MULTILINE)
        for group, page in TABLES.items()
    }


def leader_hits(runs: Iterable[Path]) -> list[bool]:
    """Return for each fault that a hunt aimed at the leader whether it chose the true primary.

    That is the node which had logged the highest epoch when the fault's nodes were chosen. Daemons
    that a run has kept logged their primary in an earlier run, so a fault is left out if the logs
    of its own run name none yet.
    """
    hits = []
    for run in runs:
        takeovers = _read_takeovers(run)
        for event in _read_leader_faults(run):
            primaries = [node for _, time_ns, node in takeovers if time_ns <= event.time_ns]
            if primaries:
                hits.append(event.resolved["nodes"] == primaries[-1:])
    return hits


def _read_takeovers(run: Path) -> list[tuple[int, int, str]]:
    """Return the epoch, time and node of each new primary, in the order of the epochs."""
    return sorted(
        (int(epoch), int(time_ns), log.parent.name)
        for log in run.glob("logs/*/data.log")
        for epoch, time_ns in TAKEOVER.findall(log.read_text(errors="replace"))
    )


def _read_leader_faults(run: Path) -> Iterator[FaultEvent]:
    for event in RecordStream((run / "journal").read_bytes()):
        if not isinstance(event, FaultEvent) or event.state != FaultState.INJECTING:
            continue
        if event.resolved["fault"]["target"] == LEADER:
            yield event


def describe_median_time(results: Iterable[Result]) -> str:
    """Return the median time to a finding. A hunt that found nothing is slower than any other."""
    median_s = median(result.elapsed_s if result.anomalies else math.inf for result in results)
    if median_s == math.inf:
        return "none, since at least half of the hunts found nothing"
    return f"{median_s:.0f} s"


def main() -> int:
    """Print a row as each hunt ends, and then the totals."""
    given, grouped = _arguments(), groups()
    words = " ".join(given.names).replace(",", " ").split() or [*grouped]
    names = dict.fromkeys(name for word in words for name in grouped.get(word, [word]))
    if unknown := {*names}.difference(CORRECT, *grouped.values()):
        sys.exit(f"there is no mistake {min(unknown)}: see {HERE / 'README.md'}")
    sources = {*map(_source_of, names)}
    for source in sources:
        _build(source)
    root = begin_table("mistake", given.store)
    results: dict[str, Result] = {}
    for name, result in hunt_all({name: _options(name, given.seed) for name in names}, root, given):
        results[name] = result
        print_row(name, "yes" if result.anomalies else "no", result.anomalies, [result])
    for group, members in grouped.items():
        if done := [results[name] for name in members if name in results]:
            count = sum(bool(result.anomalies) for result in done)
            print_row(f"**{group}**", f"{count} of {len(done)}", "", done)
    if with_mistakes := [results[name] for name in results if name not in CORRECT]:
        print(f"\nmedian time to a finding: {describe_median_time(with_mistakes)}")
    if "roles" in sources:
        _print_aim(root)
    found_count = sum(bool(results[name].anomalies) for name in results if name not in CORRECT)
    if found_count < given.expect:
        sys.exit(f"found {found_count} mistakes, but --expect is {given.expect}")
    is_accused = any(results[name].anomalies for name in CORRECT if name in results)
    return int(is_accused or any(result.error for result in results.values()))


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "names",
        nargs="*",
        help=f"mistakes, or some of {', '.join((*TABLES, *CORRECT))} [all mistakes]",
    )
    parser.add_argument("--seed", type=int, default=1, help="of each hunt [1]")
    return parse_arguments(parser, BUILD)


def _source_of(mistake: str) -> str:
    return next((source for source in SYSTEMS if mistake.startswith(f"{source}-")), "store")


def _build(source: str) -> None:
    BUILD.mkdir(parents=True, exist_ok=True)
    if (HERE / source / "go.mod").exists():
        _build_go(source, "server" if source == "store" else f"{source}-server")
        return
    program = BUILD / f"{source}-server"
    command = ["cc", C_STANDARD, "-O2", "-g", "-pthread", "-o", program, "server.c"]
    if not shutil.which("cc") or subprocess.run(command, cwd=HERE / source, check=False).returncode:
        sys.exit(f"the store {source} was not built: it needs a C compiler")


def _build_go(source: str, program: str) -> None:
    try:
        go = find_go()
    except SetupError as error:
        sys.exit(f"the store was not built: {error}")
    command = [go, "build", "-buildvcs=false", "-ldflags=-s", "-o", BUILD / program]
    static = os.environ | {"CGO_ENABLED": "0"}
    if subprocess.run(command, cwd=HERE / source, env=static, check=False).returncode:
        sys.exit("the store was not built: Go could not fetch its modules, or compile it")


def _options(name: str, seed: int) -> list[str]:
    system = HERE / SYSTEMS.get(_source_of(name), "system.py")
    is_single_node = _source_of(name) in SINGLE_NODE_STORES
    # The stores of one node share a system file, which tells them apart by the name.
    mistake = "correct" if name in CORRECT and not is_single_node else name
    options = ["--system", str(system), "--option", f"mistake={mistake}"]
    if is_single_node:
        options += ("--nodes", "1")
    return [*options, "--fail-fast", "--seed", str(seed)]


def _print_aim(root: Path) -> None:
    runs = {journal.resolve().parent for journal in root.glob("roles-*/*/*/journal")}
    hits = leader_hits(runs)
    if hits:
        share = f"{sum(hits)} of {len(hits)} ({sum(hits) / len(hits):.0%})"
        print(f"\nfaults for the leader of the role data that hit the primary: {share}")
    else:
        print("\nno fault was aimed at the leader of the role data")


if __name__ == "__main__":
    sys.exit(main())
