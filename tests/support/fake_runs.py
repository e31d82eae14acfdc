"""Stands in for the runs behind the pytest plug-in, so that a test of it takes milliseconds.

A fake run takes every step at once, and has the result that the test sets meanwhile.
"""

from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path

from msgspec import to_builtins
from timed_runs import op, timed_run

from splitbrain.cli.output import Collected
from splitbrain.core.exit_code import choose_exit_code
from splitbrain.core.run import RunResult
from splitbrain.core.scenario import Heal, Inject
from splitbrain.core.script import (
    Answer,
    Checkpoint,
    CheckpointResult,
    ClusterDescription,
    End,
    ScriptStep,
    StepStatus,
)
from splitbrain.core.verdict import Anomaly, Verdict, invalid, valid
from splitbrain.engine.controller.script.live_test import LiveTest

NODES = ("n1", "n2", "n3")
BAD = invalid([Anomaly(name="stale-read", explanation="a read was stale")])


def make_result(verdict: Verdict, **fields: object) -> RunResult:
    """Return the result of a run with one checker, and by default one operation."""
    fields = {"path": Path("run"), "evidence": timed_run([op(1)]), "rules": verdict.rules} | fields
    return RunResult(label="kv", status=verdict.status, verdicts={"it": verdict}, **fields)


@dataclass
class FakeRun:
    path: Path
    options: dict[str, object]
    verdict: Verdict
    fields: dict[str, object]
    """Further ones of its result."""
    checkpoint: CheckpointResult = field(default_factory=CheckpointResult)
    """What each checkpoint finds."""
    guards: tuple[str, ...] = ()
    """Those that the next answer brings."""
    failing: tuple[type, ...] = ()
    """The kinds of steps that fail."""
    ending: tuple[type, ...] = ()
    """The kinds of steps at which it ends without an answer."""
    steps: list[ScriptStep] = field(default_factory=list)
    faults: list[str] = field(default_factory=list)
    """Those that are active."""
    is_over: bool = False

    def harm(self, *, is_noticed: bool = True) -> None:
        """Make the run invalid. is_noticed: by checkpoints, and not only in the end."""
        self.verdict = BAD
        if is_noticed:
            self.checkpoint = CheckpointResult(suspicion="a checker suspects stale-read")

    def list_steps(self, kind: type) -> list[ScriptStep]:
        return [step for step in self.steps if isinstance(step, kind)]

    def take_steps(self, folder: Path) -> None:
        cluster = ClusterDescription(
            nodes=NODES,
            client_nodes=NODES,
            roles={},
            recovery_bound_s=1,
            pace=1,
            run_path=str(self.path),
        )
        with closing(LiveTest(folder)) as test, suppress(EOFError):
            test.begin(cluster)
            while not isinstance((call := test.next_call(None)).step, self.ending):
                self.steps.append(step := call.step)
                if isinstance(step, self.failing):
                    test.answer(Answer("it has failed", StepStatus.FAILED, call=call.id))
                else:
                    value, guards, self.guards = self._take(step), self.guards, ()
                    test.answer(Answer(call=call.id, nodes=("n1",), value=value, guards=guards))
                if isinstance(step, End) and not step.has_epilogue:
                    break

    def _take(self, step: ScriptStep) -> object:
        if isinstance(step, Inject):
            self.faults.append(step.id)
        elif isinstance(step, Heal) and step.fault in self.faults:
            self.faults.remove(step.fault)
        elif isinstance(step, Checkpoint):
            healed, self.faults = self.faults, []
            return to_builtins(self.checkpoint) | {"healed": healed}
        return {}


class FakeRuns(list[FakeRun]):
    """The runs so far. Each begins with this `verdict` and these `fields`."""

    def __init__(self, store: Path) -> None:
        self.store = store
        self.verdict = valid()
        self.fields: dict[str, object] = {}

    def run_with(self, options, _folders, steps_folder, _test) -> tuple[int, Collected]:
        run = FakeRun(self.store / f"run-{len(self)}", options, self.verdict, {**self.fields})
        run.path.mkdir()
        self.append(run)
        if steps_folder is not None:
            run.take_steps(steps_folder)
        run.is_over = True
        result = make_result(run.verdict, path=run.path, **run.fields)
        return choose_exit_code(result), Collected([result])
