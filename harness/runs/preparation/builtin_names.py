"""Warns of the user's plug-ins that have taken the name of a built-in one."""

from collections.abc import Iterator, Mapping, Sequence

from splitbrain import catalog
from splitbrain.checkers.shared.compose import name_verdicts
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.plugin import inherits_name
from splitbrain.core.run import Plan
from splitbrain.core.system import System
from splitbrain.core.verdict import Checker
from splitbrain.runs.preparation.run_checkers import takes_builtin_name
from splitbrain.user_code.calls import is_users


def warn_of_builtin_names(
    plan: Plan, system: System, nemeses: Mapping[str, Nemesis], checkers: Sequence[Checker]
) -> Iterator[str]:
    """Yield a line for each name in a run that means the user's plug-in, and not the built-in."""
    named = [
        ("cluster", plan.cluster),
        ("system", plan.system),
        *(("system", str(role.system)) for role in system.roles.values()),
        ("workload", plan.workload),
        *(("nemesis", name) for name in (*plan.nemeses, *nemeses)),
        *(("checker", name) for name in plan.checkers),
    ]
    taken = [(role, name) for role, name in named if catalog.is_replaced(role, name)]
    taken += [
        ("nemesis", kind)
        for kind, nemesis in nemeses.items()
        if kind in catalog.NEMESES and is_users(nemesis) and not inherits_name(nemesis, "kind")
    ]
    taken += [("checker", checker.name) for checker in checkers if takes_builtin_name(checker)]

    consequences = dict.fromkeys(taken, "which this run does not use")
    for verdict_name, checker in name_verdicts(checkers).items():
        if verdict_name != checker.name:
            consequences["checker", checker.name] = f"which is reported as {verdict_name!r}"

    for (role, name), consequence in consequences.items():
        yield f"your {role} {name!r} has the name of a built-in one, {consequence}: rename yours"
