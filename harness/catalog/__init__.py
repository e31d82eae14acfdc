"""The catalogue: systems, workloads, nemeses, checkers and clusters by name, and plug-ins."""

from typing import TYPE_CHECKING

from splitbrain.catalog.builtins import (
    CHECKERS,
    CLUSTERS,
    MODELS,
    NEMESES,
    PACKAGED_SINCE,
    PACKAGES,
    SYSTEMS,
    WORKLOADS,
)
from splitbrain.catalog.failures import bug, bugs, finding, findings, plan_of_bug, plan_of_finding
from splitbrain.catalog.lookup import (
    LISTINGS,
    checker,
    checker_constructor,
    cluster,
    cluster_kind,
    cluster_kinds,
    expanded,
    is_builtin,
    is_own_cluster,
    is_replaced,
    is_subclass,
    model,
    names,
    nemesis,
    node_count_of,
    rate_of,
    resolve_checker,
    system,
    system_defaults,
    usual_faults,
    workload,
)
from splitbrain.core.former_names import former_names

__all__ = [
    "CHECKERS",
    "CLUSTERS",
    "LISTINGS",
    "MODELS",
    "NEMESES",
    "PACKAGED_SINCE",
    "PACKAGES",
    "SYSTEMS",
    "WORKLOADS",
    "bug",
    "bugs",
    "checker",
    "checker_constructor",
    "cluster",
    "cluster_kind",
    "cluster_kinds",
    "expanded",
    "finding",
    "findings",
    "is_builtin",
    "is_own_cluster",
    "is_replaced",
    "is_subclass",
    "model",
    "names",
    "nemesis",
    "node_count_of",
    "plan_of_bug",
    "plan_of_finding",
    "rate_of",
    "resolve_checker",
    "system",
    "system_defaults",
    "usual_faults",
    "workload",
]

if not TYPE_CHECKING:
    __getattr__ = former_names(__name__)
