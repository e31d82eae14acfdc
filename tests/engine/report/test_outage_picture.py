"""The picture of an outage counts what the outage affected, however its anomaly is worded."""

from dataclasses import replace

import msgspec
import pytest
from timed_runs import NODES, fault, op, timed_run

from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.core.quorum import QUORUM, Quorum, build_failure_limits
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.pictures.outage import outage_picture


def make_run(fails):
    """n1 is dead from 20 s to 40 s. Each node is asked about two keys once a second."""
    operations = [
        op(at + 0.5, "fail" if fails(at, f, key) else "ok", f=f, key=key, node=node)
        for at in range(60)
        for f in ("read", "write")
        for key in "ab"
        for node in NODES
    ]
    quorum = msgspec.to_builtins(Quorum(build_failure_limits("minority", NODES, {})))
    facts = {"recovery_bound_s": 5, QUORUM: quorum}
    return timed_run(operations, [fault("kill", 20, 40)], facts=facts)


def check_picture(fails, caption):
    evidence = make_run(fails)
    account = Account.of(evidence)
    anomaly = Recovery().check(evidence).anomalies[0]

    picture = outage_picture(account, replace(anomaly, explanation="reworded"), UNICODE)
    assert picture.caption.startswith(caption)
    as_stored_earlier = replace(anomaly, scope=None)
    assert outage_picture(account, as_stored_earlier, UNICODE) == picture


@pytest.mark.parametrize(
    ("fails", "caption"),
    [
        (lambda at, f, key: 20 <= at < 40, "operations begun"),
        (lambda at, f, key: 20 <= at < 40 and f == "write", "write operations begun"),
        (lambda at, f, key: 20 <= at < 40 and key == "a", "operations on that key begun"),
    ],
)
def test_the_picture_of_a_failed_failover(fails, caption):
    check_picture(fails, caption)


@pytest.mark.parametrize(
    ("fails", "caption"),
    [
        (lambda at, f, key: at >= 40, "operations begun"),
        (lambda at, f, key: at >= 40 and f == "write", "write operations begun"),
    ],
)
def test_the_picture_of_a_failed_recovery(fails, caption):
    check_picture(fails, caption)
