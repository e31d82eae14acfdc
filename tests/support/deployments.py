"""A deployment for tests of the nemesis `upgrade` that have no system."""

from unittest.mock import Mock

from splitbrain.core.host import Topology
from splitbrain.core.system import System
from splitbrain.nemeses.restarts.deployment import Deployment


def make_deployment(nodes=("n1", "n2", "n3")):
    """Return a deployment that allows every move. The system of a build is its release."""
    builds = Mock(
        complete=lambda build: build,
        create_system=lambda build: build.release,
        create_owner=lambda build: System(),
        find_release=lambda build: None,
    )
    return Deployment(builds, lambda: Topology(addresses=dict.fromkeys(nodes, "127.0.0.1")))
