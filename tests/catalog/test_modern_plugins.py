"""Users' classes that Python's own ways to look at a class would misread."""

from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.cli.main import run_command
from splitbrain.core.errors import ContractError, UsageError
from splitbrain.core.simulated import require_simulated
from splitbrain.engine.controller.clients.client_thread import open_client

ONLY_FOR_TYPE_CHECKERS = '''
from dataclasses import dataclass
from typing import TYPE_CHECKING

from splitbrain import Checker, Nemesis, Verdict
from splitbrain.system_under_test.reference.raft.system import RaftSystem

if TYPE_CHECKING:
    from decimal import Decimal

    from splitbrain import Evidence, ResolvedFault, Testbed, Topology


class Mine(RaftSystem):
    """Raft with an option."""

    def __init__(self, price: Decimal | None = None, seed: int = 0) -> None:
        super().__init__(seed=seed)

    def unsettled(self, topology: Topology) -> str | None:
        return super().unsettled(topology)


@dataclass
class Lenient(Checker):
    limit: Decimal | None = None

    def check(self, evidence: Evidence) -> Verdict:
        return Verdict.of(())


class Pauses(Nemesis):
    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> None:
        return testbed.daemons.pause(resolved.fault.id, resolved.nodes)
'''


@pytest.mark.slow(
    "other cases in CI take all its branches", but=["list options --system mine.py:Mine"]
)
@pytest.mark.parametrize(
    "words",
    [
        "list options --system mine.py:Mine",
        "run --cluster sim --seed 1 --time-limit 8 --nemesis none --system mine.py:Mine",
        "run --cluster sim --seed 1 --time-limit 8 --nemesis none --checker mine.py:Lenient",
        "run --cluster sim --seed 1 --time-limit 20 --nemesis mine.py:Pauses",
    ],
)
def test_annotations_may_have_names_that_only_type_checkers_import(words, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("mine.py").write_text(ONLY_FOR_TYPE_CHECKERS)
    assert run_command(words.split()) == 0


class Forwarding:
    """A wrapper, such as one that logs calls."""

    def __init__(self, inner):
        self._inner = inner

    def __getattr__(self, name):
        return getattr(self._inner, name)


class Quiet:
    def open(self, node, session):
        pass

    def close(self):
        pass


class Listens(Quiet):
    def listen(self, sink):
        sink("pushed")


class ListensInALoop(Quiet):
    async def listen(self, sink):
        sink("pushed")


class OptsOut(Listens):
    listen = None


@pytest.mark.parametrize(
    ("kind", "expected"),
    [(Listens, ["pushed"]), (ListensInALoop, ["pushed"]), (Quiet, []), (OptsOut, [])],
)
def test_a_forwarding_client_listens_if_the_inner_one_does(kind, expected):
    pushed = []
    client = open_client(lambda: Forwarding(kind()), "n1", 0, pushed.append)
    client.close()
    assert pushed == expected


def test_a_forwarding_system_is_simulated_if_the_inner_one_is():
    system = Forwarding(catalog.system("raft", {}, seed=1))
    assert require_simulated(system) is system
    with pytest.raises(UsageError, match="cannot run in the simulator"):
        require_simulated(Forwarding(catalog.system("etcd", {}, seed=1)))


def test_a_forwarding_model_is_accepted_if_the_inner_one_is():
    class Constant:
        initial = 0

        def step(self, state, operation):
            return state

    Linearizable(model=Forwarding(Constant()))
    with pytest.raises(ContractError, match="must have `initial`"):
        Linearizable(model=Forwarding(Quiet()))
