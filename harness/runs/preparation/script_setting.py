"""Prepares a run for a script, whose faults are not known before it starts.

A script has the steps of a test. They come either from a *live test*, which is running now, or from
a stored plan that is being replayed. A test may inject any fault at any time, so nemeses are loaded
and checked on demand.
"""

from collections.abc import Mapping, Sequence

from msgspec import structs

from splitbrain import catalog
from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import UsageError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import Fault
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.plugin import implemented
from splitbrain.core.run import Plan
from splitbrain.core.system import System
from splitbrain.core.verdict import Checker
from splitbrain.engine.controller.faults.testbed import find_unusable_kinds
from splitbrain.engine.controller.script.live_test import get_live_test
from splitbrain.engine.controller.script.setting import ScriptSetting
from splitbrain.engine.controller.script.stored_script import StoredScript
from splitbrain.engine.verdicts.parts import PartJudge
from splitbrain.nemeses.restarts.upgrade import Upgrade
from splitbrain.runs.preparation.fault_validation import validate_fault
from splitbrain.runs.preparation.upgrade_releases import pass_builds_to_nemesis
from splitbrain.workloads.shared.derived import NewKeys
from splitbrain.workloads.shared.workload import Workload


def prepare_script(
    plan: Plan,
    system: System,
    workload: Workload,
    nemeses: Mapping[str, Nemesis],
    checkers: Sequence[Checker],
) -> ScriptSetting | None:
    """Return what the controller needs to perform a plan's script; None if there is no script.

    nemeses: those that the plan names, by kind.
    """
    if plan.script is None:
        return None
    live_test = get_live_test()
    if live_test is not None and catalog.cluster_kind(plan.cluster).emulated:
        message = "a test cannot take steps inside an emulated machine"
        raise UsageError(message, advice="use --cluster embedded or --cluster sim")
    judge = PartJudge(checkers)
    return ScriptSetting(
        source=live_test or StoredScript(plan.script),
        find_nemesis=_NemesisFinder(plan, system, nemeses).find,
        judge_part=judge.judge,
        find_anomaly=judge.find_anomaly,
        # `NewKeys` renames keys to unused ones, for a system that was in use before the run.
        key_names=workload if isinstance(workload, NewKeys) else None,
    )


class _NemesisFinder:
    """Loads each nemesis when a test first uses it, and validates each fault of the test."""

    def __init__(self, plan: Plan, system: System, named: Mapping[str, Nemesis]) -> None:
        self._plan = plan
        self._system = system
        self._by_kind = dict(named)
        self._usable_kinds: set[str] = set()

    def find(self, fault: Fault, testbed: Testbed, cluster: Cluster) -> Nemesis:
        """Return the nemesis for a fault. Raises: UsageError if the fault cannot be injected."""
        nemesis = self._by_kind.get(fault.kind) or self._load(fault.kind, cluster)
        if nemesis.kind not in self._usable_kinds:
            # Called only as a check: with no optional kinds, it raises if the nemesis cannot work.
            find_unusable_kinds(
                {nemesis.kind: nemesis}, optional=(), testbed=testbed, cluster=cluster
            )
            self._usable_kinds.add(nemesis.kind)

        # The test may have named the nemesis as file.py:Name, which differs from its kind.
        fault = structs.replace(fault, kind=nemesis.kind)
        validate_fault(fault, nemesis, self._system, cluster, self._plan.seed, testbed.daemon_names)
        return nemesis

    def _load(self, name: str, cluster: Cluster) -> Nemesis:
        nemesis = catalog.nemesis(name)
        if nemesis.kind not in self._by_kind and self._needs_preparation(nemesis, cluster):
            # The advice shows Python code: a kind in quotes, or the class Name of file.py:Name.
            argument = f'"{name}"' if name == nemesis.kind else name.rpartition(":")[2]
            message = f"the fault {nemesis.kind} must be prepared before the nodes start"
            raise UsageError(message, advice=f"add nemeses=[{argument}] to splitbrain.start")
        if isinstance(nemesis, Upgrade):
            # An upgrade needs to know the plan's builds of the system.
            pass_builds_to_nemesis(nemesis, self._plan, self._system, cluster)
        return self._by_kind.setdefault(nemesis.kind, nemesis)

    def _needs_preparation(self, nemesis: Nemesis, cluster: Cluster) -> bool:
        """Return whether a nemesis has a `prepare` step, or needs a missing cluster option."""
        script = self._plan.script
        if nemesis.kind == "message" and script is not None and script.watches_messages:
            return False  # that is its preparation
        if implemented(nemesis.prepare):
            return True
        needed_options = cluster.cluster_kind.options_for(nemesis.kind)
        return not needed_options.keys() <= self._plan.cluster_options.keys()
