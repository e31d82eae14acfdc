"""The tables of the members of `System`, `Nemesis` and `Checker`, from their declarations."""

import inspect
from collections.abc import Mapping

from page_generators.markers import filled
from splitbrain import Checker, Nemesis, System
from splitbrain.catalog.field_docs import described
from splitbrain.core.plugin import members_of

BASES = {"extend/system.md": System, "extend/nemesis.md": Nemesis, "extend/checker.md": Checker}
_LINKS = {
    "client_class": "#clients",
    "daemons": "#daemons",
    "install": "#what-a-host-can-do",
    "mounts": "../clusters/embedded.md#directories-that-embedded-hosts-do-not-see",
    "goals": "../concepts/coverage.md#goals",
    "thresholds": "../guides/shrinking.md#simulated-runs",
    "after_start": "roles.md#start-order",
    "effects": "#effects",
    "inject": "#proofs",
    "own_times": "../reference/schedules.md#random-schedules",
    "invites_crash": "../reference/schedules.md#crashes-during-administration",
    "resolve": "../reference/faults.md#targets",
}
"""Where the manual says more about a member."""
_TOPICS: Mapping[type, Mapping[str, tuple[str, ...]]] = {
    System: {
        "[other levels of consistency](#what-it-promises)": ("guarantee", "consistency_levels"),
        "[your own builds](#programs-that-the-user-chooses)": ("home", "packages_with_home"),
        "[several kinds of node](roles.md)": ("roles",),
        "[long faults](../reference/schedules.md#faults-that-outlast-a-failover)": ("failover_s",),
        "[values of all sizes](values.md)": ("max_value_bytes", "stores_texts"),
        "[limiting what hunts write](../guides/hunting.md#runs)": ("max_fill_bytes",),
        "[comparing replicas](#comparing-replicas)": ("read_replica", "dump"),
        "[pause points in libraries](../guides/races.md#pause-points)": ("code_packages",),
        "[further faults](../reference/faults.md)": (
            "admin_commands",
            "failpoint_port",
            "survives_wipe",
            "kept_by_wipe",
            "survives_corruption",
            "stops_on_corruption",
            "survives_failed_fsync",
            "tolerates_memory_loss",
        ),
        "[upgrades](../guides/deployments.md)": (
            "supports_upgrade",
            "advise_against_upgrade",
            "find_release",
            "upgrade_order",
            "needs_upgrade_order",
            "can_roll_back",
            "is_upgrade_final",
            "finalize_upgrade",
            "survives_full_stop",
        ),
        "the fault `membership`": (
            "members",
            "change_members",
            "can_change_members",
            "can_transfer_leadership",
        ),
        "restarts after disk faults": ("to_restart",),
        "leaders that are slow to exit with their peers": ("stops_leaders_last",),
        "traces (the first two are required)": ("trace_path", "read_trace", "read_trace_pieces"),
        "data types without failover": ("promises_failover",),
        "options that hunts vary": ("drawable_options",),
        "checkers for one workload": ("judged_by",),
        "clients that share memory": ("clients_share",),
        "the version in reports": ("version",),
        "stopping your own threads": ("after_end",),
    },
    Nemesis: {
        "random parameters": ("varied",),
        "parameters in hunts": ("aimed", "mild", "partial", "repeated"),
    },
}
"""Members that the page only names, by purpose. `help` does not describe attributes, so one belongs
here only if the linked page explains it."""


def page(name: str) -> str:
    """Return a page with the table of its base class."""
    base = BASES[name]
    return filled(name, members=table(base, _LINKS) + _topics(base))


def _topics(base: type) -> str:
    """Return the table of the members that are only named, if the class has any."""
    if base not in _TOPICS:
        return ""
    rows = [f"| {topic} | `{'`, `'.join(names)}` |" for topic, names in _TOPICS[base].items()]
    where = f"The [Python API](../reference/python-api.md) and `help({base.__name__})`"
    return "\n".join([f"\n\n{where} have the others:\n", "| for | define |", "|---|---|", *rows])


def table(base: type, links: Mapping[str, str]) -> str:
    """Return a row for each member without a topic, with its docstring up to the exceptions."""
    rows, attributes = ["| attribute or method | meaning |", "|---|---|"], described(base)
    only_named = {name for names in _TOPICS.get(base, {}).values() for name in names}
    for name, member in members_of(base).items():
        if name in only_named:
            continue
        if member.parameters is None:
            label, text = f"`{name}`", attributes[name]
        else:
            label = f"`{name}({', '.join(member.parameters)})`"
            text = str(inspect.getdoc(getattr(base, name))).partition("Raises:")[0]
        label = f"[{label}]({links[name]})" if name in links else label
        text += f" Needs `{member.spec.needs}`." if member.spec.needs else ""
        rows.append(f"| {label} | {' '.join(text.split())} |")
    return "\n".join(rows)
