"""Records the file operations of a run for a sweep, and stores them in the run's directory."""

from dataclasses import dataclass

import msgspec

from splitbrain.core.crash_states import RECORDING_FILE, FileRecording
from splitbrain.core.errors import RemoteError
from splitbrain.core.facts import Facts
from splitbrain.core.guarantee import KEEPS_WRITES
from splitbrain.core.journal import Complete, Invoke
from splitbrain.core.meanings import Meanings
from splitbrain.core.quorum import Quorum
from splitbrain.engine.controller.hosts import Specs
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.controller.script.node_setup import find_operated_daemons
from splitbrain.engine.controller.script.recovery_operations import plan_write
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.user_code.role_systems import parts_of


def list_inferred_folders(run: RunState, node: str) -> dict[str, list[str]]:
    """Return by daemon the inferred data directories that a sweep may record and restore.

    They are a guess, but a record ends at the first change of a file elsewhere, so its images are
    complete. Hosts that outlive the run may have files of others there, and get none.
    """
    inferred = {} if run.cluster.outlives_run else run.plan.data_dirs
    return {
        daemon: [path.replace("{node}", node) for path in paths]
        for daemon, paths in inferred.items()
        if paths
    }


@dataclass(slots=True)
class FileRecorder:
    """Does nothing unless the plan asks for a recording."""

    run: RunState
    _problem: str | None = "the daemons were running before the run"
    _cannot_trace: bool = False

    def begin(self, specs: Specs) -> None:
        """Call it before the first daemon starts."""
        run = self.run
        if not run.plan.is_recording_files:
            return
        self._problem = self._find_problem(specs)
        if self._problem is None:
            assert run.cluster.data_files is not None
            for node in specs:
                run.cluster.data_files.begin_recording([node], list_inferred_folders(run, node))
            run.node_setup.note_layout(specs, Quorum.of(run.experiment.facts))

    def end(self) -> None:
        """Call it when the load is over."""
        run = self.run
        if not run.plan.is_recording_files:
            return
        recording = FileRecording(problem=self._problem, is_lost=self._cannot_trace)
        if self._problem is None:
            try:
                recording = self._collect()
            except RemoteError as error:
                recording = FileRecording(problem=f"the record was lost: {error}", is_lost=True)
        if isinstance(run.directory, RunDirectory):
            run.directory.write(RECORDING_FILE, msgspec.msgpack.encode(recording))

    def _find_problem(self, specs: Specs) -> str | None:
        cluster, system = self.run.cluster, self.run.system
        if cluster.data_files is None or find_operated_daemons(cluster) is None:
            return "splitbrain must start the daemons itself, on embedded, Vagrant or SSH hosts"
        is_inferred = any(list_inferred_folders(self.run, node) for node in specs)
        if not (is_inferred or any(spec.data_dirs for node in specs for spec in specs[node])):
            return "no daemon declares `data_dirs`"
        if not system.survives_full_stop or Facts(system.facts).tolerates_memory_loss is not None:
            return "the system does not promise to survive a crash of all its nodes"
        reason = cluster.data_files.cannot_trap()
        self._cannot_trace = reason is not None
        return reason

    def _collect(self) -> FileRecording:
        run = self.run
        assert run.cluster.data_files is not None
        systems = (run.system, *parts_of(run.system).values())
        return FileRecording(
            records=tuple(run.cluster.data_files.end_recording().values()),
            layouts=tuple(run.node_setup.layouts),
            write=self._find_write(),
            has_setup=run.experiment.workload.setup(run.experiment.load) is not None,
            survives_power_cut=all(
                it.survives_power_cut and it.facts.get(KEEPS_WRITES) is not False for it in systems
            ),
        )

    def _find_write(self) -> Invoke | None:
        experiment = self.run.experiment
        meanings = Meanings.of(experiment.facts)
        records = self.run.directory.read_journal()
        for record in records if experiment.has_workload else ():
            if isinstance(record, Complete) and record.outcome == "ok":
                invoke = records[record.invoke]
                assert isinstance(invoke, Invoke)
                writes = meanings[meanings.kind(invoke.f, invoke.argument)].writes
                if writes and plan_write(experiment, invoke, 0):
                    return invoke
        return None
