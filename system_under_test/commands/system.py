"""The system of a run in which only the user's commands know what the nodes do."""

from splitbrain.core.client import ClientFactory
from splitbrain.core.errors import UsageError
from splitbrain.core.host import Topology
from splitbrain.core.operation import Vocabulary


class Containers:
    """Whatever the containers of a cluster run."""

    default_workload = "commands"

    def client(self, vocabulary: Vocabulary, topology: Topology) -> ClientFactory:
        del vocabulary, topology
        raise UsageError("the system containers has no clients", advice="add --commands DIR")
