"""Tests of the installed plug-in. They run Raft in the simulator, and need no root."""

from splitbrain.core.fault import At, Fault, Schedule


def run_with_deaf(splitbrain, target):
    fault = Fault(id="deaf", kind="deaf", target=target, start=At(2.0), duration_s=10.0)
    return splitbrain.run(
        system="raft",
        cluster="sim",
        schedule=Schedule((fault,)),
        checkers=["write-outage"],
        nodes=3,
        time_limit=15,
        rate=20,
    )


def test_raft_replaces_a_deaf_leader(splitbrain):
    run = run_with_deaf(splitbrain, "leader")
    assert run.valid, run.explanation


def test_a_deaf_majority_is_an_outage(splitbrain):
    run = run_with_deaf(splitbrain, "majority")
    assert "write-outage" in run.anomalies, run.explanation


def test_without_writes_the_verdict_is_unknown(splitbrain):
    run = splitbrain.run(
        cluster="sim", workload="set", nemesis="none", checkers=["write-outage"], time_limit=2
    )
    assert run.verdicts["write-outage"].status == "unknown"
