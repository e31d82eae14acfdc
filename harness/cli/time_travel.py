"""Repeats a run in its own emulated machine: to its end, or up to a time for inspection.

"Its own machine" is the saved state from which the run began (`OwnMachine`). The emulator is
deterministic, so resuming that state with the same messages gives the same run.

The recording of a run is a list of *steps*. Each names a saved state, and the message with which
the machine was resumed from it. The first step begins with the system set up. There is a second
step if the schedule has a *branch*: a moment at which the machine is saved, so that runs with other
seeds can continue from there.
"""

import contextlib
import tempfile
import zlib
from collections.abc import Callable, Iterator
from dataclasses import replace
from multiprocessing.connection import Connection
from pathlib import Path

import msgspec

from splitbrain.cluster.replay.cluster import Replay
from splitbrain.cluster.replay.image import SavedState, boot_error
from splitbrain.cluster.replay.machine import Machine, qemu_version
from splitbrain.cluster.replay.own_machine import OwnMachine
from splitbrain.cluster.replay.timekeeper import Halted
from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.evidence import MACHINE, Evidence
from splitbrain.core.fault import BRANCH
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.run import Monitor, RunResult
from splitbrain.engine.controller.control import Control
from splitbrain.engine.report.durations import NS_PER_S, moment_text
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.run_directory import RunDirectory, create_run, load_run
from splitbrain.engine.verdicts.options import CheckOptions
from splitbrain.formats.checking.check import CHECKERS, check_path
from splitbrain.runs.emulator.machine_runner import MachineRunner
from splitbrain.runs.execute import store_result
from splitbrain.runs.hosts.held import require_node
from splitbrain.runs.replay import RepeatedRun

_POLL_S = 0.1


def replay_exactly(repeated: RepeatedRun, store: Path, monitor: Monitor) -> RunResult:
    """Repeat a run in its own machine; nothing of its system is needed on this computer.

    Raises: UsageError if the machine is gone, HarnessError if it fails.
    """
    recording = _load_recording(repeated.path, monitor.message)
    run = create_run(store, repeated.plan)
    with run.under_way():
        monitor.started(repeated.plan, run.path)
        monitor.message("in the run's own machine, with the software and files that it had then")
        runner = MachineRunner(run, monitor, Control())
        state = _restore_state(recording, len(recording.steps) - 1, repeated.path, runner)
        runner.resume(state.image, state.saved, recording.steps[-1].message)

        # Give the new run the machine and the checkers of the original, and judge it from its
        # files.
        recording.write(run)
        run.write(CHECKERS, (repeated.path / CHECKERS).read_bytes())
        run.write_json(
            "facts.json", {**load_run(run.path).evidence.facts, MACHINE: repeated.machine}
        )
        run.begin()  # points the store's link `latest` at this run
        try:
            # `trusts_run` allows importing those checkers of the run that are not built in.
            result = check_path(run.path, CheckOptions(trusts_run=True))
        except UsageError:
            # This computer may lack their files. Without the import, their verdicts are unknown.
            result = check_path(run.path, CheckOptions())
        return store_result(
            run, replace(result, trace_hash=Replay().fingerprint(run.journal_bytes()))
        )


@contextlib.contextmanager
def replay_until(
    run: Path, node: str, at_s: float | None, say: Callable[[str], object]
) -> Iterator[Connection]:
    """Repeat a run up to a time, and yield a connection for a command to the stopped machine.

    at_s: from the start of the load; None for the end of the final operations.
    Raises: UsageError if the run has no such node or time, or its machine is gone.
    """
    recording = _load_recording(run, say)
    evidence = load_run(run).evidence
    require_node(node, evidence.expected.nodes if evidence.expected else ())
    origin_ns, halt_ns = _find_start_and_halt(evidence, at_s)
    step_index = _find_step_before(halt_ns, recording, evidence)
    say(f"repeating the run up to {moment_text(halt_ns - origin_ns)}")

    with tempfile.TemporaryDirectory(prefix="splitbrain-replay-") as name:
        folder = Path(name)
        runner = MachineRunner(RunDirectory(folder), NullMonitor(), Control())
        state = _restore_state(recording, step_index, run, runner)
        halt_s = halt_ns / NS_PER_S
        with Machine(folder, memory_mb=state.image.memory_mb, halt_s=halt_s) as machine:
            machine.resume(state.image.kernel, recording.steps[step_index].message, state.saved)
            connection = Connection(machine.shell.detach())
            halted = _await_halt(machine, connection)
            so_far = "the same" if _has_same_journal(halted, run) else "NOT the same"
            moment = moment_text(halted.time_ns - origin_ns)
            say(f"stopped at {moment}, with all processes; so far it is {so_far} run")
            yield connection


def _find_step_before(halt_ns: int, recording: OwnMachine, evidence: Evidence) -> int:
    """Return the index of the last step that begins before this time."""
    branch_times_ns = [
        life.begun_ns or 0 for life in fault_lives(evidence.faults) if life.kind == BRANCH
    ]
    is_before_branch = halt_ns < min(branch_times_ns, default=0)
    return 0 if is_before_branch else len(recording.steps) - 1


def _await_halt(machine: Machine, connection: Connection) -> Halted:
    """Wait for the message that the machine sends when it reaches the requested time."""
    while machine.state() == "running" and not connection.poll(_POLL_S):
        pass
    try:
        return msgspec.msgpack.decode(connection.recv_bytes(), type=Halted)
    except EOFError:
        raise boot_error(machine) from None


def _has_same_journal(halted: Halted, original_run: Path) -> bool:
    """Return whether the machine's journal so far equals the beginning of the original one."""
    beginning = RunDirectory(original_run).journal_bytes()[: halted.length]
    return zlib.crc32(beginning) == halted.checksum


def _find_start_and_halt(evidence: Evidence, at_s: float | None) -> tuple[int, int]:
    """Return the start of the load, and the time to stop at."""
    origin_ns = evidence.phase_start_ns("main")
    end_ns = evidence.phase_start_ns("collect")
    if origin_ns is None or end_ns is None:
        raise UsageError("the run ended before its load", advice="its machine.log says why")
    halt_ns = end_ns if at_s is None else origin_ns + round(at_s * NS_PER_S)
    if halt_ns > end_ns:
        message = f"the run ended at {moment_text(end_ns - origin_ns)}"
        raise UsageError(message, advice="give an earlier time, or leave out --at")
    return origin_ns, halt_ns


def _load_recording(run: Path, say: Callable[[str], object]) -> OwnMachine:
    recording = OwnMachine.of(run)
    assert recording is not None
    recording.require_state(run)
    if recording.qemu != (local_qemu := qemu_version()):
        say(f"warning: it may differ: the run had {recording.qemu}, and here is {local_qemu}")
    return recording


def _restore_state(
    recording: OwnMachine, step_index: int, run: Path, runner: MachineRunner
) -> SavedState:
    """Return the saved state from which a step begins.

    The first state must still be in the cache. Later ones are recreated from it if they are gone.
    """
    state = recording.require_state(run)
    # Mark the state and its image as just used, since the cache evicts the least recently used.
    state.touch()
    state.image.keep()
    for earlier_index in range(step_index):
        earlier_state = state
        state = recording.state(state.image, earlier_index + 1)
        message = recording.steps[earlier_index].message
        ended_early = runner.ensure_state(state, earlier_state.saved, message)
        if ended_early is not None:
            raise HarnessError("the repeated run differs: it did not reach its branch")
    return state
