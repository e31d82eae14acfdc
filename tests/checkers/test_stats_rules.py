"""The figures of a run compared with plain counting, and the limits at which it is unknown."""

import random

import pytest
from scaling import scaled
from timed_runs import NODES, fault, ns, op, timed_run

from splitbrain.analysis.controller_pause import pause_note
from splitbrain.checkers.every_run.availability import Availability
from splitbrain.checkers.every_run.faults import Faults, missed_faults
from splitbrain.checkers.every_run.messages import Messages
from splitbrain.checkers.every_run.stats import Stats
from splitbrain.core.evidence import OWN_CLIENTS, Message, Trace
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.journal import FaultEvent
from splitbrain.core.roles import ROLES
from splitbrain.core.rules import Rule
from splitbrain.user_code.tracebacks import client_error_text

PHASES = {"setup": 0, "main": 10, "heal": 30, "final": 31, "done": 40}


def judged(operations, faults=(), **fields):
    return Stats(0, 0).check(timed_run(operations, faults, PHASES, **fields))


def gaps(operations, faults=(), **fields):
    return [Rule.named(record.rule) for record in judged(operations, faults, **fields).rules]


def counted(rows, begin, end):
    """An operation with an unknown outcome counts where it began, any other if it ended there."""
    inside = [it for at, until, it in rows if begin < at < end and (until < end or it == "info")]
    return {outcome: inside.count(outcome) for outcome in ("ok", "fail", "info")}


def test_the_figures_equal_plain_counting():
    for seed in range(scaled(400)):
        rng = random.Random(seed)
        starts = [15.5, *(rng.uniform(8, 36) for _ in range(12))]
        rows = [(at, at + rng.uniform(0, 3), rng.choice(["ok", "fail", "info"])) for at in starts]
        operations = [op(at, outcome, took_s=until - at) for at, until, outcome in rows]
        stats = judged(operations, [fault("partition", 15, 25)]).stats
        during, load = counted(rows, 15, 25), [row for row in rows if 10 < row[0] < 30]
        overlapping = [outcome for at, until, outcome in load if at <= 25 and until >= 15]
        during |= {outcome: overlapping.count(outcome) for outcome in ("fail", "info")}
        assert (stats["during_faults"], stats["final"]) == (during, counted(rows, 31, 40)), seed
        share = during["ok"] / sum(during.values())
        assert stats["availability_during_faults"] == round(share, 4), seed
        first, last = min(at for at, _, _ in load), max(until for _, until, _ in load)
        successes = sum(outcome == "ok" for _, _, outcome in load)
        assert stats["main"]["duration_s"] == round(last - first, 3), seed
        assert stats["main"]["ok_per_s"] == round(successes / (last - first), 1), seed


@pytest.mark.parametrize(
    ("faults", "gap_s", "outage_s"), [(1, 0.999, None), (1, 1, 1), (1, 2, 2), (0, 2, None)]
)
def test_a_second_without_success_is_an_outage_in_a_run_with_faults(faults, gap_s, outage_s):
    stats = judged([op(12), op(15, took_s=gap_s)], [fault("partition", 14, 25)] * faults).stats
    assert stats.get("outage_s") == outage_s


def test_availability_is_measured_only_during_faults_and_with_clients_of_the_system():
    name, partition = "availability_during_faults", [fault("partition", 14, 25)]
    assert judged([op(15)], partition).stats[name] == 1
    assert judged([op(15)], partition, facts={OWN_CLIENTS: True}).stats[name] is None
    assert judged([op(12)], partition).stats[name] is None


@pytest.mark.parametrize("kind", ["power", "partition"])
def test_availability_counts_from_the_injection_not_from_the_proof(kind):
    begun = FaultEvent(fault=f"{kind}-20", kind=kind, state="injecting", time_ns=ns(15))
    faults = [[begun, *fault(kind, 20, 25)]]
    stats = judged([op(12), op(16, "fail"), op(21)], faults).stats
    assert stats["availability_during_faults"] == 0.5


@pytest.mark.parametrize(
    ("succeeded", "tried", "is_rare"),
    [(1, 20, False), (1, 21, True), (0, 19, False), (0, 20, True), (4, 90, True), (5, 90, False)],
)
def test_an_operation_is_untested_if_less_than_one_in_twenty_succeeded(succeeded, tried, is_rare):
    operations = [op(11 + n / 10, "ok" if n < succeeded else "fail") for n in range(tried)]
    assert gaps([op(1), *operations]) == [Rule.FAILING_OPERATION] * is_rare


@pytest.mark.parametrize(("succeeded", "is_rare"), [(99, True), (100, False)])
def test_a_hundred_successes_test_an_operation_however_often_it_failed(succeeded, is_rare):
    operations = [op(11 + n / 200, "ok" if n < succeeded else "fail") for n in range(2100)]
    assert bool(gaps(operations)) == is_rare


@pytest.mark.parametrize(("outcome", "is_rare"), [("fail", False), ("info", True)])
def test_a_conditional_operation_may_be_refused_but_must_be_answered(outcome, is_rare):
    operations = [op(11 + n / 10, outcome, f="cas") for n in range(30)]
    assert bool(gaps([op(1, f="cas"), *operations])) == is_rare


@pytest.mark.parametrize(
    ("begin_s", "end_s", "kind"),
    [
        (22, 23, Rule.FAILING_OPERATION),
        (21.9, 23, Rule.HINDERED_OPERATION),
        (11, 16.9, Rule.FAILING_OPERATION),
        (11, 17, Rule.HINDERED_OPERATION),
        (11, None, Rule.HINDERED_OPERATION),
    ],
)
def test_a_fault_explains_failures_from_its_beginning_until_the_recovery_bound(
    begin_s, end_s, kind
):
    operations = [op(1), *(op(20 + n / 10, "fail") for n in range(20))]
    faults = [fault("partition", begin_s, end_s)]
    assert gaps(operations, faults, facts={"recovery_bound_s": 3}) == [kind]


@pytest.mark.parametrize(("broken", "is_unknown"), [(3, False), (4, True)])
def test_a_run_is_unknown_if_errors_in_the_client_ended_most_of_a_kind(broken, is_unknown):
    try:
        len(None)
    except TypeError as error:
        text = client_error_text(error)
    failed = [op(12, "info", error=text, f="write") for _ in range(broken)]
    served = [op(13, f=f) for f in ("read", "write") for _ in range(3)]
    reasons = judged([*failed, *served]).reasons
    assert ["4 of 7 write" in reason for reason in reasons] == [True] * is_unknown


@pytest.mark.parametrize(
    ("paused_s", "load_s", "status"),
    [(10, 20, "valid"), (10.1, 20, "unknown"), (4.9, 6, "valid"), (5, 6, "unknown")],
)
def test_a_run_is_unknown_if_the_controller_was_paused_for_long_and_most_of_it(
    paused_s, load_s, status
):
    notes = [pause_note(0, ns(paused_s))]
    run = timed_run([op(1)], phases={"main": 0, "heal": load_s}, notes=notes)
    assert Stats(0, 0).check(run).status == status


def test_a_lack_of_availability_is_reported_with_its_figures():
    failed = [op(2, "fail", error="busy"), op(3, "info", error="busy"), op(4, "fail", error="?")]
    verdict = Availability().check(timed_run([op(1), *failed], facts={"availability": 0.995}))
    (anomaly,) = verdict.anomalies
    for part in ("99.5 %", "3 of 4", "2 ended with: busy"):
        assert part in anomaly.explanation
    assert [one.start_ns for one in anomaly.operations] == [ns(2), ns(3), ns(4)]


def missed(number):
    return [FaultEvent(fault=f"m{number}", kind="kill", state="missed", time_ns=0, error="late")]


@pytest.mark.parametrize(
    ("count", "of", "is_named"), [(1, 1, False), (2, 8, True), (2, 9, False), (3, 9, True)]
)
def test_missed_faults_are_named_if_they_are_several_and_a_quarter_of_all(count, of, is_named):
    faults = [*map(missed, range(count)), *(fault("kill", n, n + 1) for n in range(of - count))]
    text = missed_faults(fault_lives(timed_run(faults=faults).faults))
    assert (text or "").startswith(f"{count} of {of} ") == is_named


def test_faults_are_listed_with_their_times_since_the_load_began():
    shaped = {"nodes": ["n2"], "detail": {"shape": "ring"}}
    faults = [fault("partition", 11.2344, 13.5678, resolved=shaped), missed(1)]
    stats = Faults().check(timed_run(faults=faults, phases=PHASES)).stats
    shown = ("shape", "start_s", "end_s", "missed")
    assert [[*map(one.get, shown)] for one in stats["faults"]] == [
        [None, None, None, "late"],
        ["ring", 1.234, 3.568, None],
    ]
    assert stats["kinds"] == {
        "kill": {"planned": 0, "active": 0, "missed": 1, "healed": 0},
        "partition": {"planned": 0, "active": 1, "missed": 0, "healed": 1},
    }


def test_messages_are_counted_with_their_median_delay():
    arrivals = [ns(1.00123), ns(1.00456), ns(1.5), None]
    messages = tuple(
        Message(
            number=0, sender="n1", receiver="n2", kind="", sent_ns=ns(1), arrived_ns=at, fate=""
        )
        for at in arrivals
    )
    stats = Messages().check(timed_run([op(1), op(2), op(3)], messages=messages)).stats
    assert stats == {"msgs_per_op": 1.33, "sent": 4, "lost": 1, "delay_median_ms": 4.6}


def test_only_messages_that_were_clearly_late_are_named():
    def reasons(*late_ms):
        records = [{"late_ms": ms} for ms in late_ms]
        run = timed_run([op(1)], traces={NODES[0]: Trace(node=NODES[0], records=records)})
        return Messages().check(run).reasons

    assert not reasons(0, 20, None)
    assert "up to 30 ms to 2 messages" in reasons(20, 21, 30)[0]


@pytest.mark.parametrize(("count", "is_low"), [(59, True), (60, False), (61, False)])
def test_a_rate_is_low_beyond_a_tenth_and_three_deviations(count, is_low):
    """Ten a second for ten seconds are 100 operations, with a standard deviation of 10."""
    load = [op(10 + 10 * n / (count - 1)) for n in range(count)]
    run = timed_run([op(9), *load, op(30), op(35)], phases=PHASES, facts={"rate_hz": 10})
    reasons = Messages().check(run).reasons
    assert ["5.9 operations a second" in reason for reason in reasons] == [True] * is_low


def test_an_untested_operation_is_named_with_its_figures_during_the_load():
    load = [op(11 + n / 10, "ok" if n < 2 else "fail") for n in range(50)]
    (reason,) = judged([op(1), op(2, "fail"), op(12, f="write"), *load]).reasons
    assert reason.startswith("2 read operations")
    assert "50 were tried" in reason


def test_a_long_fault_of_one_node_needs_successes_although_all_were_down_in_a_part_of_it():
    operations = [*(op(11, node=node) for node in NODES), op(32)]
    for begin_s, end_s, status in ((15, 25, "valid"), (15, 20, "unknown"), (20, 25, "unknown")):
        inner = fault("kill", begin_s, end_s, NODES)
        outer = fault("partition", 15, 25)
        faults = [inner] if status == "valid" else [outer, inner]
        assert Stats().check(timed_run(operations, faults, PHASES)).status == status


@pytest.mark.parametrize(("successes", "status"), [(1, "unknown"), (2, "valid"), (3, "valid")])
def test_only_successes_in_their_own_phase_count_for_a_minimum(successes, status):
    others = [op(11), op(12), op(20, "fail"), op(21, "fail"), op(33, "fail"), op(34, "fail")]
    for at_s, floors in ((16, (2, 0)), (35, (0, 2))):
        operations = [*others, *(op(at_s + n) for n in range(successes))]
        verdict = Stats(*floors).check(
            timed_run(operations, [fault("kill", 15, 25, ["n2"])], PHASES)
        )
        assert verdict.status == status
        assert all(reason.startswith("1 operation succeeded") for reason in verdict.reasons)


@pytest.mark.parametrize(
    ("kind", "nodes", "is_excused"),
    [
        ("kill", ["n1"], True),
        ("disk", ["n1"], True),
        ("disk", ["n2", "n3"], True),
        ("kill", ["n2"], False),
        ("clock", ["n1"], False),
    ],
)
def test_no_minimum_applies_while_a_whole_role_is_out(kind, nodes, is_excused):
    roles = {"db": {"nodes": ["n1"]}, "api": {"nodes": ["n2", "n3"]}}
    operations = [op(11, node="n2"), op(20, "fail", node="n2"), op(32, node="n3")]
    run = timed_run(operations, [fault(kind, 15, 25, nodes)], PHASES, facts={ROLES: roles})
    verdict = Stats().check(run)
    assert verdict.valid == is_excused
    rule = "nothing-could-serve" if is_excused else "too-little-load"
    assert [record.rule for record in verdict.rules] == [rule]


@pytest.mark.parametrize(
    ("grudge", "is_excused"),
    [
        ({"n1": ["n2", "n3"]}, True),
        ({"n2": ["n1"], "n3": ["n1"]}, True),
        ({"n1": ["n2"], "n2": ["n1", "n3"], "n3": ["n2"]}, False),
        ({"clients": ["n1", "n2", "n3"]}, True),
        ({"clients": ["n1", "n2"]}, False),
    ],
)
def test_no_minimum_applies_while_two_roles_are_cut_off_from_each_other(grudge, is_excused):
    roles = {"db": {"nodes": ["n1"]}, "api": {"nodes": ["n2", "n3"]}}
    operations = [op(11, node="n2"), op(20, "fail", node="n2"), op(32, node="n3")]
    cut = fault("partition", 15, 25, resolved={"nodes": [*grudge], "detail": {"grudge": grudge}})
    run = timed_run(operations, [cut], PHASES, facts={ROLES: roles})
    assert Stats().check(run).valid == is_excused
