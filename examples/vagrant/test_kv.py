"""The suite. Run `pytest` in this folder: pytest.ini names the Vagrantfile as the cluster."""

KV = {"system": "kv.py", "checkers": ["no_old_values.py"], "rate": 6}


def test_falling_back_to_local_reads_returns_old_values(splitbrain):
    run = splitbrain.run(**KV, options={"fallback": True}, nemeses=["isolate.py"])
    assert run.verdicts["no-old-values"].anomalies, run.explanation


def test_majority_reads_survive_isolation(splitbrain):
    run = splitbrain.run(**KV, nemeses=["isolate.py"])
    assert run.valid, run.explanation


def test_the_repaired_service_survives_crashes_and_power_cuts(splitbrain):
    run = splitbrain.run(**KV, attach=True, options={"port": 7002}, nemeses=["kill", "power"])
    assert run.valid, run.explanation
