"""The suite. Run `pytest` in this folder: pytest.ini names the Vagrantfile as the cluster."""

KV = {"system": "kv.py", "nodes": 3, "checkers": ["no_old_values.py"], "rate": 6}


def read_at_an_isolated_node(cluster):
    """The majority overwrites a value. The checkers judge what the isolated node then answers."""
    reader = cluster.client(cluster.nodes[0])
    writer = cluster.client(cluster.nodes[1])
    cluster.wait_until(lambda: reader.write("k", 1))

    with cluster.inject("isolate.py", reader.node):
        cluster.wait_until(lambda: writer.write("k", 2))
        reader.read("k")
    cluster.wait_until(lambda: reader.read("k"))


def test_falling_back_to_local_reads_returns_old_values(splitbrain):
    with splitbrain.start(**KV, options={"fallback": True}, expect="stale-read") as cluster:
        read_at_an_isolated_node(cluster)
    assert cluster.result.verdicts["no-old-values"].anomalies


def test_majority_reads_survive_isolation(splitbrain):
    with splitbrain.start(**KV) as cluster:
        read_at_an_isolated_node(cluster)


def test_the_repaired_service_survives_crashes_and_power_cuts(splitbrain):
    with splitbrain.start(**KV, attach=True, options={"port": 7002}, nemeses=["power"]) as cluster:
        reader = cluster.client(cluster.nodes[0])
        writer = cluster.client(cluster.nodes[1])
        with cluster.kill(reader.node):
            cluster.wait_until(lambda: writer.write("k", 1))

        cluster.power("all").heal()
        assert cluster.wait_until(lambda: reader.read("k")).result == 1
