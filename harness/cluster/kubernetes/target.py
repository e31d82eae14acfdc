"""Finds the pods that a value of `--cluster` names, and asks for the user's consent to faults.

The value names running pods, by StatefulSet or by label, or a file of manifests that the run
applies in a new namespace. A pod's *owner* is its StatefulSet, Deployment or the like.
"""

import functools
import json
import os
import re
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import click

from splitbrain.cluster.kubernetes.kind import PREFIX
from splitbrain.cluster.kubernetes.kubectl import Kubectl, KubectlError, current_context
from splitbrain.cluster.kubernetes.pods import Pod, pods_in
from splitbrain.core.errors import UsageError
from splitbrain.core.roles import Role, Roles

YES = "SPLITBRAIN_YES"
"""The environment variable that `--yes` sets."""
# A warning about the limits of partitions, which is printed before asking for consent.
REACH = "partitions leave the API server and operators reachable: they may cause no failover"
_FORMS = "NAMESPACE/statefulset/NAME, NAMESPACE/LABEL=VALUE or FILE.yaml"
_STATEFULSET = re.compile(r"(?:statefulsets?|sts)(?:\.apps)?/([\w.][\w.-]*)")
_DRY_RUN_NAMESPACE = "splitbrain-new"
_consented_sources: set[str] = set()


class Node(NamedTuple):
    """What is known of a node before a run."""

    owner: str
    containers: Sequence[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """Pods that run already, or those that manifests will create."""

    kubectl: Kubectl
    nodes: Mapping[str, Node]
    """Empty if the manifests leave it to a Kubernetes operator to create the pods."""
    selector: str = ""
    owner: str | None = None
    """The name of the StatefulSet, if `--cluster` names one. Only its pods are then tested, even if
    `selector` matches others too."""
    manifests: Sequence[Any] = ()

    def pods(self, items: Sequence[Any] | None = None) -> list[Pod]:
        """Return the pods under test among `items`, which by default are fetched."""
        if items is None:
            items = self.kubectl.get("pods", f"--selector={self.selector}")["items"]
        return [pod for pod in pods_in(items) if self.owner in (None, pod.owner)]

    def roles(self) -> Roles:
        """Group the nodes into roles, one for each owner.

        There are no roles if all pods have the same owner, or if no two pods share an owner.
        """
        nodes_by_owner: dict[str, list[str]] = {}
        for name, node in self.nodes.items():
            nodes_by_owner.setdefault(node.owner or name, []).append(name)
        roles = {owner: Role(nodes=tuple(names)) for owner, names in nodes_by_owner.items()}
        return roles if 1 < len(roles) < len(self.nodes) else {}


@functools.cache
def find_target(source: str) -> Target:
    """Look up what a value of `--cluster` names. Raises: UsageError if there are no such pods."""
    text = source.removeprefix(PREFIX)
    namespace, _, selector = text.partition("/")
    try:
        if text.endswith((".yaml", ".yml")):
            return _read_manifests(text)
        # A label selector contains "=" or "(", as in `app=db` or `app in (db, cache)`.
        if not namespace or not (_STATEFULSET.fullmatch(selector) or re.search("[=(]", selector)):
            raise UsageError(f"{source!r} names no pods", advice=f"write {PREFIX}{_FORMS}")
        return _find_running_target(Kubectl(current_context(), namespace), selector)
    except KubectlError as error:
        raise UsageError(f"{source}: {error}") from error


def node_count(source: str) -> int | None:
    """Return the number of pods, if that is known before a run."""
    return len(find_target(source).nodes) or None


def require_consent(source: str, target: Target) -> None:
    """Show what faults will hit, and ask, once. Raises: UsageError without consent."""
    if source in _consented_sources:
        return
    namespace = "a new one" if target.manifests else target.kubectl.namespace
    lines = f"context:   {target.kubectl.context}\nnamespace: {namespace}\npods:      "
    click.echo(lines + (", ".join(target.nodes) or "all that appear"), err=True)
    click.echo(REACH, err=True)
    question = "Inject faults into these pods, and write to their database?"
    can_ask = sys.stdin.isatty() and sys.stderr.isatty()
    if os.environ.get(YES) != "1" and not (can_ask and click.confirm(question, err=True)):
        raise UsageError("faults in these pods need your consent", advice=f"add --yes, or {YES}=1")
    _consented_sources.add(source)


def _find_running_target(kubectl: Kubectl, selector: str) -> Target:
    owner = None
    if named := _STATEFULSET.fullmatch(selector):
        owner = named[1]
        labels = kubectl.get("statefulset", owner)["spec"]["selector"].get("matchLabels", {})
        selector = ",".join(f"{name}={value}" for name, value in labels.items())
    nodes: dict[str, Node] = {}
    # The target is needed to list the pods, so the loop fills its `nodes` in afterwards.
    target = Target(kubectl=kubectl, nodes=nodes, selector=selector, owner=owner)
    for pod in target.pods():
        pod.require_own_network()
        if not pod.is_leaving:
            nodes[pod.name] = Node(pod.owner, [*pod.containers])
    if not nodes:
        message = f"the namespace {kubectl.namespace!r} has no pod with {selector!r}"
        raise UsageError(message, advice=f"is {kubectl.context!r} the right context?")
    return target


def _read_manifests(path: str) -> Target:
    """Parse manifests with a dry run of kubectl, and predict the pods that they create.

    The dry run uses a placeholder namespace. kubectl mentions it in an error if the file names
    another, and leaves it out of cluster-wide objects. Both are refused, because deleting the run's
    namespace would not remove such objects.
    """
    kubectl = Kubectl(current_context(), _DRY_RUN_NAMESPACE)
    try:
        text = kubectl.run("create", "--dry-run=client", "-o=json", f"--filename={path}")
    except KubectlError as error:
        if _DRY_RUN_NAMESPACE not in str(error):
            raise
        message = f"{path} names a namespace, but a run applies it in a new one"
        raise UsageError(
            message, advice=f"remove that, or apply it and use {PREFIX}NAMESPACE/..."
        ) from error
    # kubectl prints one JSON object after another, each starting at the beginning of a line.
    items = [json.loads(part) for part in re.split(r"(?m)^(?=\{)", text) if part]
    nodes: dict[str, Node] = {}
    for item in items:
        kind = item["kind"]
        name = item["metadata"].get("name")
        spec = item.get("spec", {})
        if item["metadata"].pop("namespace", None) != _DRY_RUN_NAMESPACE:
            message = f"{path}: the {kind} {name} would be outside of the run's namespace"
            raise UsageError(message, advice="remove it from the file, and apply it yourself")
        if kind in ("StatefulSet", "Deployment"):
            node = Node(
                name, [container["name"] for container in spec["template"]["spec"]["containers"]]
            )
            nodes |= {f"{name}-{number}": node for number in range(spec.get("replicas", 1))}
        elif kind == "Pod":
            nodes[name] = Node(name, [container["name"] for container in spec["containers"]])
    return Target(kubectl=kubectl, nodes=nodes, manifests=items)
