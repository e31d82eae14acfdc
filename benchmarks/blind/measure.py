"""Hunt each mistake of the stores, and print which ones were found."""

from __future__ import annotations

import argparse
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path

from splitbrain.core.journal import FaultEvent, FaultState, RecordStream
from splitbrain.releases.build_tool import go_folders

HERE = Path(__file__).resolve().parent
BUILD = HERE.parents[1] / "build/blind"
TABLES = {"seen": "README.md", "unseen": "unseen.md", "roles": "roles.md", "races": "races.md"}
CORRECT = ("correct", "roles-correct", "engine-correct", "table-correct")
SYSTEMS = {"roles": "roles_system.py", "engine": "races_system.py", "table": "races_system.py"}
"""By the directory of a store, with which the names of its mistakes begin; the Raft store apart."""
LEADER = {"role": "data", "nodes": "leader"}
TAKEOVER = re.compile(r"primary of epoch (\d+) at monotonic_ns=(\d+)")
COLUMNS = ("mistake", "found", "seconds", "anomaly", "faults a minute", "runs with a verdict")


@dataclass(frozen=True, slots=True)
class Result:
    """What a hunt reported. error: how the harness failed, if it did."""

    anomalies: str = ""
    error: str = ""
    elapsed_s: float = 0.0
    faults: int = 0
    runs: int = 0
    judged: int = 0


def result_of(output: str, exit_code: int) -> Result:
    """Read what `hunt --json` printed. Only what a checker reports counts as found."""
    try:
        summary = json.loads(output)
    except ValueError:
        return Result(error=f"exit code {exit_code} without a summary")
    failures, counts = summary["failures"], summary["counts"]
    broken = [failure for failure in failures if not failure["checker"]]
    return Result(
        anomalies=", ".join(failure["anomaly"] for failure in failures if failure["checker"]),
        error=f"exit code {exit_code}" if broken or exit_code not in {0, 1, 2} else "",
        elapsed_s=summary["elapsed_s"],
        faults=sum(summary["faults"].values()),
        runs=summary["runs"],
        judged=counts.get("valid", 0) + counts.get("invalid", 0),
    )


def groups() -> dict[str, list[str]]:
    """Return the names of the mistakes of each table."""
    return {
        group: re.findall(r"^\| `([a-z-]+)` \|", (HERE / page).read_text(), re.MULTILINE)
        for group, page in TABLES.items()
    }


def leader_hits(run: Path) -> list[bool]:
    """Return for each fault that a run aimed at the leader whether it chose the true primary.

    That is the node which had logged the highest epoch when the fault's nodes were chosen.
    """
    takeovers = [
        (int(epoch), int(time_ns), log.parent.name)
        for log in run.glob("logs/*/data.log")
        for epoch, time_ns in TAKEOVER.findall(log.read_text(errors="replace"))
    ]
    hits = {}
    for event in RecordStream((run / "journal").read_bytes()):
        if not isinstance(event, FaultEvent) or event.state != FaultState.INJECTING:
            continue
        if event.resolved["fault"]["target"] == LEADER:
            earlier = [node for _, time_ns, node in sorted(takeovers) if time_ns <= event.time_ns]
            hits[event.fault] = event.resolved["nodes"] == earlier[-1:]
    return list(hits.values())


def main() -> int:
    """Print a row as each hunt ends, and then the totals."""
    given, grouped = _arguments(), groups()
    words = " ".join(given.names).replace(",", " ").split() or [*grouped]
    names = dict.fromkeys(name for word in words for name in grouped.get(word, [word]))
    if unknown := {*names}.difference(CORRECT, *grouped.values()):
        sys.exit(f"there is no mistake {min(unknown)}: see {HERE / 'README.md'}")
    if not shutil.which(given.program):
        sys.exit(f"{given.program} is no program: name the splitbrain of an installation")
    sources = {*map(_source_of, names)}
    for source in sources:
        _build(source)
    given.store.mkdir(parents=True, exist_ok=True)
    root = Path(tempfile.mkdtemp(prefix=time.strftime("%Y%m%dT%H%M%S-"), dir=given.store))
    print(f"stores in {root}\n\n| {' | '.join(COLUMNS)} |\n|{'---|' * len(COLUMNS)}", flush=True)
    results: dict[str, Result] = {}
    pool = ThreadPoolExecutor(given.jobs)
    try:
        hunts = {pool.submit(_hunt, name, root / name, given): name for name in names}
        for hunt in as_completed(hunts):
            result = results[hunts[hunt]] = hunt.result()
            error = result.error and f" (the harness failed: {result.error})"
            found = "yes" if result.anomalies else "no"
            _print_row(hunts[hunt], found + error, result.anomalies, [result])
    finally:
        pool.shutdown(cancel_futures=True)
    for group, members in grouped.items():
        if done := [results[name] for name in members if name in results]:
            count = sum(bool(result.anomalies) for result in done)
            _print_row(f"**{group}**", f"{count} of {len(done)}", "", done)
    if "roles" in sources:
        _print_aim(root)
    found_count = sum(bool(results[name].anomalies) for name in results if name not in CORRECT)
    if found_count < given.expect:
        sys.exit(f"found {found_count} mistakes, but --expect is {given.expect}")
    is_accused = any(results[name].anomalies for name in CORRECT if name in results)
    return int(is_accused or any(result.error for result in results.values()))


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    own = str(Path(sys.executable).with_name("splitbrain"))
    parser.add_argument(
        "names",
        nargs="*",
        help=f"mistakes, or some of {', '.join((*TABLES, *CORRECT))} [all mistakes]",
    )
    parser.add_argument("--for", dest="time", default="3m", help="of each hunt [3m]")
    parser.add_argument("--seed", type=int, default=1, help="of each hunt [1]")
    parser.add_argument("--expect", type=int, default=0, help="mistakes that must be found [0]")
    parser.add_argument("--jobs", type=int, default=1, help="hunts side by side [1]")
    parser.add_argument("--program", default=own, help="the splitbrain that hunts [this one]")
    parser.add_argument("--with", dest="options", default="", help="further options of `hunt`")
    parser.add_argument("--store", type=Path, default=BUILD, help="for the stores [build/blind]")
    return parser.parse_args()


def _source_of(mistake: str) -> str:
    return next((source for source in SYSTEMS if mistake.startswith(f"{source}-")), "store")


def _build(source: str) -> None:
    BUILD.mkdir(parents=True, exist_ok=True)
    if (HERE / source / "go.mod").exists():
        _build_go(source, "server" if source == "store" else f"{source}-server")
        return
    command = ["cc", "-O2", "-g", "-pthread", "-o", BUILD / f"{source}-server", "server.c"]
    if not shutil.which("cc") or subprocess.run(command, cwd=HERE / source, check=False).returncode:
        sys.exit(f"the store {source} was not built: it needs a C compiler")


def _build_go(source: str, program: str) -> None:
    go = shutil.which("go", path=os.pathsep.join(go_folders()))
    if go is None:
        sys.exit("the store needs Go: run `make install`")
    command = [go, "build", "-buildvcs=false", "-ldflags=-s", "-o", BUILD / program]
    static = os.environ | {"CGO_ENABLED": "0"}
    if subprocess.run(command, cwd=HERE / source, env=static, check=False).returncode:
        sys.exit("the store was not built: it needs Go 1.23 or later, and its modules")


def _hunt(name: str, store: Path, given: argparse.Namespace) -> Result:
    store.mkdir()
    system = HERE / SYSTEMS.get(_source_of(name), "system.py")
    mistake = "correct" if name == "roles-correct" else name
    command = [
        *(given.program, "hunt", "--system", system, "--option", f"mistake={mistake}"),
        *("--for", given.time, "--fail-fast", "--no-shrink", "--seed", str(given.seed)),
        *("--store", store, "--json", *shlex.split(given.options)),
    ]
    if _source_of(name) in ("engine", "table"):
        command += ("--nodes", "1")  # they do not replicate
    summary = store / "summary.json"
    with summary.open("wb") as output, (store / "hunt.log").open("wb") as log:
        done = subprocess.run(command, stdout=output, stderr=log, check=False)
    return result_of(summary.read_text(), done.returncode)


def _print_aim(root: Path) -> None:
    runs = {journal.resolve().parent for journal in root.glob("roles-*/*/*/journal")}
    hits = [hit for run in runs for hit in leader_hits(run)]
    if hits:
        share = f"{sum(hits)} of {len(hits)} ({sum(hits) / len(hits):.0%})"
        print(f"\nfaults for the leader of the role data that hit the primary: {share}")
    else:
        print("\nno fault was aimed at the leader of the role data")


def _print_row(name: str, found: str, anomalies: str, results: list[Result]) -> None:
    elapsed_s = sum(result.elapsed_s for result in results)
    rate = 60 * sum(result.faults for result in results) / (elapsed_s or 1)
    judged, runs = sum(result.judged for result in results), sum(result.runs for result in results)
    share = f"{judged} of {runs} ({judged / (runs or 1):.0%})"
    print(
        f"| {name} | {found} | {elapsed_s:.0f} | {anomalies} | {rate:.1f} | {share} |", flush=True
    )


if __name__ == "__main__":
    sys.exit(main())
