"""The fault pods of a run: a privileged Job on each machine that has pods under test.

A machine is what Kubernetes calls a node. A fault pod sees all processes of its machine, so agents
in it can enter the networks of other pods and signal their processes. The agent's code is not in
the image: it arrives as an archive in environment variables, which `_UNPACK` extracts.

The controller keeps renewing a *lease* in each fault pod. If the lease lapses, the pod heals its
faults and ends.
"""

import base64
import contextlib
import gzip
import logging
import os
import secrets
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from splitbrain.cluster.agent.network.expiry import RUN
from splitbrain.cluster.agent.pods import PREFIX
from splitbrain.cluster.agent_client import archive, ask
from splitbrain.cluster.kubernetes.kubectl import Kubectl, PodAgent
from splitbrain.cluster.kubernetes.pods import RUN_LABEL, Pod
from splitbrain.cluster.lease import LEASE_S, RENEW_EVERY_S
from splitbrain.cluster.local_agent import ROOT
from splitbrain.core.errors import RemoteError, SetupError

progress = logging.getLogger("splitbrain.progress")

# The environment variables with which users choose the image and the namespace of fault pods.
IMAGE = "SPLITBRAIN_FAULT_IMAGE"
NAMESPACE = "SPLITBRAIN_FAULT_NAMESPACE"
LOCAL_IMAGE = "localhost/splitbrain-faults:1"
"""The default image. It is never pulled from a registry, where an image of that name could be
anybody's, and would then run with privileges."""
_BUILD_ADVICE = (
    f"build the Dockerfile of `splitbrain new kubernetes`, and name the image in {IMAGE}"
)
_START_LIMIT_S = 300.0
_PIECE_LENGTH = 100_000  # Linux limits the length of a variable
_UNPACK = f"""import base64, io, os, sys, tarfile
text = "".join(value for name, value in sorted(os.environ.items()) if name.startswith("AGENT_"))
folder = os.environ["{ROOT}"] + "/agent"
tarfile.open(fileobj=io.BytesIO(base64.b64decode(text))).extractall(folder)
sys.path.insert(0, folder)
from agent.fault_pod import main
main()
"""


class FaultPod:
    """A running fault pod. It is an `AgentChannel`, so `ask` can send commands to its agent."""

    python = "python3"

    def __init__(self, kubectl: Kubectl, pod: Pod, folder: str) -> None:
        self.kubectl = kubectl
        self.pod = pod
        self.folder = folder
        self.node = f"the fault pod on {pod.machine}"
        self.agent = f"{folder}/agent"
        self.api = ""
        """The address by which pods reach the API server."""
        self.renewed_s: float | None = None
        self.has_lapsed = False
        self._agent = PodAgent(self.node, kubectl)
        self._lock = threading.Lock()

    def command(self, module: str, function: str) -> Sequence[str]:
        """Return kubectl's arguments for calling a function of the agent."""
        code = f"import sys; sys.path.insert(0, {self.agent!r}); import agent.{module} as m"
        return ("exec", "-i", self.pod.name, "--", self.python, "-ISc", f"{code}; m.{function}()")

    def converse(self, argv: Sequence[str], line: bytes, *, timeout_s: float) -> bytes:
        with self._lock:
            words = ("exec", "-i", self.pod.name, "--", *argv)
            return self._agent.exchange(words, line, timeout_s=timeout_s)

    def renew(self) -> None:
        """Renew the lease. Raises: RemoteError; SetupError if the image lacks a program."""
        answer = ask(self, "renew", {"lease_s": LEASE_S}, timeout_s=LEASE_S / 2)
        if answer["lacks"]:
            raise SetupError(
                f"the fault pod has no {', '.join(answer['lacks'])}", advice=_BUILD_ADVICE
            )
        self.renewed_s = time.monotonic()
        self.api = answer["api"]

    def keep_renewing(self, ended: threading.Event) -> None:
        """Renew the lease regularly, until `ended` is set or the lease has lapsed."""
        while not (ended.wait(RENEW_EVERY_S) or self.has_lapsed):
            with contextlib.suppress(RemoteError):
                self.renew()
            self.has_lapsed = time.monotonic() - (self.renewed_s or 0) > LEASE_S
        if self.has_lapsed:
            progress.info("%s does not answer: its faults end, and the run is unknown", self.node)
        with self._lock:
            self._agent.end()


class FaultPods:
    """Starts fault pods when they are needed, and keeps them alive until `close`."""

    def __init__(self, kubectl: Kubectl, libraries: Mapping[str, bytes], run: str = "") -> None:
        self.kubectl = replace(kubectl, namespace=os.environ.get(NAMESPACE, kubectl.namespace))
        self.by_machine: dict[str, FaultPod] = {}
        self.ended = threading.Event()
        self._libraries = libraries
        self._run_id = run or secrets.token_hex(4)
        self._folder = f"{PREFIX}{self._run_id}"
        self._locks: dict[str, threading.Lock] = {}

    def on(self, machine: str) -> FaultPod:
        """Return the fault pod of a machine. Raises: SetupError if it cannot be started."""
        with self._locks.setdefault(machine, threading.Lock()):
            if machine not in self.by_machine:
                self.by_machine[machine] = started = self._start(machine)
                threading.Thread(
                    target=started.keep_renewing, args=[self.ended], daemon=True
                ).start()
            return self.by_machine[machine]

    def close(self) -> None:
        """Remove the fault pods, which heal what is left. Raises: KubectlError."""
        self.ended.set()
        # There is a lock for each machine on which a Job may have been created.
        if self._locks:
            self.kubectl.run(
                "delete", "jobs", f"--selector={RUN_LABEL}={self._run_id}", "--cascade=foreground"
            )

    def _start(self, machine: str) -> FaultPod:
        """Create the Job of a machine, and wait until the agent in its pod answers."""
        job = self.kubectl.create(self._build_job(machine))["metadata"]["name"]
        deadline_s = time.monotonic() + _START_LIMIT_S
        reason = "it was not created"
        while not self.ended.wait(0.5) and time.monotonic() < deadline_s:
            pods = [*map(Pod.of, self.kubectl.get("pods", f"--selector=job-name={job}")["items"])]
            if not pods:
                self._raise_if_refused(job)
                continue
            (container,) = pods[0].containers.values()
            reason = container.waits_for or "its program fails; it needs Python 3.9 or later"
            # Give up after a crash, or on ErrImagePull, ImagePullBackOff, InvalidImageName and the
            # like.
            if container.restarts or any(word in reason for word in ("Err", "BackOff", "Invalid")):
                break
            if container.is_running:
                with contextlib.suppress(RemoteError):  # it is still unpacking the agent
                    fault_pod = FaultPod(self.kubectl, pods[0], self._folder)
                    fault_pod.renew()
                    return fault_pod
        raise SetupError(
            f"the fault pod on {machine} does not start: {reason}", advice=_BUILD_ADVICE
        )

    def _raise_if_refused(self, job: str) -> None:
        """Raise SetupError if Kubernetes has refused a Job's pod, which only an event shows."""
        selector = f"--field-selector=involvedObject.name={job},reason=FailedCreate"
        if events := self.kubectl.get("events", selector)["items"]:
            advice = f"name a namespace that allows privileged pods in {NAMESPACE}"
            raise SetupError(f"the fault pod is refused: {events[0]['message']}", advice=advice)

    def _build_job(self, machine: str) -> Mapping[str, Any]:
        """Return the manifest of a fault pod's Job.

        It contains the agent's code, so a restarted pod can heal without the controller. Kubernetes
        deletes the Job once it has finished.
        """
        text = base64.b64encode(gzip.compress(archive(tuple(self._libraries.items())))).decode()
        pieces = {
            f"AGENT_{at:07}": text[at : at + _PIECE_LENGTH]
            for at in range(0, len(text), _PIECE_LENGTH)
        }
        variables = {RUN: self._run_id, ROOT: self._folder, **pieces}
        container = {
            "name": "faults",
            "image": os.environ.get(IMAGE, LOCAL_IMAGE),
            "imagePullPolicy": "IfNotPresent" if IMAGE in os.environ else "Never",
            "command": [FaultPod.python, "-ISc", _UNPACK],
            "env": [{"name": name, "value": value} for name, value in variables.items()],
            "securityContext": {"privileged": True, "runAsUser": 0},
        }
        pod = {
            "nodeName": machine,
            "hostPID": True,
            "restartPolicy": "OnFailure",
            "automountServiceAccountToken": False,
            "tolerations": [{"operator": "Exists"}],
            "containers": [container],
        }
        labels = {RUN_LABEL: self._run_id}
        metadata = {"labels": labels, "annotations": {"sidecar.istio.io/inject": "false"}}
        return {
            "apiVersion": "batch/v1",
            "kind": "Job",
            "metadata": {"generateName": "splitbrain-faults-", "labels": labels},
            "spec": {"ttlSecondsAfterFinished": 0, "template": {"metadata": metadata, "spec": pod}},
        }
