"""The phases `settle` and `final`, which test that the system recovers.

They follow the load, once all faults are healed. `FinalPhase` performs both: it waits for the
system to settle, reads all keys, and retries the operations that have not worked since healing.
This module connects it to the state of the run.
"""

from dataclasses import replace

from splitbrain.core.fault_history import fault_lives
from splitbrain.core.workload import Load
from splitbrain.engine.controller.evidence.leak_watch import LeakWatch
from splitbrain.engine.controller.phases.replicas import ReplicaEvidence
from splitbrain.engine.controller.phases.run_state import RunState


def check_recovery(run: RunState, load: Load, replicas: ReplicaEvidence, leaks: LeakWatch) -> None:
    """Restart the daemons that faults made exit, perform the final phase, and warn of leaks."""
    assert run.scheduler is not None
    assert run.daemon_watch is not None

    # Stop if the daemons have used data from before this run: the system would be blamed for it.
    run.require_no_leftover()

    faults = fault_lives(enumerate(run.scheduler.events))
    has_restarted = run.daemon_watch.restart_after_healing(faults)
    if has_restarted:
        run.healed_s = run.now_s()  # the recovery bound begins anew

    is_fit_for_another_run = _perform_final_phase(run, load, replicas)
    if not is_fit_for_another_run:
        run.is_reusable = False

    # A leak is a daemon's number of threads or file descriptors that grows with every fault.
    if not run.control.stopped:
        for leak in leaks.finish(run.scheduler.events, run.plan.worker_count):
            run.records.note_rule(leak)


def _perform_final_phase(run: RunState, load: Load, replicas: ReplicaEvidence) -> bool:
    """Perform the final phase, and return whether the system is fit for another run."""
    from splitbrain.engine.controller.final.final_phase import FinalPhase  # noqa: PLC0415 - slow
    from splitbrain.engine.store.evidence_so_far import EvidenceSoFar  # noqa: PLC0415

    assert run.workers is not None
    evidence = EvidenceSoFar(run.directory)
    return FinalPhase(
        # The settler waits until the system reports no work in progress.
        settler=run.make_settler(),
        workers=run.workers,
        load=load,
        healed_s=run.healed_s,
        # The phase reads the growing journal repeatedly, to see what is left to try.
        evidence=lambda: replace(evidence.read(), facts=run.collect_facts()),
        enter_phase=run.enter_phase,
        record=run.store_final_record,
        # Replicas are read before writes are retried, which could overwrite a difference.
        before_writes=replicas.read_before_writes,
        replicas=replicas.make_reader(),
    ).perform()
