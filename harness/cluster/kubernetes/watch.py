"""Follows the pods under test."""

import json
import logging
import threading
from collections.abc import Mapping, Sequence

from splitbrain.cluster.kubernetes.kubectl import KubectlError, Process
from splitbrain.cluster.kubernetes.pods import Pod, assign_pods
from splitbrain.cluster.kubernetes.target import Target

logger = logging.getLogger(__name__)


class PodWatch:
    """Has the present pod of each node in `pods`, until `end`."""

    def __init__(self, target: Target, nodes: Sequence[str]) -> None:
        self.pods: Mapping[str, Pod] = {}
        self._target = target
        self._nodes = nodes
        self._ended = threading.Event()
        self._process: Process | None = None
        threading.Thread(target=self._follow, name="pods", daemon=True).start()

    def end(self) -> None:
        self._ended.set()
        if self._process is not None:
            self._process.kill()

    def _follow(self) -> None:
        while not self._ended.is_set():
            try:
                self._watch()
            except (KubectlError, ValueError, KeyError) as error:  # API servers end watches
                if not self._ended.is_set():
                    logger.info("the pods are listed again: %r", error)
            self._ended.wait(0.5)

    def _watch(self) -> None:
        """List the pods, and then apply each event of `kubectl get --watch` until that ends."""
        kubectl = self._target.kubectl
        selector = f"--selector={self._target.selector}"
        words = ("get", "pods", selector, "--watch", "--output-watch-events", "-o=json")
        with kubectl.start(*words) as self._process:
            try:
                items = {i["metadata"]["uid"]: i for i in kubectl.get("pods", selector)["items"]}
                while self._process.stdout and not self._ended.is_set():
                    pods = self._target.pods([*items.values()])
                    self.pods = assign_pods(self._nodes, self.pods, pods)
                    event = json.loads(self._process.stdout.readline())
                    uid = event["object"]["metadata"]["uid"]
                    items[uid] = event["object"]
                    if event["type"] == "DELETED":
                        del items[uid]
            finally:
                self._process.kill()
