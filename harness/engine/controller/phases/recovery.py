"""The phases `settle` and `final`, which test that the system recovers.

They follow the load, once all faults are healed. `FinalPhase` performs both: it waits for the
system to settle, reads all keys, and retries the operations that have not worked since healing.
"""

from splitbrain.core.fault_history import fault_lives
from splitbrain.core.workload import Load
from splitbrain.engine.controller.evidence.leak_watch import LeakWatch
from splitbrain.engine.controller.phases.replicas import ReplicaEvidence
from splitbrain.engine.controller.phases.run_state import RunState


def check_recovery(run: RunState, load: Load, replicas: ReplicaEvidence, leaks: LeakWatch) -> None:
    """Restart the daemons that faults made exit, perform the final phase, and warn of leaks."""
    from splitbrain.engine.controller.final.final_phase import FinalPhase  # noqa: PLC0415 - slow

    assert run.scheduler is not None
    assert run.daemon_watch is not None

    # Stop if the daemons have used data from before this run: the system would be blamed for it.
    run.require_no_leftover()

    faults = fault_lives(enumerate(run.scheduler.events))
    has_restarted = run.daemon_watch.restart_after_healing(faults)
    if has_restarted:
        run.healed_s = run.now_s()  # the recovery bound begins anew

    is_fit_for_another_run = FinalPhase(run, load, replicas).perform()
    if not is_fit_for_another_run:
        run.is_reusable = False

    # A leak is a daemon's number of threads or file descriptors that grows with every fault.
    if not run.control.stopped:
        for leak in leaks.finish(run.scheduler.events, run.plan.worker_count):
            run.records.note_rule(leak)
