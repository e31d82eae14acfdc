"""A Kubernetes cluster for tests, see `kubernetes_cluster`."""

import os
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

sys.path.insert(0, str(Path(__file__).parent))

from kubernetes_cluster import KubernetesCluster, is_installed, running_cluster, why_impossible


@pytest.fixture(scope="session")
def kubernetes() -> Iterator[KubernetesCluster]:
    """A cluster with $KUBELETS machines, by default two."""
    if (reason := why_impossible()) is not None:
        pytest.skip(f"this machine cannot run Kubernetes: {reason}")
    if not is_installed() and "SPLITBRAIN_CI" not in os.environ:
        pytest.skip("Kubernetes is not installed: `make test-kubernetes`")
    with running_cluster(int(os.environ.get("KUBELETS", "2"))) as started:
        yield started
