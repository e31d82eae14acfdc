"""Asks a system for the clients that the simulator runs.

A user's methods are called through `guard`, which limits their time and checks their results. It
takes the limit and the result's type from the method's declaration in the base class. `System` does
not declare `client_core`, which only simulated systems have, so that of `client` is used for it.
"""

from dataclasses import replace

from splitbrain.core.client import ClientCoreFactory
from splitbrain.core.host import Topology
from splitbrain.core.operation import Vocabulary
from splitbrain.core.plugin import members_of
from splitbrain.core.simulated import require_simulated
from splitbrain.core.system import System
from splitbrain.user_code.calls import guard


def client_cores(system: object, vocabulary: Vocabulary, topology: Topology) -> ClientCoreFactory:
    """Return the system's factory of simulated clients."""
    simulated = require_simulated(system)
    client_declaration = members_of(System)["client"]
    declaration = replace(client_declaration, name="client_core")
    guarded_client_core = guard("system", simulated, declaration, simulated.client_core)
    return guarded_client_core(vocabulary, topology)
