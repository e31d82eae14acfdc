"""Demonstration on embedded hosts: a correct system is valid, and three planted bugs are found.

`python -m splitbrain.demos.embedded` exits 0 if all results are as expected. Each run is a command
that a user could type, with its own store; two run at a time, since a run mostly waits, and their
reports are shown one after the other. Where embedded hosts cannot run, the simulator stands in.
"""

import shlex
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from pathlib import Path

from rich.console import Console
from rich.text import Text

from splitbrain import catalog
from splitbrain.cluster.embedded import cluster as embedded
from splitbrain.core.bug import PlantedBug
from splitbrain.core.exit_code import FAILED, INVALID, UNKNOWN, VALID
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Status, found_anomalies
from splitbrain.demos import run_demo
from splitbrain.engine.report.commands import short_path
from splitbrain.engine.report.subject import subject_of
from splitbrain.engine.report.terminal.screen import Screen, command_lines, print_lines
from splitbrain.engine.report.terminal.short_report import ShortReport
from splitbrain.engine.store.run_directory import find_run
from splitbrain.formats.checking.check import show_path

SEED = 7
BUGS = {
    "stale-read": "Linearizability: a Raft leader answers reads while it is cut off",
    "early-effect": "Causal consistency: a replica shows a write before its cause",
    "first-answer": "Quorums: R + W > N, but a read returns after the first answer",
}
FAULTS = ("partition", "kill", "pause", "clock")
CORRECT_S = 15
AT_ONCE = 2
VALID_ROWS, FAILING_ROWS = 13, 24
"""Of each report, so that the whole demonstration has at most 100 lines."""
_NEEDED_FOR = ("for partitions", "for clock faults")


@dataclass(frozen=True, slots=True, kw_only=True)
class Scene:
    """One run of the demonstration."""

    title: str
    arguments: tuple[str, ...]
    """Of the command `splitbrain`."""
    bug: PlantedBug | None = None

    @property
    def name(self) -> str:
        return "correct" if self.bug is None else self.bug.name

    def as_expected(self, result: RunResult) -> bool:
        if result.failure is not None:
            return False
        if self.bug is None:
            return result.valid
        verdict = result.verdicts.get(self.bug.checker)
        names = () if verdict is None else tuple(item.name for item in verdict.anomalies)
        return result.status is Status.INVALID and self.bug.anomaly in names

    def may_be_repeated(self, result: RunResult) -> bool:
        """Return whether a busy machine may explain a result: a missed bug, or no verdict.

        An election may come too late for a bug to show. Nothing excuses an
        accusation of the correct system, or a failure of the harness.
        """
        if result.failure is not None or self.as_expected(result):
            return False
        if self.bug is None:
            return not any(found_anomalies(result.verdicts)) and result.status is Status.UNKNOWN
        return True


def scenes(*, is_simulated: bool = False) -> Sequence[Scene]:
    """Return the runs of the demonstration, in order."""
    common = ("--seed", str(SEED), *(("--cluster", "sim") if is_simulated else ()))
    nemeses = ",".join(FAULTS)
    correct = Scene(
        title="A correct Raft, under partitions, crashes, pauses and wrong clocks",
        arguments=("run", "--nemesis", nemeses, "--time-limit", str(CORRECT_S), *common),
    )
    bugs = [
        Scene(
            title=BUGS[bug.name],
            arguments=("run", "--bug", bug.name, *common),
            bug=bug,
        )
        for bug in map(catalog.bug, BUGS)
    ]
    return [correct, *bugs]


def main() -> int:
    """Run the demonstration and return the exit code."""
    return demonstrate(Console(highlight=False, markup=False, emoji=False))


def demonstrate(console: Console, count: int | None = None, *, has_ending: bool = True) -> int:
    """Run and show the first `count` scenes, by default all, and return the exit code."""
    status, missing = embedded.status()
    # Hosts may start and yet lack one of the faults, as on a Fedora without a compiler.
    missing = [item for item in missing if status == "MISSING" or item[0].endswith(_NEEDED_FOR)]
    is_simulated = bool(missing)
    began_s = time.monotonic()
    store = Path(tempfile.mkdtemp(prefix="splitbrain-demo-"))
    planned = scenes(is_simulated=is_simulated)[:count]
    results = _play(planned, store, console)
    if results is None:
        return FAILED
    missed = [scene for scene in planned if scene.may_be_repeated(results[scene.name])]
    for scene in missed:
        repeated = _play([scene], store, console, is_last_try=True)
        if repeated is None:
            return FAILED
        results |= repeated
    wrong = [scene.name for scene in planned if not scene.as_expected(results[scene.name])]
    outcome = f"NOT AS EXPECTED: {', '.join(wrong)}" if wrong else "all as expected"
    summary = f"{len(planned)} runs in {time.monotonic() - began_s:.0f} s, {outcome}"
    if missed:
        summary += f"; {len(missed)} needed a second try"
    program = short_path(Path(sys.executable).with_name("splitbrain"))
    command = shlex.join([str(program), "show", str(store / planned[1].name / "latest")])
    lines = [Text(summary, "bold red" if wrong else "bold"), *command_lines({"next": command})]
    if is_simulated:
        what, advice = missing[0]
        lines.append(Text(f"these runs were simulated; real nodes need {what} ({advice})"))
    if has_ending:
        print_lines(console, lines)
    return INVALID if wrong else VALID


def _play(
    planned: Sequence[Scene], store: Path, console: Console, *, is_last_try: bool = False
) -> dict[str, RunResult] | None:
    """Run scenes, and return their results by name; None if the harness failed.

    Each is shown, unless it gets another try.
    """
    results, progress = {}, Console(stderr=True)
    with _running(planned, store) as runs:
        for scene, run in zip(planned, runs, strict=True):
            with progress.status(Text(scene.title)) if progress.is_terminal else nullcontext():
                code = run.result()
            if code not in (VALID, INVALID, UNKNOWN):
                sys.stderr.write(_output(store, scene).read_text("utf-8", "replace"))
                return None
            result = results[scene.name] = show_path(find_run(store / scene.name, None))
            if is_last_try or not scene.may_be_repeated(result):
                _show(console, scene, result)
    return results


def _show(console: Console, scene: Scene, result: RunResult) -> None:
    screen = Screen.of(console)
    rule = screen.glyphs.bar_full
    title = Text(f"{rule * 2} {scene.title} ".ljust(screen.text_width, rule), "bold blue")
    command = Text(f"$ splitbrain {shlex.join(scene.arguments)}", "dim")
    rows = VALID_ROWS if result.valid else FAILING_ROWS
    report = ShortReport(result, screen, subject_of(result)).lines({}, rows)
    print_lines(console, [title, command, *report])


@contextmanager
def _running(planned: Sequence[Scene], store: Path) -> Iterator[list[Future[int]]]:
    """Run all scenes, some in parallel; leaving the block early terminates them."""
    started: list[subprocess.Popen[bytes]] = []

    def play(scene: Scene) -> int:
        command = (sys.executable, "-m", "splitbrain", *scene.arguments)
        with _output(store, scene).open("wb") as output:
            run = subprocess.Popen(
                (*command, "--store", str(store / scene.name)),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
            )
            started.append(run)
            return run.wait()

    with ThreadPoolExecutor(AT_ONCE, "demo") as pool:
        runs = [pool.submit(play, scene) for scene in planned]
        try:
            yield runs
        finally:
            pool.shutdown(wait=False, cancel_futures=True)
            for run in started:
                if run.poll() is None:
                    run.send_signal(signal.SIGTERM)


def _output(store: Path, scene: Scene) -> Path:
    return store / f"{scene.name}.txt"


if __name__ == "__main__":
    run_demo("demo", main)
