"""Performs a run in an emulated machine, and brings its evidence into the run directory.

Emulation is slow, so runs share saved states of the machine. A run passes through up to three, and
skips the work for those that are in the cache already:

    image --(plan_to_set_up)--> system set up --(plan_to_branch)--> branch --(plan)--> end

The *image* is the booted machine. A *branch* is an optional entry in the schedule: all seeds share
one run up to it, and get their own faults after it. At each arrow the machine is resumed with a
*message*, which gives that plan to the *guest*, the program inside (`guest.py`).

A state is cached under the plan that leads to it, so that plan must not have the run's own seed.
`plan_to_set_up` has the seed 0 and no faults, and `plan_to_branch` has the seed that the branch
names. Thus a run with seed 8 that follows one with seed 7 performs only the last arrow.

`SavedState` is an entry in the cache, and `Saved` names its files. A `Step` records one arrow, for
replays.
"""

import contextlib
import pickle
import time
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from pathlib import Path
from typing import Any

import msgspec

from splitbrain import catalog
from splitbrain.cluster.replay.cluster import Replay
from splitbrain.cluster.replay.guest_files import files_of_plugin, tree, used_modules
from splitbrain.cluster.replay.image import (
    Image,
    SavedState,
    ensure_image,
    images_folder,
    saved_state,
)
from splitbrain.cluster.replay.machine import Saved, qemu_version
from splitbrain.cluster.replay.own_machine import OwnMachine, Step
from splitbrain.cluster.replay.private_files import apparent_secrets
from splitbrain.core.errors import HarnessError, InterruptedRunError, UsageError
from splitbrain.core.evidence import MACHINE
from splitbrain.core.fault import Schedule
from splitbrain.core.journal import Header, Phase
from splitbrain.core.plugin import implemented
from splitbrain.core.run import Monitor, Plan
from splitbrain.core.system import needed_packages
from splitbrain.core.value import Value
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.experiment import Experiment, RunOutcome
from splitbrain.engine.store.run_directory import (
    RunDirectory,
    load_run,
    plan_from_value,
    plan_to_value,
)
from splitbrain.nemeses.restarts.branch import Branch
from splitbrain.nemeses.restarts.upgrade import Upgrade
from splitbrain.runs.emulator.guest import Ended, GuestRequest, Settings
from splitbrain.runs.emulator.machine_runner import MachineRunner
from splitbrain.runs.preparation.plan import default_workload
from splitbrain.user_code.calls import is_users
from splitbrain.user_code.portable_files import plugin_files
from splitbrain.util.sources import sources_hash

# The defaults of the fields that matter only to the load. `make_set_up_plan` resets these fields,
# so that plans which differ only in them share a saved state.
_DEFAULT_LOAD: Mapping[str, Any] = {
    field.name: field.default
    for field in fields(Plan)
    if field.name in ("time_limit_s", "rate_hz", "interval_s", "drawing", "scenarios", "failover_s")
}
_BRANCH_MISSED = (
    "the branch was not reached: change its condition, or its `seed`, which leads there"
)
_GUEST_CLUSTER = "embedded"
"""The cluster that the same plan names inside the machine."""
_SLOW_SYSTEMS = ("cassandra", "hazelcast", "kafka", "rabbitmq", "zookeeper")
"""Systems on the virtual machines of Java and Erlang, which need much processor time to start."""
_FOLDER = "/run/splitbrain/work"
"""The working directory in the machine, if the plan uses none of the user's plug-in files."""


@dataclass(frozen=True, slots=True)
class _Workspace:
    """The image of a run, and the user's files that each request takes into the machine."""

    image: Image
    sources: dict[str, bytes]
    """The user's plug-ins, by absolute path."""
    folder: str
    """The guest's working directory."""

    def locate_state(self, plan: Plan) -> SavedState:
        """Return the cache entry for the state to which a plan leads."""
        return saved_state(self.image, repr((plan_to_value(plan), self.folder, self.sources)))

    def make_message(self, plan: Plan, *, stops_after_set_up: bool = False) -> bytes:
        return pickle.dumps(GuestRequest(plan, self.sources, self.folder, stops=stops_after_set_up))


class EmulatedLifecycle(MachineRunner):
    """Like `Lifecycle`, for a run that takes place in an emulated machine."""

    def __init__(
        self, experiment: Experiment, run: RunDirectory, monitor: Monitor, control: Control
    ) -> None:
        super().__init__(run, monitor, control)
        self._experiment = experiment

    def perform(self) -> RunOutcome:
        """Perform the run and return its outcome."""
        try:
            return self._run_from_saved_states()
        except HarnessError as error:
            return self._record_failure(error)

    def _record_failure(self, error: HarnessError) -> RunOutcome:
        """Return the outcome of a run that did not take place, and record why."""
        interrupted = isinstance(error, InterruptedRunError)
        reason = one_line(error)
        now_ns = time.monotonic_ns()
        with contextlib.closing(self._run.create_journal()) as journal:
            journal.append(Header(run=self._run.path.name, wall_s=time.time(), time_ns=now_ns))
            journal.append(Phase(name="done", time_ns=now_ns, reason=reason))
        evidence = load_run(self._run.path).evidence
        failure = None if interrupted else str(error)
        return RunOutcome(
            evidence=evidence, schedule=None, failure=failure, interrupted=interrupted
        )

    def _run_from_saved_states(self) -> RunOutcome:
        """Create the saved states that the plan needs, and perform the run from the last one."""
        if self._experiment.plan.system in _SLOW_SYSTEMS:
            self._monitor.message("its first run takes ten minutes or more on --cluster replay")
        image = self._ensure_image()
        plan = as_stored(self._make_guest_plan(schedule=self._experiment.schedule))
        workspace = _make_workspace(image, plan)
        self._run.begin()
        # `plans_to_branch` has one plan if the schedule has a branch, and is empty otherwise.
        plan_to_set_up, *plans_to_branch = list_plans_of_saved_states(
            plan, self._experiment.plan.kinds()
        )

        state = workspace.locate_state(plan_to_set_up)
        if not state.exists:
            self._monitor.message(f"setting {plan.system} up, once for all seeds")
        message = workspace.make_message(plan_to_set_up, stops_after_set_up=True)
        ended_early = self.ensure_state(state, image.saved, message)
        if ended_early is not None:
            return self._load_outcome(ended_early, image)

        if plans_to_branch:
            return self._run_through_branch(workspace, state.saved, plans_to_branch[0], plan)
        return self._run_to_end(workspace, state.saved, plan, earlier_steps=())

    def _run_through_branch(
        self, workspace: _Workspace, set_up: Saved, plan_to_branch: Plan, plan: Plan
    ) -> RunOutcome:
        """Reach the state at the branch from the set-up system, and perform the rest of the run."""
        state = workspace.locate_state(plan_to_branch)
        if not state.exists:
            self._monitor.message("running up to the branch, once for all seeds")
        step = Step(set_up.path.name, workspace.make_message(plan_to_branch))
        ended_early = self.ensure_state(state, set_up, step.message)
        if ended_early is None:
            return self._run_to_end(workspace, state.saved, plan, earlier_steps=[step])

        # The run has ended without reaching the branch. It has used the branch's seed, so it counts
        # as the requested run only if the seeds are equal.
        self._write_recording(workspace.image, [step], workspace.sources)
        if plan_to_branch.seed != plan.seed and not ended_early.failure:
            ended_early = replace(ended_early, failure=_BRANCH_MISSED)
        return self._load_outcome(ended_early, workspace.image)

    def _run_to_end(
        self, workspace: _Workspace, saved: Saved, plan: Plan, earlier_steps: Sequence[Step]
    ) -> RunOutcome:
        """Perform the rest of a run. earlier_steps: those from the set-up system to `saved`."""
        step = Step(saved.path.name, workspace.make_message(plan))
        self._write_recording(workspace.image, [*earlier_steps, step], workspace.sources)
        ended = self.resume(workspace.image, saved, step.message)
        assert ended is not None
        return self._load_outcome(ended, workspace.image)

    def _write_recording(self, image: Image, steps: list[Step], sources: Iterable[str]) -> None:
        """Record how the run can be repeated in this machine, beginning with the set-up system.

        steps: each names a saved state, and the message with which it was resumed.
        """
        files = [*self._list_local_paths(), *sources]
        cache = images_folder().parent
        # Releases are in the cache, and need no search for secrets.
        user_files = [Path(name) for name in files if not Path(name).is_relative_to(cache)]
        OwnMachine(
            image=image.name,
            fingerprint=SavedState(image, image.path / steps[0].state).fingerprint,
            steps=steps,
            qemu=qemu_version(),
            files=files,
            secrets=[*apparent_secrets(path for top in user_files for path in tree(top))],
        ).write(self._run)

    def _list_local_paths(self) -> Sequence[str]:
        cluster = self._experiment.cluster
        assert isinstance(cluster, Replay)
        return (*cluster.homes, *files_of_plugin(self._experiment.system))

    def _load_outcome(self, ended: Ended, image: Image) -> RunOutcome:
        stored = load_run(self._run.path)
        made_s = int(image.saved.devices.stat().st_mtime)
        machine: Value = {"image": image.name, "made_s": made_s, "sources": sources_hash()}
        facts = {**stored.evidence.facts, MACHINE: machine}
        self._run.write_json("facts.json", facts)
        return RunOutcome(
            evidence=replace(stored.evidence, facts=facts),
            schedule=stored.schedule,
            failure=ended.failure,
            refused=ended.refused,
            interrupted=ended.interrupted,
        )

    def _make_guest_plan(self, **changes: Any) -> Plan:  # noqa: ANN401 - as `Plan` declares them
        """Return the plan as the guest runs it.

        The machine has the files of a release, but not the links that lead to them. So the plan
        names their real directory instead of the release.
        """
        plan = self._experiment.plan
        home = None if plan.home is None else str(Path(plan.home).resolve())
        # The plan is part of a saved state's cache key. Clear the name of the test, so that all
        # tests of a suite share their states.
        return replace(plan, cluster=_GUEST_CLUSTER, home=home, release=None, test="", **changes)

    def _ensure_image(self) -> Image:
        experiment = self._experiment
        plan = self._experiment.plan
        cluster = experiment.cluster
        assert isinstance(cluster, Replay)
        packages = needed_packages(experiment.system, has_home=plan.home is not None)
        cluster.require_packages(packages)
        settings = Settings(
            node_count=plan.node_count,
            disk=cluster.disk,
            mounts=tuple(cluster.homes),
            warm_up=self._make_warm_up_plan(),
        )
        return ensure_image(
            packages,
            self._list_local_paths(),
            purpose=repr(settings),
            message=pickle.dumps(settings),
            say=self._monitor.message,
            stopped=lambda: self._control.stopped,
        )

    def _make_warm_up_plan(self) -> Plan:
        """Return the plan with which the guest preloads modules before the image is saved.

        It should load the same modules as the real run. The built-in Raft system stands in for a
        user's system.
        """
        plan = self._make_guest_plan()
        system = plan.system if catalog.is_builtin("system", plan.system) else "raft"
        return Plan(
            system=system,
            workload=default_workload(system, seed=0),
            cluster=_GUEST_CLUSTER,
            nemeses=("partition", "kill", "pause", "clock"),
            home=plan.home if system == plan.system else None,
        )


def _make_workspace(image: Image, plan: Plan) -> _Workspace:
    here = Path.cwd()
    modules = used_modules(plan.names(), plugin_files(plan.names()))
    sources = {str(here / path): path.read_bytes() for path in modules}
    return _Workspace(image, sources, folder=str(here) if sources else _FOLDER)


def as_stored(plan: Plan) -> Plan:
    """Return the plan after a round trip through JSON, as a replay would read it.

    Equal plans then pickle to the same bytes, so a run and its replay send the guest equal
    messages.
    """
    return plan_from_value(msgspec.json.decode(msgspec.json.encode(plan_to_value(plan))))


def make_set_up_plan(plan: Plan, kinds: Sequence[str]) -> Plan:
    """Return the plan by which the system is set up, without what only concerns the load.

    kinds: the kinds of the faults that the user has listed. They may be missing in `plan.nemeses`.
    """
    needed = filter(_changes_set_up, (*plan.nemeses, *kinds))
    return replace(
        plan,
        nemeses=tuple(dict.fromkeys((*needed, Branch.kind))),
        seed=0,
        schedule=Schedule(()),
        resolved=None,
        operations=None,
        **_DEFAULT_LOAD,
    )


def _changes_set_up(name: str) -> bool:
    """Return whether a nemesis may need to prepare something before the daemons start.

    name: a nemesis, or a group of which any member counts. A user's own nemesis always counts.
    """
    names, _optional = catalog.expanded([name])
    nemeses = map(catalog.nemesis, names)
    return any(
        implemented(nemesis.prepare) or is_users(nemesis) or isinstance(nemesis, Upgrade)
        for nemesis in nemeses
    )


def list_plans_of_saved_states(plan: Plan, kinds: Sequence[str]) -> Sequence[Plan]:
    """Return the plan that sets the system up, and then the plan that runs to the branch, if any.

    kinds: as for `make_set_up_plan`. Raises: UsageError if there are several branches.
    """
    set_up = make_set_up_plan(plan, kinds)
    branches = [fault for fault in plan.schedule or () if fault.kind == Branch.kind]
    if len(branches) > 1:
        raise UsageError(f"a schedule can have one branch, not {len(branches)}")
    seeds = [Branch().read_parameters(fault).seed for fault in branches]
    return (set_up, *(replace(plan, seed=seed) for seed in seeds))
