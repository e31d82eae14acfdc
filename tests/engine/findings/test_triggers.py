"""The trigger of an anomaly follows from how its operations lie against the faults."""

import pytest
from timed_runs import NODES, fault, ns, op, timed_run

from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.findings import Trigger
from splitbrain.core.meanings import Meanings
from splitbrain.core.operation import Function
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.findings.triggers import infer_triggers, list_effects_with_trigger

N3_AWAY = fault("kill", 10, 20, ["n3"])


def write(at_s, outcome="ok", node="n2", **fields):
    return op(at_s, outcome, f="write", argument=7, node=node, **fields)


def triggers(faults, *operations, name="stale-read", **fields):
    run = timed_run(operations, faults)
    anomaly = Anomaly(name=name, explanation="", operations=tuple(run.history), **fields)
    return [one.value for one in infer_triggers(anomaly, fault_lives(run.faults), len(NODES))]


@pytest.mark.parametrize(
    ("written_s", "read_s", "is_isolated"),
    [
        (12, 15, True),
        (9.5, 15, True),
        (9, 15, False),  # the write had ended when the partition began
        (12, 19.9, True),
        (12, 20, False),
        (12, 21, False),
        (12, 12, False),
        (15, 12, False),
    ],
)
def test_a_read_is_isolated_if_another_node_went_on_before_it_in_the_same_fault(
    written_s, read_s, is_isolated
):
    found = triggers([fault("partition", 10, 20)], write(written_s, took_s=1), op(read_s))
    assert (found == ["isolated-read"]) == is_isolated


def test_a_read_is_not_isolated_on_the_writing_node_after_a_crash_or_if_data_is_lost():
    partition = [fault("partition", 10, 20)]
    assert "isolated-read" not in triggers(partition, write(12, node="n1"), op(15))
    assert "isolated-read" not in triggers([fault("kill", 10, 20)], write(12), op(15))
    for name in ("lost-write", "thin-air-read", "unseen"):
        assert "isolated-read" not in triggers(partition, write(12), op(15), name=name)
    assert triggers(partition, write(12), op(15), name="long-fork") == ["isolated-read"]


def test_only_the_reads_that_may_be_wrong_count():
    partition = [fault("partition", 10, 20, ["n2"])]
    proof = [write(12, node="n1"), op(15, node="n2"), op(16)]
    assert triggers(partition, *proof) == ["isolated-read"]
    assert triggers(partition, *proof, op(17)) != ["isolated-read"]
    for name in ("long-fork", "write-co-read"):
        assert triggers(partition, *proof, name=name) != ["isolated-read"]
        assert triggers(partition, *proof[:2], name=name) == ["isolated-read"]


@pytest.mark.parametrize("name", ["lost-write", "stale-read"])
@pytest.mark.parametrize("at_s", [2, 12])
@pytest.mark.parametrize("kind", ["power", "kill", "partition"])
def test_a_missed_delete_has_the_triggers_of_a_missed_write(kind, at_s, name):
    def of(missed):
        return triggers([fault(kind, 10, 20)], write(1), missed, op(25), name=name)

    assert of(op(at_s, f="delete", node="n2")) == of(write(at_s)) != [Trigger.ANY.value]


def test_a_wrong_clock_may_be_why_an_isolated_node_answered():
    faults = [fault("partition", 10, 20), fault("clock", 11, 20)]
    assert triggers(faults, write(12), op(15)) == ["clock", "isolated-read"]


@pytest.mark.parametrize(
    ("nodes", "writes_s", "trigger"),
    [
        (["n1"], [12], "lagging-node"),
        (["n1"], [5, 12, 22], "lagging-node"),
        (["n1"], [12, 22], "outage"),  # what it missed is the old value
        (["n1", "n2"], [12], "outage"),
        (["n3"], [12], "outage"),
        (NODES, [12], "full-crash outage"),
    ],
)
def test_a_node_lags_if_it_was_away_while_another_took_a_newer_write(nodes, writes_s, trigger):
    assert (
        triggers([fault("kill", 10, 20, nodes)], *map(write, writes_s), op(25)) == trigger.split()
    )


@pytest.mark.parametrize(
    ("outcome", "write_s", "read_s", "trigger"),
    [
        ("fail", 0.01, 0.01, "interrupted-request"),
        ("info", 0.01, 0.01, "interrupted-request"),
        ("ok", 0.399, 0.01, "outage"),
        ("ok", 0.4, 0.01, "interrupted-request"),
        ("ok", 0.999, 0.2, "outage"),
        ("ok", 1, 0.2, "interrupted-request"),
        ("ok", 3, 0.2, "interrupted-request"),
    ],
)
def test_a_write_was_interrupted_if_it_failed_or_took_long_and_much_longer_than_others(
    outcome, write_s, read_s, trigger
):
    proof = [write(12, outcome, took_s=write_s), op(25, took_s=read_s)]
    assert triggers([N3_AWAY], *proof) == [trigger]


def test_a_refused_write_says_more_than_a_node_that_lags_but_an_unknown_one_does_not():
    assert triggers([fault("kill", 10, 20)], write(12, "fail"), op(25)) == ["interrupted-request"]
    assert triggers([fault("kill", 10, 20)], write(12, "info"), op(25)) == ["lagging-node"]


def test_damage_explains_a_loss_alone_and_stale_data_also_as_an_outage():
    cut = fault("power", 10, 20)
    assert triggers([cut, N3_AWAY], write(5), op(25), name="lost-write") == ["power-cut"]
    assert triggers([cut], write(5), op(25)) == ["power-cut", "outage"]
    assert triggers([cut], write(12), op(25)) == ["power-cut", "lagging-node"]
    assert triggers([cut], write(5, "fail"), op(25)) == [
        "power-cut",
        "interrupted-request",
        "outage",
    ]


def test_the_last_fault_before_an_anomaly_counts_only_if_none_but_mild_ones_were_during_it():
    earlier, delay = [fault("clock", 1, 2), N3_AWAY], fault("packets", 0, 99)
    assert triggers([*earlier, delay], write(22), op(25)) == ["outage", "slowness"]
    assert triggers([*earlier, fault("clock", 23, 24)], write(22), op(25)) == ["clock"]
    assert triggers([fault("kill", 30, 40)], write(22), op(25)) == ["any"]


@pytest.mark.parametrize(("node", "found"), [("n1", {"power-cut", "outage"}), ("n2", {"outage"})])
def test_a_crash_may_come_from_damage_of_any_age_on_its_own_node(node, found):
    faults = [fault("power", 1, 2), fault("clock", 3, 4), N3_AWAY]
    where = ({"node": node, "time_ns": ns(15)},)
    assert {*triggers(faults, name="crash-in-log", evidence=where)} == found


def test_the_effects_behind_a_trigger_give_that_trigger():
    assert Effect.LOSES_UNSYNCED in list_effects_with_trigger(Trigger.POWER_CUT)
    assert Effect.ENDS_PROCESS not in list_effects_with_trigger(Trigger.POWER_CUT)
    assert not list_effects_with_trigger(Trigger.ISOLATED_READ)


@pytest.mark.parametrize(("f", "argument"), [("txn", [["r", 1, None]]), ("search", "shoes")])
def test_an_operation_that_only_reads_is_a_read_although_it_has_an_argument(f, argument):
    run = timed_run([write(12), op(15, f=f, argument=argument)], [fault("partition", 10, 20)])
    anomaly = Anomaly(name="stale-read", explanation="", operations=tuple(run.history))
    meanings = Meanings([Function(name="search", reads=True)])
    assert infer_triggers(anomaly, fault_lives(run.faults), 3, meanings) == (Trigger.ISOLATED_READ,)
