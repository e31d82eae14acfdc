"""Connects a run to the test that directs it, before and after the load.

Within `splitbrain.start`, a test sends steps such as faults and waits. A `ScriptPlayer` performs
them during the load, and records them as a script, with which the run can be replayed.
"""

from collections.abc import Collection, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import replace
from functools import cache, partial

from msgspec import structs

from splitbrain.core.client import Directable
from splitbrain.core.errors import InterruptedRunError
from splitbrain.core.evidence import Evidence, Log, Need
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.plugin import implements
from splitbrain.core.value import Value
from splitbrain.engine.controller.evidence.collection import PeekingCollector
from splitbrain.engine.controller.evidence.fetcher import TailFetcher
from splitbrain.engine.controller.evidence.thread_watch import ThreadWatch
from splitbrain.engine.controller.faults.scenario_player import ScenarioPlayer
from splitbrain.engine.controller.hosts import Specs
from splitbrain.engine.controller.phases.replicas import ReplicaEvidence
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.controller.script.crash_steps import CrashSteps
from splitbrain.engine.controller.script.message_steps import require_taps
from splitbrain.engine.controller.script.node_setup import (
    find_operated_daemons,
    require_operated_daemons,
)
from splitbrain.engine.controller.script.part_reader import PartReader
from splitbrain.engine.controller.script.player import ScriptPlayer
from splitbrain.engine.controller.script.sockets import SocketLender
from splitbrain.engine.store.evidence_so_far import EvidenceSoFar
from splitbrain.user_code.calls import call_plugin


def apply_test_setup(run: RunState, specs: Specs) -> Specs:
    """Return the daemons as the run's test wants them, and keep its stopped nodes from starting."""
    script = run.plan.script
    if script is None or run.experiment.script is None:
        return specs

    if script.watches_messages:
        require_taps(run.cluster).watch()

    changes = script.changes
    if changes != {}:
        require_operated_daemons(run.cluster, "configure=")
    if changes is None:
        try:
            changes = run.experiment.script.source.configure(specs)
        except EOFError:
            raise InterruptedRunError("the test ended before the daemons started") from None
        plan = replace(run.plan, script=structs.replace(script, changes=changes))
        run.experiment = replace(run.experiment, plan=plan)
        run.directory.write_plan(plan)

    setup = run.node_setup
    setup.changes = dict(changes)
    setup.edits += any(changes.values()) or bool(script.stopped)
    specs = {node: setup.adjust(node, specs[node]) for node in specs}
    if daemons := find_operated_daemons(run.cluster):
        daemons.adjust_specs = setup.adjust
    if script.stopped:
        setup.withhold(run.cluster, specs, script.stopped)
    return specs


def make_script_player(
    run: RunState, scenario_player: ScenarioPlayer, threads: ThreadWatch, replicas: ReplicaEvidence
) -> ScriptPlayer:
    """Return the player for a run whose plan has a script.

    scenario_player: tells the scheduler which fault to inject or heal next.
    threads: records where the nemesis `thread-pause` stops the system's threads.
    """
    assert run.workers is not None

    def watch_threads(nemesis: Nemesis) -> None:
        """Start recording pauses if the test uses an unplanned nemesis that pauses threads."""
        threads.begin([nemesis], run.system.code_packages)

    journal = EvidenceSoFar(run.directory)
    tails = TailFetcher(run.cluster, run.system, run.directory.path)

    def read_evidence(needs: Collection[Need]) -> Evidence:
        collector = PeekingCollector(run)
        return replace(
            journal.read(),
            logs=collector.collect_logs() if Need.LOGS in needs else None,
            traces=collector.collect_traces() if Need.TRACES in needs else None,
        )

    def read_new_logs() -> Sequence[Log]:
        return PeekingCollector(run, tails).collect_logs()

    return ScriptPlayer(
        run,
        scenario_player,
        on_new_nemesis=watch_threads,
        follows_directions=cache(partial(_has_directable_clients, run)),
        read_evidence=read_evidence,
        parts=PartReader(EvidenceSoFar(run.directory), read_new_logs, run.workers.meanings),
        crashes=CrashSteps(
            run=run, replicas=replicas, read_new_logs=read_new_logs, pacer=scenario_player.pacer
        ),
    )


def lend_sockets(run: RunState) -> AbstractContextManager[None]:
    """Return a context within which a test's own drivers can reach the nodes."""
    folder = None if run.experiment.script is None else run.experiment.script.source.folder
    if folder is None or run.cluster.cluster_kind.is_simulated:
        return nullcontext()
    return SocketLender(folder, run.cluster, lambda: run.specs).serving()


def _has_directable_clients(run: RunState) -> bool:
    """Return whether the run's clients follow directions. The simulator does that for its own."""
    if run.cluster.cluster_kind.is_simulated:
        return True
    if run.experiment.workload_with_clients is not None:
        return False
    with suppress(Exception):  # the clients' threads report that
        factory = run.system.client(run.experiment.vocabulary, run.cluster.topology)
        return implements(call_plugin("creating a client", factory), Directable)
    return False


def finish_script(run: RunState, player: ScriptPlayer) -> dict[str, Value]:
    """Store the plan with the steps that the test took, and return the facts about them."""
    run.experiment = replace(run.experiment, plan=player.finish())
    run.directory.write_plan(run.plan)
    return player.collect_facts()
