"""Pings that travel from actor to actor over several nodes and return as an echo.

A *chain* is a row of actors, and its name, such as "chain/7", is the key of the operations. A
client sends a number to the first actor, each actor asks the next, and the last one answers with
that number. Any other number shows that the system has mixed up the answers to two requests.
"""

import msgspec

from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import READ, Function, Kind, Vocabulary
from splitbrain.core.randomness import Keyed
from splitbrain.core.workload import Floor, Load
from splitbrain.generators.base import Numbered
from splitbrain.workloads.keyed import Count, KeyedWorkload, Positive, key_by_key

PING = Function(name="ping", argument=Kind.INTEGER, result=Kind.INTEGER)


class PingParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the ping chains workload."""

    ops_per_chain: Positive = 20
    """Pings before the next chain is used, since the nodes of a chain may be unreachable."""
    concurrent_chains: Count = 0
    """Chains in use at a time; with 0, each gets two clients at every node."""


class PingChains(KeyedWorkload[PingParameters]):
    """Pings along chains of actors; each must be answered with its own number."""

    name = "ping-chains"
    vocabulary = Vocabulary.of(READ, PING)
    parameters = PingParameters
    checker = "splitbrain.checkers.data_types.echo:Echo"
    drawable_parameters = {
        "ops_per_chain": (1000,),
        "concurrent_chains": (1, 5),
    }
    floor = Floor(during=3, after=1)  # a chain fails when any of its nodes is unreachable

    def operations(self, load: Load, parameters: PingParameters, rng: Keyed) -> Generator:
        chains = parameters.concurrent_chains  # with 0, `key_by_key` chooses their number

        def make_chain_generator(_: Keyed, chain_number: int) -> Generator:
            # `Numbered` passes a running count. Including the chain's number makes each ping unique
            # in the run. The key is None here, since `key_by_key` fills it in.
            return Numbered(lambda ping: Invocation("ping", None, chain_number * 1_000_000 + ping))

        # The workers form `chains` groups. Each pings one chain, and moves on to another after
        # at most `ops_per_chain` pings, whatever their outcomes.
        keys = chains, parameters.ops_per_chain
        return key_by_key(load, rng, "chain", keys, make_chain_generator, unknown_limit=None)
