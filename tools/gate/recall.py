"""Hunt releases with publicly known bugs, and repaired ones; write which bugs were found.

A hunt is `splitbrain hunt`, told only the system and the release. Hunts that are in the store
already are not repeated. Exit codes: 0 as expected, 1 a repaired release was accused or too few
bugs were found, 254 wrong usage, 255 the harness itself failed.
"""

import shutil
import signal
import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from threading import Event

import msgspec

from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.exit_code import INVALID, VALID
from splitbrain.core.verdict import Status
from splitbrain.engine.report.durations import clock_text
from splitbrain.engine.store.result_file import result_from_value
from splitbrain.engine.store.summary_file import HuntSummary
from splitbrain.formats.checking.check import show_path
from splitbrain.gate.arguments import Parser, count, names, run_command
from splitbrain.gate.outcome import seed_of_run
from splitbrain.gate.released_bugs import BUGS, DEBIAN, ReleasedBug
from splitbrain.gate.summary import as_markdown

BEGIN, END = "<!-- `make recall` writes from here -->", "<!-- to here -->"
_HEADINGS = ("", "bug", "release", "found after", "repaired release", "why it was missed")
_POLL_S = 2.0


@dataclass(frozen=True, slots=True)
class ReleaseHunt:
    """One hunt of a release, with a store of its own."""

    system: str
    release: str
    seed: int
    root: Path

    @property
    def store(self) -> Path:
        return self.root / f"{self.system}-{self.release}-{self.seed}"

    @property
    def is_done(self) -> bool:
        return (self.store / "done").exists()

    def perform(self, limit_s: float, wanted: Sequence[ReleasedBug], stop: Event) -> None:
        """Hunt until the time is up; with wanted bugs, at most until all of them were seen."""
        shutil.rmtree(self.store, ignore_errors=True)
        self.store.mkdir(parents=True)
        command = [
            *(sys.executable, "-m", "splitbrain", "hunt", "--system", self.system),
            *(() if self.release == DEBIAN else ("--release", self.release)),
            *("--for", f"{limit_s:g}s", "--no-shrink", "--json"),
            *("--seed", str(seed_of_run(self.seed, 0)), "--store", str(self.store)),
        ]
        with (
            (self.store / "summary.json").open("wb") as summary,
            (self.store / "hunt.log").open("wb") as log,
            subprocess.Popen(command, stdout=summary, stderr=log) as process,
        ):
            seen: set[Path] = set()
            missing = {*wanted}
            while process.poll() is None and not stop.wait(_POLL_S):
                new = [path for path in self._results() if path not in seen]
                seen.update(new)
                missing -= {bug for path in new for bug in _shown_by(path, [*missing])}
                if wanted and not missing:
                    process.send_signal(signal.SIGINT)
                    break
        if summary_of(self.store) is None:  # it has failed, and is tried again next time
            why = (self.store / "hunt.log").read_text(errors="replace").strip().rpartition("\n")[2]
            sys.stderr.write(f"recall: no result in {self.store}: {why}\n")
        elif not stop.is_set():
            (self.store / "done").touch()

    def found(self, bugs: Sequence[ReleasedBug]) -> dict[ReleasedBug, float]:
        """Return the bugs that a run showed, each with the time from the hunt's first run on."""
        found: dict[ReleasedBug, float] = {}
        began_s = min((p.stat().st_mtime for p in self.store.glob("*/2*/checkers.json")), default=0)
        for path in self._results():
            for bug in _shown_by(path, [bug for bug in bugs if bug not in found]):
                found[bug] = path.stat().st_mtime - began_s
        return found

    @property
    def has_verdicts(self) -> bool:
        summary = summary_of(self.store)
        return summary is not None and summary.runs > summary.counts[Status.UNKNOWN]

    def _results(self) -> Sequence[Path]:
        return sorted(self.store.glob("*/2*/result.json"), key=lambda path: path.stat().st_mtime)


def summary_of(store: Path) -> HuntSummary | None:
    """Return what a hunt reported; None if it did not get that far."""
    with suppress(OSError, msgspec.DecodeError):
        return msgspec.json.decode((store / "summary.json").read_bytes(), type=HuntSummary)
    return None


def _shown_by(result: Path, bugs: Sequence[ReleasedBug]) -> Sequence[ReleasedBug]:
    """Return those of the bugs whose public report the evidence of a stored run fits."""
    if (
        not bugs
        or result_from_value(msgspec.json.decode(result.read_bytes())).status != Status.INVALID
    ):
        return ()
    run = show_path(result.parent)
    return [bug for bug in bugs if bug.fits(run)]


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """What the hunts say about a bug."""

    bug: ReleasedBug
    found: str
    is_found: bool = False
    repaired: str
    is_accused: bool = False

    @property
    def cells(self) -> Sequence[str]:
        bug = self.bug
        title, missed = f"[{bug.system}: {bug.title}]({bug.source})", bug.miss * (not self.is_found)
        return str(bug.number), title, bug.affected or "", self.found, self.repaired, missed


def row_of(bug: ReleasedBug, root: Path, seeds: int) -> Row:
    """Return what the hunts in a store say about a bug."""
    hunts = [ReleaseHunt(bug.system, bug.affected or "", n + 1, root) for n in range(seeds)]
    done = [hunt for hunt in hunts if hunt.is_done]
    times = [
        f"**{clock_text(after_s)}**, seed {hunt.seed}"
        for hunt in done
        for after_s in hunt.found([bug]).values()
    ]
    tried = sum(hunt.has_verdicts for hunt in done)
    missed = f"not found in {tried} of {seeds} seeds" if tried else "not run"
    control = ReleaseHunt(bug.system, bug.repaired or "", 1, root)
    is_accused = control.is_done and bool(control.found([bug]))
    state = "clean" if control.is_done and control.has_verdicts else "not run"
    repaired = f"{bug.repaired}: {'**accused**' if is_accused else state}"
    return Row(
        bug=bug,
        found=times[0] if times else missed,
        is_found=bool(times),
        repaired=repaired if bug.repaired else "none",
        is_accused=is_accused,
    )


def table(rows: Sequence[Row], root: Path) -> str:
    """Return the rows as Markdown, after the totals."""
    found = [row.bug.system for row in rows if row.is_found]
    summaries = [
        summary for path in root.glob("*/done") if (summary := summary_of(path.parent)) is not None
    ]
    runs = sum(summary.runs for summary in summaries)
    unknown = sum(summary.counts[Status.UNKNOWN] for summary in summaries)
    totals = (
        f"Found: {len(found)} of {len(rows)} bugs, in {len({*found})} databases. Of {runs} runs in "
        f"{len(summaries)} hunts, {runs - unknown} had a verdict."
    )
    return f"{totals}\n\n{as_markdown(_HEADINGS, [row.cells for row in rows])}"


def main(arguments: Sequence[str] | None = None) -> int:
    """Hunt, print the table, and return the exit code. Raises: UsageError, HarnessError."""
    parser = Parser(prog="python -m splitbrain.gate.recall", description=__doc__)
    parser.add_argument("--only", type=names, default=[], help="numbers of bugs, or systems")
    parser.add_argument("--for", dest="limit_s", type=count, default=600, help="seconds (600)")
    parser.add_argument("--seeds", type=count, default=2, help="hunts for a bug, at most (2)")
    parser.add_argument("--jobs", type=count, default=1, help="hunts at a time (1); 0 for none")
    parser.add_argument("--expect", type=count, default=0, help="bugs that must be found (0)")
    parser.add_argument("--store", type=Path, default=Path("build/recall"))
    parser.add_argument("--page", type=Path, help="write the table into this page")
    options = parser.parse_args(arguments)
    if unknown := {*options.only} - {name for bug in BUGS for name in bug.names}:
        raise UsageError(f"there is no bug or system {min(unknown)!r} in benchmarks/recall.md")
    bugs = [bug for bug in BUGS if not options.only or {*options.only} & {*bug.names}]
    if options.jobs:
        _hunt(bugs, options.store, options.seeds, options.limit_s, options.jobs)
    rows = [row_of(bug, options.store, options.seeds) for bug in bugs]
    text = table(rows, options.store)
    sys.stdout.write(f"{text}\n")
    if options.page is not None:
        _write(options.page, text)
    has_enough = sum(row.is_found for row in rows) >= options.expect
    return VALID if has_enough and not any(row.is_accused for row in rows) else INVALID


def _hunt(bugs: Sequence[ReleasedBug], root: Path, seeds: int, limit_s: int, jobs: int) -> None:
    """Hunt the affected releases, then the repaired ones, then again where bugs were missed."""
    stop = Event()

    def perform(hunt: ReleaseHunt) -> None:
        has = [bug for bug in bugs if (bug.system, bug.affected) == (hunt.system, hunt.release)]
        wanted = [bug for bug in has if not row_of(bug, root, hunt.seed - 1).is_found]
        if not (hunt.is_done or stop.is_set() or (has and not wanted)):
            sys.stderr.write(f"recall: hunting in {hunt.store}\n")
            hunt.perform(limit_s, wanted, stop)

    affected = [(bug.system, bug.affected) for bug in bugs if bug.affected]
    repaired = [(bug.system, bug.repaired) for bug in bugs if bug.affected and bug.repaired]
    with ThreadPoolExecutor(jobs) as pool:
        try:
            for seed in range(1, seeds + 1):
                releases = dict.fromkeys([*affected, *(repaired if seed == 1 else ())])
                hunts = [ReleaseHunt(system, release, seed, root) for system, release in releases]
                list(pool.map(perform, hunts))
        finally:
            stop.set()


def _write(page: Path, text: str) -> None:
    before, _, rest = page.read_text(encoding="utf-8").partition(BEGIN)
    _, end, after = rest.partition(END)
    if not end:
        raise HarnessError(f"{page} has no lines {BEGIN} and {END}")
    page.write_text(f"{before}{BEGIN}\n\n{text}\n\n{END}{after}", encoding="utf-8")


if __name__ == "__main__":
    sys.exit(run_command("recall", main, None))
