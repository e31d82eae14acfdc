"""Lets workers of pytest-xdist install packages and fetch releases with `--cluster embedded`.

The main process has entered a private network before it starts them, so they cannot find the
machine's network by themselves. It names that network to each worker on the same machine.
"""

from typing import Any

import pytest

from splitbrain.cluster.embedded.network_namespace import name_machine_network, use_machine_network

_KEY = "splitbrain_machine_network"


@pytest.hookimpl(optionalhook=True)
def pytest_configure_node(node: Any) -> None:  # noqa: ANN401 - pytest-xdist has no types
    """Tell a local worker where the machine's network is."""
    if node.gateway.spec.popen and not node.gateway.spec.via:
        node.workerinput[_KEY] = name_machine_network()


def pytest_configure(config: pytest.Config) -> None:
    """In a worker, take that network for the machine's."""
    if path := getattr(config, "workerinput", {}).get(_KEY):
        use_machine_network(path)
