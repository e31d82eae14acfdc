"""What `doctor` and `cleanup` do for pods.

A *right* is an RBAC permission, written as "VERB RESOURCE". A *fault pod* is the privileged pod
from which faults are injected, see `fault_pods`. Each machine that runs tested pods gets one.

`source` is the value of `--cluster`, and its `Target` is one of two things: pods that are running
already, or the manifests in a YAML file, for which a run creates a namespace.
"""

import contextlib
import os
from collections.abc import Iterator, Sequence

from splitbrain.cluster.agent_client import NodeRefusedError, ask
from splitbrain.cluster.embedded.network_namespace import require_namespaces
from splitbrain.cluster.embedded.preflight import refusal, signs
from splitbrain.cluster.kubernetes import namespaces
from splitbrain.cluster.kubernetes.fault_pods import FaultPods
from splitbrain.cluster.kubernetes.kubectl import Kubectl
from splitbrain.cluster.kubernetes.target import REACH, Target, find_target
from splitbrain.core.cluster_kind import Examined
from splitbrain.core.errors import SetupError

_EXEC_RIGHTS = ("get pods", "list pods", "create pods/exec")
_TESTED_POD_RIGHTS = (
    *_EXEC_RIGHTS,
    "watch pods",
    "delete pods",
    "get pods/log",
    "create pods/eviction",
)
_FAULT_POD_RIGHTS = (
    *_EXEC_RIGHTS,
    "list events",
    *(f"{verb} jobs" for verb in ("create", "list", "watch", "delete")),
)
_ROLE_ADVICE = "apply the Role that `splitbrain new kubernetes` writes"


def examine(source: str) -> Iterator[Examined]:
    """Check the rights, and start a fault pod for a moment.

    Each result is a subject, its status, and pairs of a remark and advice.
    Raises: UsageError for a bad source.
    """
    # These are Linux's network namespaces on this machine, not those of Kubernetes.
    require_namespaces()
    target = find_target(source)
    # `REACH` is the remark that partitions leave the API server reachable.
    yield f"{len(target.nodes)} pods in {target.kubectl.context}", "OK", [(REACH, "")]
    # Without root, ask whether this machine lets ordinary users create Linux namespaces.
    if os.geteuid() != 0 and (reason_and_advice := refusal(signs())):
        yield "network of clients", "MISSING", [reason_and_advice]

    if target.manifests:  # nothing else can be asked about a namespace that does not exist yet
        missing_rights = _find_missing_rights(
            target.kubectl, ("create namespaces", "delete namespaces")
        )
        yield _report_rights(missing_rights, "manifests need that")
        return

    fault_pods = FaultPods(target.kubectl, {})
    missing_rights = [
        *_find_missing_rights(target.kubectl, _TESTED_POD_RIGHTS),
        *_find_missing_rights(fault_pods.kubectl, _FAULT_POD_RIGHTS),
    ]
    yield _report_rights(missing_rights, _ROLE_ADVICE)
    if not missing_rights:
        try:
            with contextlib.closing(fault_pods):
                for machine in {pod.machine for pod in target.pods()} - {""}:
                    fault_pods.on(machine)  # starts the fault pod of that machine
            yield "fault pod", "OK", ()
        except SetupError as error:
            what = str(error).removesuffix(f"; {error.advice}")
            yield "fault pod", "MISSING", [(what, error.advice or "")]


def _report_rights(missing_rights: Sequence[str], advice: str) -> Examined:
    problems = [(right, advice) for right in dict.fromkeys(missing_rights)]
    return "rights", "MISSING" if problems else "OK", problems


def cleanup(source: str) -> Iterator[str]:
    """Heal what dead runs have left in the pods, or delete their namespaces; yield lines."""
    target = find_target(source)
    lines = [*namespaces.sweep(target.kubectl)] if target.manifests else _heal_pods(target)
    yield from lines or ["nothing was left behind"]


def _heal_pods(target: Target) -> list[str]:
    """Heal the faults of dead runs; return a line for each pod that had any, or that refuses."""
    lines = []
    with contextlib.closing(FaultPods(target.kubectl, {})) as fault_pods:
        for pod in target.pods():
            if not pod.address:
                continue
            try:
                if ask(fault_pods.on(pod.machine), "heal-left", {"pod": pod.uid})["healed"]:
                    lines.append(f"{pod.name}: healed what a dead run had left")
            except NodeRefusedError as error:
                lines.append(f"{pod.name}: {error.why}")
    return lines


def _find_missing_rights(kubectl: Kubectl, rights: Sequence[str]) -> list[str]:
    def is_granted(right: str) -> bool:
        # "get pods/log" becomes `kubectl auth can-i get pods --subresource=log`.
        verb, resource, *part = right.replace("/", " --subresource=").split()
        return kubectl.attempt("auth", "can-i", verb, resource, *part)[0] == 0

    return [f"{right} in {kubectl.namespace}" for right in rights if not is_granted(right)]
