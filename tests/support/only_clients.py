"""A stand-in system that has nothing but clients, and what client processes get for it."""

from collections.abc import Sequence

from splitbrain.core.operation import REGISTER
from splitbrain.engine.controller.clients.client_process import Assignment

SYSTEM = """
class OnlyClients:
    name, default_workload, checkers, facts = "only-clients", "register", (), {}

    def install(self, host, topology): ...

    def daemons(self, node, topology):
        return ()

    def client(self, vocabulary, topology):
        return Client
"""
"""The start of a plug-in file, to which a test adds its `Client`."""


def assignment(
    system: str = "", *, nodes: Sequence[str] = ("a",), concurrency: int = 4, limit_s: float = 6.0
) -> Assignment:
    return Assignment(
        system=system,
        options={},
        seed=0,
        vocabulary=REGISTER,
        addresses=dict.fromkeys(nodes, "127.0.0.1"),
        pace=1.0,
        loses_unsynced=False,
        concurrency=concurrency,
        timeout_s=limit_s - 1,
        limit_s=limit_s,
        home=None,
    )
