"""Heals all faults: in the phase `heal`, and once more before the evidence is collected."""

from splitbrain.core.value import Value
from splitbrain.engine.controller.phases.run_state import RunState


class Healer:
    """Heals the faults of one run, and reports each problem only once."""

    def __init__(self, run: RunState) -> None:
        self._run = run
        self._reported_failures: set[str] = set()
        self._reported_expiries: dict[str, Value] = {}
        """By node, what its watchdog has undone."""

    def heal_all(self) -> None:
        run = self._run
        if run.scheduler is None:
            return

        for failure in run.scheduler.heal_all():
            run.is_reusable = False
            if failure not in self._reported_failures:
                self._reported_failures.add(failure)
                run.records.note("error", f"not healed: {failure}")
                run.monitor.message(f"could not heal {failure}")

        # A node that does not hear from the controller before its lease expires heals itself.
        for node, undone in run.cluster.expired().items():
            if self._reported_expiries.get(node) != undone:
                run.is_reusable = False
                self._reported_expiries[node] = undone
                run.records.note_expired_lease(node, undone)
