"""Which workloads a system speaks is asked of the system, and operations alike in name differ."""

import pytest

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.runs.preparation.prepare import create_cluster_with_roles
from splitbrain.runs.preparation.vocabulary import select_supported_operations
from splitbrain.search.hunt.supported_workloads import supported_workloads, supports


@pytest.mark.parametrize("system", ["etcd", "redis", "postgres", "galera", "raft"])
def test_who_has_a_bank_has_no_accounts_that_are_read_one_at_a_time(system):
    assert supports(system, "bank", "embedded")
    assert not supports(system, "accounts", "embedded")


def test_actors_have_accounts_and_no_bank():
    assert supports("actors", "accounts", "embedded")
    assert not supports("actors", "bank", "embedded")


def test_options_may_decide_which_workloads_a_system_supports(tmp_path):
    file = tmp_path / "mydb.py"
    file.write_text(
        """
class MyDb:
    name = "mydb"
    facts = {}

    def __init__(self, functions):
        self.functions = frozenset(functions)

    def install(self, host, topology):
        pass

    def daemons(self, node, topology):
        return []

    def client(self, vocabulary, topology):
        return object
"""
    )
    spoken = supported_workloads(f"{file}:MyDb", "embedded", {"functions": ["read", "add"]})
    assert [*spoken] == ["set"]


def bank(folder, default: str) -> str:
    file = folder / "bank.py"
    file.write_text(
        f"""
class Bank:
    name = "bank"
    facts = dict()
    functions = frozenset(["read", "transfer"])
    default_workload = {default!r}

    def install(self, host, topology):
        pass

    def daemons(self, node, topology):
        return []

    def client(self, vocabulary, topology):
        return object
"""
    )
    return f"{file}:Bank"


@pytest.mark.parametrize("default", ["bank", "accounts"])
def test_the_default_workload_says_what_an_operation_means(tmp_path, default):
    assert supported_workloads(bank(tmp_path, default), "embedded") == [default]


def test_the_error_for_a_missing_operation_names_a_workload_that_fits(tmp_path):
    system = catalog.system(bank(tmp_path, "register"), {}, seed=0)
    cluster = create_cluster_with_roles("embedded", 3, {}, system)
    with pytest.raises(UsageError, match=r"needs the operation 'write'.*default_workload = .bank"):
        select_supported_operations(catalog.workload("register"), system, cluster)
