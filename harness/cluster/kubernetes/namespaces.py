"""The namespace in which a run applies manifests.

Annotations on the namespace identify the controller's process, so that `sweep` can delete the
namespace if that process has died. The host name does not suffice to tell where a process id is
valid: the containers of a pod share the name, but not the ids.
"""

import contextlib
import os
import socket
from collections.abc import Iterator, Mapping
from dataclasses import replace

from splitbrain.cluster.agent.processes import ProcessId
from splitbrain.cluster.kubernetes.kubectl import Kubectl
from splitbrain.cluster.kubernetes.pods import RUN_LABEL
from splitbrain.cluster.kubernetes.target import Target
from splitbrain.cluster.run_owner import identify_pid_namespace, is_alive_anywhere

_CONTROLLER = "splitbrain-controller"
_PID_NAMESPACE = "splitbrain-pid-namespace"
_DELETE_LIMIT_S = 300.0


@contextlib.contextmanager
def applied(target: Target, run: str) -> Iterator[Kubectl]:
    """Create the objects of a target in a new namespace, which is deleted afterwards."""
    name = f"splitbrain-{run}"
    metadata = {"labels": {RUN_LABEL: run}, "annotations": _describe_controller()}
    kubectl = replace(target.kubectl, namespace=name)
    kubectl.create(
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name, **metadata}}
    )
    try:
        everything = {"apiVersion": "v1", "kind": "List", "items": target.manifests}
        kubectl.run("create", "-f=-", body=everything)
        yield kubectl
    finally:
        kubectl.run("delete", "namespace", name, limit_s=_DELETE_LIMIT_S)


def sweep(kubectl: Kubectl) -> Iterator[str]:
    """Delete the namespaces of this machine's dead runs, with a line for each."""
    for item in kubectl.get("namespaces", f"--selector={RUN_LABEL}")["items"]:
        name = item["metadata"]["name"]
        is_alive = _is_controller_alive(item["metadata"].get("annotations", {}))
        if is_alive is None:
            yield (
                f"kept the namespace {name}, whose run may be alive in another container; "
                f"if it is not: kubectl delete namespace {name}"
            )
        elif not is_alive:
            kubectl.run("delete", "namespace", name, limit_s=_DELETE_LIMIT_S)
            yield f"deleted the namespace {name} of a dead run"


def _describe_controller() -> dict[str, str]:
    """Return the annotations that identify this process."""
    process = ProcessId.of(os.getpid())
    assert process is not None
    return {
        _CONTROLLER: f"{socket.gethostname()} {process.pid} {process.start_ticks}",
        _PID_NAMESPACE: str(identify_pid_namespace()),
    }


def _is_controller_alive(annotations: Mapping[str, str]) -> bool | None:
    """Return whether a controller lives, or is another machine's; None if we cannot see that."""
    machine, _, numbers = annotations.get(_CONTROLLER, "").partition(" ")
    if machine != socket.gethostname():
        return True
    process = ProcessId(*map(int, numbers.split()))
    if annotations.get(_PID_NAMESPACE) == str(identify_pid_namespace()):
        return process.is_alive()
    return is_alive_anywhere(*process)
