"""Runs the hunts of blind/ and libraries/, and prints their results as a table."""

import argparse
import json
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import dataclass
from pathlib import Path
from typing import Any

COLUMNS = ("found", "seconds", "anomaly", "faults a minute", "runs with a verdict")


@dataclass(frozen=True, slots=True)
class Result:
    """What a hunt reported. error: how the harness failed, if it did."""

    findings: Sequence[Mapping[str, Any]] = ()
    error: str = ""
    elapsed_s: float = 0.0
    faults: int = 0
    runs: int = 0
    judged: int = 0

    @property
    def anomalies(self) -> str:
        return ", ".join(finding["anomaly"] for finding in self.findings)


def result_of(output: str, exit_code: int) -> Result:
    """Read what `hunt --json` printed. Only what a checker reports counts as found."""
    try:
        summary = json.loads(output)
    except ValueError:
        return Result(error=f"exit code {exit_code} without a summary")
    failures, counts = summary["failures"], summary["counts"]
    broken = [failure for failure in failures if not failure["checker"]]
    return Result(
        findings=[failure for failure in failures if failure["checker"]],
        error=f"exit code {exit_code}" if broken or exit_code not in {0, 1, 2} else "",
        elapsed_s=summary["elapsed_s"],
        faults=sum(summary["faults"].values()),
        runs=summary["runs"],
        judged=counts.get("valid", 0) + counts.get("invalid", 0),
    )


def parse_arguments(parser: argparse.ArgumentParser, store: Path) -> argparse.Namespace:
    """Add the options that both benchmarks have, and read the command line."""
    own = str(Path(sys.executable).with_name("splitbrain"))
    parser.add_argument("--for", dest="time", default="3m", help="of each hunt [3m]")
    parser.add_argument("--expect", type=int, default=0, help="hunts that must find their bug [0]")
    parser.add_argument("--jobs", type=int, default=1, help="hunts side by side [1]")
    parser.add_argument("--program", default=own, help="the splitbrain that hunts [this one]")
    parser.add_argument("--with", dest="options", default="", help="further options of `hunt`")
    parser.add_argument("--store", type=Path, default=store, help=f"[build/{store.name}]")
    given = parser.parse_args()
    if not shutil.which(given.program):
        sys.exit(f"{given.program} is no program: name the splitbrain of an installation")
    return given


def begin_table(subject: str, store: Path) -> Path:
    """Print the head of the table, and return a new directory for the stores of its hunts."""
    store.mkdir(parents=True, exist_ok=True)
    root = Path(tempfile.mkdtemp(prefix=time.strftime("%Y%m%dT%H%M%S-"), dir=store))
    columns = (subject, *COLUMNS)
    print(f"stores in {root}\n\n| {' | '.join(columns)} |\n|{'---|' * len(columns)}", flush=True)
    return root


def hunt_all(
    options: Mapping[str, Sequence[str]], root: Path, given: argparse.Namespace
) -> Iterator[tuple[str, Result]]:
    """Yield the name and the result of each hunt as it ends. options: of `hunt`, by that name."""
    pool = ThreadPoolExecutor(given.jobs)
    try:
        hunts = {pool.submit(_hunt, options[name], root / name, given): name for name in options}
        for hunt in as_completed(hunts):
            yield hunts[hunt], hunt.result()
    finally:
        pool.shutdown(cancel_futures=True)


def _hunt(options: Sequence[str], store: Path, given: argparse.Namespace) -> Result:
    store.mkdir()
    command = [
        *(given.program, "hunt", *options, "--for", given.time, "--no-shrink"),
        *("--store", store, "--json", *shlex.split(given.options)),
    ]
    summary = store / "summary.json"
    with summary.open("wb") as output, (store / "hunt.log").open("wb") as log:
        done = subprocess.run(command, stdout=output, stderr=log, check=False)
    return result_of(summary.read_text(), done.returncode)


def print_row(name: str, found: str, anomalies: str, results: list[Result]) -> None:
    """Print the row of one hunt, or the total of several."""
    if errors := {result.error for result in results if result.error}:
        found += f" (the harness failed: {', '.join(sorted(errors))})"
    elapsed_s = sum(result.elapsed_s for result in results)
    rate = 60 * sum(result.faults for result in results) / (elapsed_s or 1)
    judged, runs = sum(result.judged for result in results), sum(result.runs for result in results)
    share = f"{judged} of {runs} ({judged / (runs or 1):.0%})"
    print(
        f"| {name} | {found} | {elapsed_s:.0f} | {anomalies} | {rate:.1f} | {share} |", flush=True
    )
