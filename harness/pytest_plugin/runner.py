"""The object behind the fixture `splitbrain`, through which a test starts runs and hunts.

Each method adds the session's defaults to its arguments, calls the code of the matching command,
and records the result for the report of the suite. An error of the harness fails the test with one
line. A verdict is returned for the test to assert, and `unseen_results.py` notices if it does not.
The block of `start` asserts its verdict by itself.
"""

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, Unpack

import pytest

from splitbrain.core.errors import HarnessError
from splitbrain.core.exit_code import BAD_USAGE, FAILED, choose_exit_code
from splitbrain.pytest_plugin.frozen_time import exempt_from_freezing
from splitbrain.pytest_plugin.guards import defer_guards, raise_deferred_guards
from splitbrain.pytest_plugin.lost_errors import follow_futures
from splitbrain.pytest_plugin.recording import Recording
from splitbrain.pytest_plugin.results import USUAL_WIDTH, Checked, Hunted
from splitbrain.pytest_plugin.trials import is_trial
from splitbrain.pytest_plugin.unfinished import Unfinished
from splitbrain.pytest_plugin.unseen_results import UNSEEN
from splitbrain.util.interruptions import deferring_signal_errors

if TYPE_CHECKING:  # these modules import numpy, which takes a while and starts threads
    from splitbrain.core.findings import Symptom, Tally
    from splitbrain.core.run import Plan, RunResult
    from splitbrain.core.spec_changes import Configure
    from splitbrain.pytest_plugin.arguments import HuntArguments, RunArguments, StartArguments
    from splitbrain.pytest_plugin.steps.block import Block
    from splitbrain.pytest_plugin.steps.cluster import LiveCluster
    from splitbrain.runs.hosts.kept_hosts import KeptHosts
    from splitbrain.search.sweep.kind import Probe
    from splitbrain.shrinking.recheck import Recheck

__tracebackhide__ = True  # pytest shows the line of the test instead


class _BlockProvider(Protocol):
    def provide_block(
        self, make_own: Callable[[], Block], make_swept: Callable[[Probe], Block]
    ) -> Block:
        """Return what `start` gives a test that is being swept."""


WITNESS: pytest.StashKey[_BlockProvider] = pytest.StashKey()
"""Set in a session that runs a test for a sweep."""

_OUTCOMES_KEPT = 3
"""How many results a runner keeps. Each has a whole history, and a test may make many runs."""


@dataclass(frozen=True, slots=True)
class Runner:
    """The fixture `splitbrain`, which runs tests on the cluster of the pytest session.

    cluster, store, seed: from `--cluster`, `--splitbrain-store` and `--splitbrain-seed`.
    """

    cluster: str
    store: Path
    seed: int
    is_attached: bool = False
    """Whether the system is already running on the cluster."""
    hosts: KeptHosts | None = None
    """The Vagrant or SSH hosts that the tests of the session share."""
    width: int = USUAL_WIDTH
    """The width of reports, in columns."""
    folders: tuple[Path, ...] = ()
    """The folders from the test's up to pytest's root, which are searched for a settings file."""
    stderr: int | None = None
    """A copy of standard error that pytest does not capture. If it is set and some code hangs while
    holding Python's interpreter lock, a watchdog names that code there and kills the process."""
    outcomes: list[Checked | Hunted | Recheck] = field(
        default_factory=list, repr=False, compare=False
    )
    """The latest results, the newest first. A failed assertion is explained by one of them."""
    debug: bool = False
    """The default for `run(debug=...)`, from `--splitbrain-debug`."""
    config: pytest.Config | None = field(default=None, repr=False, compare=False)
    recording: Recording = field(default_factory=Recording, repr=False, compare=False)
    """Takes the test's runs for the report of the suite."""
    test: str = ""
    """pytest's id of the test."""
    unfinished: Unfinished[Block] = field(default_factory=Unfinished, repr=False, compare=False)
    """What the fixture has to report or stop after the test."""
    started_clusters: list[str] = field(default_factory=list, repr=False, compare=False)
    """For each call of `start`, where its nodes are."""
    started_systems: list[object] = field(default_factory=list, repr=False, compare=False)
    """Likewise its argument `system`."""

    def __post_init__(self) -> None:
        follow_futures()

    def __repr__(self) -> str:
        return f"<Runner on {self.cluster}, seed {self.seed}>"

    def _repr_pretty_(self, printer: Any, _is_cycle: bool) -> None:  # noqa: ANN401 - IPython's protocol
        """Keep Hypothesis from printing every field, with whole results, among a test's input."""
        printer.text(repr(self))

    def _lend_terminal(self, *, debug: bool) -> AbstractContextManager[None]:
        """Return a context in which a run that is being debugged can use the terminal."""
        if not debug or self.config is None:
            return nullcontext()
        from splitbrain.pytest_plugin.debugging import suspend_capture  # noqa: PLC0415

        return suspend_capture(self.config)

    def _refuse_debugging(self, method: str) -> None:
        if self.debug:
            advice = "debug one of its runs with `splitbrain run --replay RUN --debug`"
            pytest.fail(f"--splitbrain-debug does not apply to {method}(): {advice}", pytrace=False)

    def _remember[Outcome: Checked | Hunted | Recheck](self, outcome: Outcome) -> Outcome:
        self.outcomes.insert(0, outcome)
        del self.outcomes[_OUTCOMES_KEPT:]
        return outcome

    def _hand_over[Outcome: Checked | Hunted | Recheck](
        self, outcome: Outcome, method: str
    ) -> Outcome:
        """Return a result that only the test may read from now on, and must unless it is valid."""
        from splitbrain.pytest_plugin.steps.connection import describe_call  # noqa: PLC0415

        if self.config is not None:
            self.config.stash[UNSEEN].watch(outcome, describe_call(method))
        return outcome

    @contextmanager
    def _guard_run(self) -> Iterator[None]:
        """Use the session's shared hosts and the watchdog, and stop runs however the test ends.

        An interruption is raised when the context ends, so results must be recorded within it.
        """
        from splitbrain.user_code.heartbeat import HEARTBEAT  # noqa: PLC0415 - keeps pytest quick

        exempt_from_freezing()  # the test may have imported freezegun only just now
        with (
            deferring_signal_errors(),
            self.unfinished.running(),
            nullcontext() if self.hosts is None else self.hosts.in_use(),
            nullcontext() if self.stderr is None else HEARTBEAT.enabled(self.stderr),
        ):
            try:
                yield
            except HarnessError as error:
                self.recording.fail(str(error))

    def run(self, **arguments: Unpack[RunArguments]) -> Checked:
        """Run and check a system; each option of `splitbrain run` is an argument.

        `--time-limit 10` is `time_limit=10`, and a flag is `True`. An option that may be repeated
        takes a list, `--option` and `--parameter` take a dictionary, and `--schedule` also takes a
        `Schedule`. Classes and instances can stand for names. The default system is the project's.

        Raises: pytest's failure with one line when the harness itself failed.
        """
        checked = self._run(arguments, is_trial=is_trial())
        if checked.valid:  # otherwise the test's assertion says more, and the guards follow
            raise_deferred_guards()
        return self._hand_over(checked, "run")

    def start(
        self,
        *,
        load: bool = True,
        expect: str | Collection[str] | None = None,
        configure: Configure | None = None,
        stopped: str | Collection[str] = (),
        after_crash: Callable[[LiveCluster], object] | None = None,
        **arguments: Unpack[StartArguments],
    ) -> Block:
        """Start a system for a `with` block, in which the test injects faults step by step.

        Leaving the block heals them and checks the history. The test fails unless the run is valid.

        load: False leaves out the workload in the background.
        expect: an anomaly, or several, that the run must show instead of being valid.
        configure: takes a node and one of its daemons, and returns the `DaemonSpec` to run instead.
        stopped: nodes, roles or "all", which only `cluster.start` starts.
        after_crash: checks the cluster, which it takes, after a sweep has crashed its nodes.
        The other arguments are those of `run`; `nemeses` only prepares the cluster for them.
        """
        from splitbrain.core.script import Script  # noqa: PLC0415 - keeps pytest quick
        from splitbrain.pytest_plugin.arguments import find_start_problem  # noqa: PLC0415
        from splitbrain.pytest_plugin.steps.block import Block  # noqa: PLC0415

        if (problem := find_start_problem(arguments)) is not None:
            self.recording.fail(problem)

        expected = [expect] if isinstance(expect, str) else list(expect or ())
        if not (configure is None or callable(configure)):
            self.recording.fail("configure= takes a function of a node and a DaemonSpec")
        if not (after_crash is None or callable(after_crash)):
            self.recording.fail("after_crash= takes a function of the cluster")
        names = (stopped,) if isinstance(stopped, str) else tuple(map(str, stopped))
        script = Script(
            test=self.test, starts_load=load, stopped=names, changes=None if configure else {}
        )
        is_attached = self.is_attached or arguments.get("attach")
        cluster = str(arguments.get("cluster") or self.cluster)
        self.started_clusters.append("an attached system" if is_attached else cluster)
        self.started_systems.append(arguments.get("system"))

        def make_block(runner: Runner, script: Script, more: Mapping[str, object]) -> Block:
            given = {**arguments, **more}
            run = partial(Runner._run, runner, given, expected=expected, is_trial=is_trial())
            return Block(
                script,
                run,
                expected,
                runner.unfinished,
                self.recording,
                configure=configure,
                after_crash=after_crash,
            )

        witness = None if self.config is None else self.config.stash.get(WITNESS, None)
        if witness is None:
            return make_block(self, script, {})
        # The cluster of a sweep's trial may outlive this runner and the session's hosts.
        lasting = replace(self, unfinished=Unfinished(), hosts=None)
        return witness.provide_block(
            partial(make_block, self, script, {}),
            lambda probe: make_block(lasting, probe.prepare(script), probe.arguments),
        )

    def _run(
        self,
        arguments: Mapping[str, object],
        steps_folder: Path | None = None,
        expected: Collection[str] = (),
        *,
        is_trial: bool,
    ) -> Checked:
        """Perform a run. steps_folder: where the block of `start` sends its steps."""
        from splitbrain.cli.from_python import run_with  # noqa: PLC0415 - keeps pytest quick
        from splitbrain.pytest_plugin.suite_entries import summarize_runs  # noqa: PLC0415

        explicit = {name: value for name, value in arguments.items() if value is not None}
        defaults = {"store": self.store, "attach": self.is_attached, "debug": self.debug}
        # A replay takes its cluster and seed from the stored run. That run may name someone else's
        # code and hosts, so it is not trusted unless the test passes `trust` itself.
        if "replay" not in explicit:
            defaults |= {"cluster": self.cluster, "seed": self.seed, "trust": True}
        options = defaults | explicit

        with self._guard_run(), self._lend_terminal(debug=bool(options["debug"])):
            code, results = run_with(options, self.folders, steps_folder, self.test)
            unguarded = [_take_guards(it, is_live=steps_folder is not None) for it in results]
            entries = summarize_runs(unguarded, results.summary_path, expected)
            self.recording.add(entries, is_trial=is_trial)

        # A block interrupts its run itself, and then needs the result.
        if steps_folder is None and any(result.interrupted for result in results):
            raise KeyboardInterrupt
        deciding = _choose_deciding_result(results, code, self.recording)
        return self._remember(Checked(deciding, tuple(results), self.width))

    def hunt(self, *, duration: float | str, **arguments: Unpack[HuntArguments]) -> Hunted:
        """Hunt for a time, such as "5m"; the other options of `splitbrain hunt` are as for `run`.

        Raises: pytest's failure when the harness itself failed, or the system did not start.
        """
        from splitbrain.cli.from_python import hunt_with  # noqa: PLC0415 - keeps pytest quick
        from splitbrain.pytest_plugin.suite_entries import summarize_hunt  # noqa: PLC0415

        self._refuse_debugging("hunt")
        explicit = {name: value for name, value in arguments.items() if value is not None}
        defaults = {
            "for": duration,
            "store": self.store,
            "cluster": self.cluster,
            "seed": self.seed,
        }
        options = {**defaults, "attach": self.is_attached, **explicit}

        with self._guard_run():
            summary, path = hunt_with(options, self.folders, self.test)
            self.recording.add([summarize_hunt(summary, path, int(str(options["seed"])))])

        hunted = Hunted(summary, self.width, Path(str(options["store"])))
        if summary.ended == "interrupted":
            raise KeyboardInterrupt
        if summary.exit_code in (BAD_USAGE, FAILED):
            self.recording.fail(hunted.explanation)
        return self._hand_over(self._remember(hunted), "hunt")

    def recheck(
        self,
        plan: Plan,
        symptom: Symptom,
        measured: Tally | None = None,
        *,
        time_limit_s: float | None = None,
        workers: int = 1,
    ) -> Recheck:
        """Repeat a plan until it shows a finding, or has passed often enough to call it gone.

        `splitbrain new test` writes such calls. The plan keeps its own cluster and seed, and all
        its scenarios are played. measured: how often it failed; a rare failure takes more runs.
        """
        from splitbrain.cli.from_python import recheck_with  # noqa: PLC0415 - keeps pytest quick
        from splitbrain.cli.recheck import RecheckRequest  # noqa: PLC0415
        from splitbrain.pytest_plugin.suite_entries import summarize_stored_runs  # noqa: PLC0415

        self._refuse_debugging("recheck")
        plan = replace(plan, test=self.test)
        request = RecheckRequest(plan, symptom, measured, self.store, time_limit_s, workers)
        with self._guard_run():
            result = recheck_with(request)
            self.recording.add(summarize_stored_runs(result.runs))
        if result.interrupted:
            raise KeyboardInterrupt
        return self._hand_over(self._remember(result), "recheck")


def _take_guards(result: RunResult, *, is_live: bool) -> RunResult:
    """Defer the guards of a run's checkers, and return it without the warnings that are guards.

    is_live: whether a block has sent the steps, and so has got the guards of the transcript.
    """
    from splitbrain.core.rules import Rule  # noqa: PLC0415 - keeps pytest quick
    from splitbrain.core.script import read_transcript  # noqa: PLC0415

    guards = [record.text for record in result.rules if record.rule == str(Rule.PROBABLE_MISTAKE)]
    transcript = read_transcript(result.evidence.facts) if is_live else None
    given = [] if transcript is None else transcript.warnings
    defer_guards(text for text in guards if text not in given)
    guards += given
    return replace(result, warnings=tuple(text for text in result.warnings if text not in guards))


def _choose_deciding_result(
    results: Sequence[RunResult], code: int, recording: Recording
) -> RunResult:
    """Return a run whose verdict gave the exit code. Fail the test if the harness has failed."""
    for result in results:
        if choose_exit_code(result) in (BAD_USAGE, FAILED):
            # `refused` marks a usage error, as opposed to a failure of the harness.
            prefix = "" if result.refused else "the harness failed: "
            recording.fail(f"{prefix}{result.failure}")

    candidates = [result for result in results if choose_exit_code(result) == code]
    if not candidates:
        recording.fail(f"the runs ended early with code {code}; see standard error")
    # Prefer a run that still has its history, which is needed to explain the verdict. Of a series
    # of simulated runs, only some are stored.
    return next((result for result in candidates if result.evidence.history), candidates[0])
