"""Workloads that are ordinary code, and a system whose default is one of them."""

from splitbrain import Vocabulary, Workload
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.system_under_test.reference.raft.system import RaftSystem


class Unnamed(Workload):
    async def process(self, client):
        key = client.rng.choice("abcd")
        if client.rng.randrange(2):
            await client.call("write", key, client.unique())
        else:
            await client.call("read", key)

    def checkers(self, load):
        return [Linearizable()]


class FourKeys(Unnamed):
    vocabulary = Vocabulary.of("read", "write")


class Tolerant(FourKeys):
    tolerates_old_data = True


class Audited(FourKeys):
    final_read = "audit"


class Misspelt(FourKeys):
    final_reads = "read"
    initial = 0


class Empty(Workload):
    pass


class Shop(RaftSystem):
    functions = frozenset({"read", "write"})
    default_workload = f"{__file__}:Unnamed"
