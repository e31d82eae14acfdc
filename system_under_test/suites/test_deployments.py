"""etcd keeps its guarantees through an upgrade and a rollback. Go builds both releases.

Emulated Vagrant machines need longer than this repository allows a test: pass `-o timeout=0`.
"""

import pytest

pytestmark = [
    pytest.mark.embedded,
    pytest.mark.slow("Go builds etcd twice; CI upgrades and rolls back smaller systems"),
]

OLD = "3.7.4"
NEW = "3.7.5"


@pytest.fixture(autouse=True)
def _require_real_nodes(splitbrain):
    if splitbrain.cluster == "sim":
        pytest.skip("the simulator runs no real databases")


def test_etcd_is_upgraded_and_rolled_back(splitbrain):
    load = {"rate": 5, "concurrency": 3}  # emulated machines manage no more
    with splitbrain.start(system="etcd", nodes=3, release=OLD, upgrade_to=NEW, **load) as cluster:
        cluster.wait_for_operations(5, "write")
        for node in cluster.nodes:
            assert NEW in cluster.upgrade(node).proof[node]["after"]
            cluster.wait_for_operations(5, "write")

        for node in cluster.nodes:
            assert OLD in cluster.rollback(node).proof[node]["after"]
            cluster.wait_for_operations(5, "write")


def test_etcd_survives_faults_between_two_releases(splitbrain):
    run = splitbrain.run(
        system="etcd", nodes=3, release=OLD, upgrade_to=NEW, rate=50, time_limit=15
    )
    assert run.valid, run.explanation
