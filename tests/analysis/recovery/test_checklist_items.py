"""What becomes an item of the checklist, and which item a report names."""

from dataclasses import replace

import pytest
from made_services import BUG, KILL, list_starts, open_outage, series, service_of
from timed_runs import fault, ns, op

from splitbrain.analysis.recovery import legacy_outages
from splitbrain.analysis.recovery.checklist import Checklist, Item
from splitbrain.analysis.recovery.keys import find_key_outages
from splitbrain.analysis.recovery.progress import Progress, normalize_answer
from splitbrain.checkers.every_run.outages import judge_checklist_items, report_times_and_omissions
from splitbrain.core.rules import Rule

HEALTHY = [*series(1, "." * 30), *series(5, "." * 30, f="write", key="a")]
OUTAGES = {
    "kind": {"kind": "write"},
    "keys": {"kind": "read", "keys": ("a",)},
    "relapse": {"kind": "add", "is_relapse": True},
    "node": {"node": "n1"},
    "kind at node": {"kind": "write", "node": "n1"},
    "keys at node": {"kind": "read", "node": "n1", "keys": ("a",)},
}
HEADLINES = (
    "no write succeeded for",
    'the key "a" could not be read for',
    "no add succeeded for",
    "no operation succeeded at n1",
    "no write succeeded at n1",
    'the key "a" could not be read at n1',
)


@pytest.mark.parametrize("widest", range(len(OUTAGES)))
def test_of_the_proved_outages_the_widest_is_reported(widest):
    service = service_of(*HEALTHY, *series(50, "???"))
    items = [Item(replace(open_outage(service), **it)) for it in [*OUTAGES.values()][widest:]]
    (verdict,) = judge_checklist_items(service, items[::-1])
    assert verdict.anomalies[0].explanation.startswith(HEADLINES[widest])


@pytest.mark.parametrize(
    ("keys", "text"),
    [
        ("", "the data"),
        ("ab", '2 keys ("a", "b")'),
        ("abc", '3 keys ("a", "b", "c")'),
        ("abcd", '4 keys ("a", "b", "c", ...)'),
    ],
)
def test_three_failing_keys_are_named_and_all_are_counted(keys, text):
    service = service_of(*series(50, "???"))
    (verdict,) = judge_checklist_items(service, [Item(open_outage(service, "read", keys=(*keys,)))])
    assert verdict.anomalies[0].explanation.startswith(f"{text} could not be read")
    assert verdict.stats["found"] == {"unavailable-key": len(keys) or 1}


@pytest.mark.parametrize(
    ("served_s", "refusals", "is_later"),
    [(None, 60, False), (39, 0, False), (40, 0, False), (41, 60, True)],
)
def test_an_outage_that_only_a_later_fault_has_ended_was_not_overcome(served_s, refusals, is_later):
    service = service_of(*series(21, "x" * 60))
    outage = open_outage(service, "read", served_again_ns=served_s and ns(served_s))
    outage = replace(outage, period=replace(outage.period, until_ns=ns(40)))
    (anomaly,) = next(judge_checklist_items(service, [Item(outage)])).anomalies
    assert (anomaly.prompt_refusals, "only after a later fault" in anomaly.explanation) == (
        refusals,
        is_later,
    )


def test_only_the_last_healing_has_a_time_of_recovery():
    service = service_of(
        *series(1, "." * 60), *series(21, "x" * 20 + "."), faults=[KILL, fault("kill", 30, 31)]
    )
    assert [*report_times_and_omissions(service)] == []


@pytest.mark.parametrize(
    ("later", "awaits"),
    [([], True), ([op(29)], False), (series(31, "???", nodes=["n1"]), False)],
)
def test_a_node_is_awaited_while_it_serves_nothing_and_has_time_left(later, awaits):
    load = [*series(21, "?.." * 3), *series(26, "?.." * 3, f="write")]
    assert Checklist(service_of(*HEALTHY, *load, *later)).awaits_node == awaits


@pytest.mark.parametrize(
    ("failures", "rule", "is_pending"),
    [
        (series(21, "?" * 3, f="write"), Rule.OUTAGE_AT_END, True),
        (series(21, "?" * 15, f="write"), Rule.UNPROVED_OUTAGE, True),
        (series(60, "?", f="write"), Rule.UNPROVED_OUTAGE, True),
        (series(31, "?" * 15, f="write"), None, False),
    ],
)
def test_an_item_is_pending_within_the_bound_and_only_warns_if_it_was_hardly_tried(
    failures, rule, is_pending
):
    item = Checklist(service_of(*HEALTHY, op(25), *failures)).items[0]
    assert (item.outage.kind, item.rule, item.is_pending, item.is_excused) == (
        "write",
        rule,
        is_pending,
        False,
    )


@pytest.mark.parametrize(("worked_s", "is_listed"), [(49, True), (50, False), (51, False)])
def test_a_success_in_the_final_phase_lets_a_kind_pass(worked_s, is_listed):
    service = service_of(*HEALTHY, op(worked_s, f="write"), *series(60, "??", f="write"))
    assert any(it.outage.node is None for it in Checklist(service).open_items) == is_listed


@pytest.mark.parametrize(
    ("f", "key", "outcome", "fields", "fails"),
    [
        ("cas", "a", "x", {}, False),
        ("cas", "a", "?", {}, True),
        ("cas", "a", "x", {"error": BUG}, True),
        ("read", "a", "x", {}, True),
        ("read", "new", "x", {}, False),
        ("order", "a", "x", {}, True),
        ("order", "a", "-", {}, False),
        ("write", "a", "-", {}, True),
        ("add", "a", "?", {}, False),
    ],
)
def test_a_key_fails_by_what_its_kind_may_not_answer(f, key, outcome, fields, fails):
    worked = [op(1, f=kind, key="a") for kind in ("write", "cas", "read", "order")]
    service = service_of(*worked, *series(60, outcome, f=f, key=key, **fields))
    assert [it.keys for it in find_key_outages(service)] == [(key,)] * fails


@pytest.mark.parametrize(
    ("before", "outages"), [("." * 30, [("n1", [53, 56])]), (".....x" * 5, [])]
)
def test_a_key_must_be_served_by_every_node_only_if_refusals_were_rare(before, outages):
    final = [*series(50, "...x..x..", step_s=1, key="a")]
    service = service_of(op(0.5, f="write", key="a"), *series(1, before), *final)
    assert [(it.node, list_starts(service, it.rows)) for it in find_key_outages(service)] == outages


@pytest.mark.parametrize(
    ("sampled_s", "starts"), [(60, [60, 61, 62, 63]), (62, [61, 62, 63]), (62.5, [62, 63])]
)
def test_where_refusals_are_usual_those_of_a_sample_count_as_one(sampled_s, starts):
    load = [
        *series(1, ".x" * 15, f="write", key="a"),
        *series(60, "xxxx", step_s=1, f="write", key="a"),
    ]
    service = service_of(*load, facts={"last_sample_ns": [ns(60), ns(sampled_s)]})
    assert [list_starts(service, it.rows) for it in find_key_outages(service)] == [starts]


@pytest.mark.parametrize(
    ("last_s", "fields", "only_warns"),
    [
        (29, {}, True),
        (30, {}, True),
        (31, {}, False),
        (31, {"node": "n1"}, True),
        (31, {"chance": 1e-5}, True),
    ],
)
def test_without_retries_only_a_long_significant_outage_of_all_nodes_is_unknown(
    last_s, fields, only_warns
):
    service = service_of(*series(21, "x" * 9), op(last_s, "fail"), facts={"retries": None})
    assert legacy_outages.only_warns(service, replace(open_outage(service), **fields)) == only_warns


@pytest.mark.parametrize("units", [1, 10**3, 10**6, 10**9])
@pytest.mark.parametrize(
    ("off_s", "is_time"), [(-61, False), (-60, True), (0, True), (60, True), (61, False)]
)
def test_a_number_within_a_minute_of_the_time_is_a_timestamp_in_any_unit(units, off_s, is_time):
    now_s = 1_700_000_003
    assert (normalize_answer([(now_s + off_s) * units], now_s) == "[time]") == is_time


def test_only_fewer_missing_things_than_ever_show_work():
    progress = Progress(patience_s=3)
    assert (progress.note_missing(5, 10), progress.has_changed) == (True, False)
    assert not any(progress.note_missing(count, 11) for count in (5, 6))
    assert [progress.is_draining(at_s) for at_s in (12, 13, 14)] == [True, False, False]
    assert (progress.note_missing(4, 12), progress.has_changed, progress.stalls_at_s) == (
        True,
        True,
        15,
    )
