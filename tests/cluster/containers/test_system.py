"""Systems for containers, which have only clients."""

import pytest

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.run import Plan
from splitbrain.runs.preparation.prepare import prepare

SHORTEST = """
class Client:
    pass


class MyDb:
    def client(self, vocabulary, topology):
        return Client
"""


def test_a_system_needs_only_clients_and_then_runs_in_containers_only(tmp_path):
    path = tmp_path / "mydb.py"
    path.write_text(SHORTEST)
    system = catalog.system(str(path), {}, seed=0)
    assert (system.name, system.facts) == ("mydb", {})
    with pytest.raises(UsageError, match="it runs only in containers; add --cluster"):
        prepare(Plan(system=str(path), workload="register", cluster="embedded"))
