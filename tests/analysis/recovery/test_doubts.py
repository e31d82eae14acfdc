"""Each reason for which an outage beyond the bound proves nothing, beside a case without it."""

from dataclasses import replace

import pytest
from made_services import BUG, KILL, open_outage, series, service_of, stopped
from timed_runs import fault, ns, op

from splitbrain.analysis.recovery import doubts
from splitbrain.analysis.recovery.chance import Shares, Tally
from splitbrain.analysis.recovery.exemptions import Circumstances
from splitbrain.analysis.recovery.model import NEVER, QuietPeriod
from splitbrain.core.operation import Function
from splitbrain.core.rules import Rule

HEALTHY = series(1, "." * 30, f="write", key="a")
DAMAGE = fault("corruption", 5, 6, ["n2"], effects={"damages-files": ["n2"]})
DISK = fault("disk", 5, 6, ["n2"], effects={"denies-writes": ["n2"]})
RAISED = {
    "client_exceptions": [{"f": "write", "name": "Boom", "location": None, "is_expected": False}]
}


def fail(from_s=31, outcomes="?" * 6, **fields):
    return series(from_s, outcomes, **{"f": "write", "key": "a", **fields})


def find(*operations, load=HEALTHY, kind="write", node=None, outage=(), **options):
    service = service_of(*load, *operations, **options)
    found = replace(open_outage(service, kind, node), **dict(outage))
    return doubts.find_doubt(Circumstances(service), found) or "no doubt"


def shares(failures_before=0):
    return {"shares": Shares(Tally(6, 12), Tally(failures_before, 100))}


KEY = {"keys": ("a",)}


@pytest.mark.parametrize("outage", [{}, KEY, shares()])
def test_errors_beyond_the_bound_are_proof(outage):
    assert find(*fail(), outage=outage) == "no doubt"
    assert find(*fail(21), outage=outage) == doubts.ENDED_EARLY
    assert find(*fail(21), outage=outage, facts={"own_clients": True}) == doubts.TEST_ENDED
    assert "left n3 stopped" in find(*fail(), outage=outage, facts=stopped("n3"))


@pytest.mark.parametrize(
    ("node", "outage", "from_s", "text"),
    [
        ("n2", {}, 31, "stops_on_corruption"),
        (None, KEY, 31, "only copy"),
        (None, shares(), 31, "only copy"),
        (None, {}, 50, "a fault had damaged files"),
        (None, {}, 31, "no doubt"),
    ],
)
def test_damaged_files_explain_all_but_an_outage_of_the_whole_load(node, outage, from_s, text):
    assert text in find(*fail(from_s, "?" * 9), node=node, outage=outage, faults=[DAMAGE, KILL])


@pytest.mark.parametrize(
    ("node", "text"), [(None, "daemon exited"), ("n2", "daemon exited"), ("n1", "no doubt")]
)
def test_a_daemon_that_is_down_explains_its_own_node_and_the_whole(node, text):
    notes = [Rule.DOWN_DAEMON.record("gone", node="n2", daemon="db").to_note(ns(40))]
    assert text in find(*fail(31, "?" * 9), node=node, notes=notes)


@pytest.mark.parametrize(
    ("outcomes", "outage", "text"),
    [
        ("??????", {**shares(), "chance": 1e-4}, "no doubt"),
        ("??????", {**shares(), "chance": 2e-4}, "start it later"),
        ("xxxxxx", shares(3), "conflicts"),
        ("xxxxxx", shares(2), "no doubt"),
        ("xxxxxx", shares(1), "no doubt"),
        ("xxxxx?", shares(3), "no doubt"),
    ],
)
def test_a_higher_share_needs_a_baseline_without_such_refusals(outcomes, outage, text):
    assert text in find(*fail(31, outcomes), outage=outage)


@pytest.mark.parametrize("outage", [KEY, shares()])
def test_exceptions_of_the_client_and_disk_errors_accuse_no_key_and_no_share(outage):
    assert "client raised" in find(*fail(error="Boom: 1"), outage=outage, facts=RAISED)
    assert find(*fail(error="Boom: 1"), *fail(33, "?"), outage=outage, facts=RAISED) == "no doubt"
    assert "n2 had a disk error" in find(*fail(), outage=outage, faults=[DISK, KILL])


@pytest.mark.parametrize(
    ("limited", "text"), [(3, "no doubt"), (4, doubts.DRIFT), (5, doubts.DRIFT)]
)
def test_errors_that_mostly_speak_of_a_limit_may_be_one(limited, text):
    errors = [*fail(31, "?" * limited, error="HTTP 429"), *fail(32, "?" * (6 - limited))]
    assert find(*errors) == text


@pytest.mark.parametrize(
    ("refusals", "text"), [(48, "no doubt"), (49, doubts.DRIFT), (50, doubts.DRIFT)]
)
def test_refusals_that_begin_long_after_healing_need_errors_among_them(refusals, text):
    assert find(*fail(22, "..."), *fail(31, "?" + "x" * refusals)) == text


@pytest.mark.parametrize(
    ("earlier", "text"), [("." * 60, doubts.AFTER_LOAD), ("." * 59, doubts.DRIFT)]
)
def test_refusals_that_the_end_of_the_load_did_not_meet_may_come_from_haste(earlier, text):
    load = [*HEALTHY, *fail(5, "x", error="other"), *fail(22, earlier)]
    service = service_of(*load, *fail(50, "x" * 6, error="no"))
    assert doubts.find_doubt(Circumstances(service), open_outage(service, "write")) == text


@pytest.mark.parametrize(
    ("served_s", "count", "pace", "text"),
    [
        (20.5, 3, 1, "no doubt"),
        (21, 3, 1, doubts.DRIFT),
        (21, 4, 1, doubts.DRIFT),
        (22, 3, 3, "no doubt"),
        (23, 3, 3, doubts.DRIFT),
    ],
)
def test_refusals_of_everything_are_no_result_of_a_fault_that_the_system_survived(
    served_s, count, pace, text
):
    assert (
        find(
            *fail(served_s, "." * count),
            *fail(served_s + 0.35, "x"),
            *fail(31, "x" * 30),
            facts={"pace": pace},
        )
        == text
    )


@pytest.mark.parametrize(
    ("elsewhere", "text"),
    [("...", "no doubt"), ("....", "no doubt"), ("..", doubts.DRIFT), ("...x", doubts.DRIFT)],
)
def test_a_limit_for_all_clients_singles_out_no_node(elsewhere, text):
    served = fail(22, "." * 30)
    failures = fail(31, "x" * 7, nodes=["n1"], step_s=1)
    assert find(*served, *failures, *fail(35.2, elsewhere, nodes=["n2", "n3"]), node="n1") == text


@pytest.mark.parametrize(("hit", "text"), [("n1", "no doubt"), ("n2", doubts.DRIFT)])
def test_a_node_that_no_fault_has_hit_may_have_a_limit_of_its_own(hit, text):
    load = [
        *fail(22, "." * 30),
        *fail(31, "x" * 7, nodes=["n1"], step_s=1),
        *fail(35.2, "...", nodes=["n2", "n3"]),
    ]
    assert (
        find(*load, node="n1", outage={"is_relapse": True}, faults=[fault("kill", 10, 20, [hit])])
        == text
    )


@pytest.mark.parametrize(
    ("older_s", "text"), [(30, "no doubt"), (31, "no doubt"), (32, doubts.DRIFT)]
)
def test_a_limit_for_all_clients_does_not_begin_with_the_older_keys(older_s, text):
    load = [*fail(22, "." * 30), *fail(31, "x.x.x.x.x.x")]
    assert find(*load, outage=shares(), facts={"older_keys_ns": ns(older_s)}) == text


@pytest.mark.parametrize(
    ("again", "key", "text"),
    [
        ("", 0, doubts.AFTER_LOAD),
        (".", 0, "no doubt"),
        ("", "new", "no doubt"),
        ("?", "open", doubts.AFTER_LOAD),
    ],
)
def test_a_key_that_can_be_written_only_once_may_be_taken(again, key, text):
    load = [op(1 + n / 10, f="write", key=n, node=f"n{n % 3 + 1}") for n in range(30)]
    load += fail(15, again, key="open" if again == "?" else 1)
    assert find(*fail(50, "x" * 6, key=key, error="no"), load=load) == text


@pytest.mark.parametrize(
    ("from_s", "chance", "sure", "text"),
    [
        (31, 1e-9, [], "no doubt"),
        (31, 1e-8, [], "raise --rate"),
        (59.8, 1e-3, [], "no doubt"),
        (60, 0.01, [], "raise --rate"),
        (60, 0.5, ["write"], "no doubt"),
    ],
)
def test_retries_need_less_evidence_than_the_load(from_s, chance, sure, text):
    assert text in find(
        *fail(from_s, "???"), outage={"chance": chance}, facts={"sure_retries": sure}
    )


def test_a_kind_must_fail_at_every_node_that_is_asked_and_after_a_fault():
    assert "not every node was asked" in find(*fail(nodes=["n1", "n2"]), op(15, "fail", node="n3"))
    assert find(*fail(nodes=["n1", "n2"])) == "no doubt"
    assert "no fault" in find(*fail(), faults=[])


@pytest.mark.parametrize(
    ("function", "outcomes", "fields", "text"),
    [
        (Function(name="order"), "xxx", {}, "declare the operation"),
        (Function(name="cas"), "xxx", {}, "refused these rightly"),
        (Function(name="order", takes=True), "---", {}, "nothing was left to take"),
        (Function(name="order", takes=True), "??x", {}, "if so, return `Ok(applied=False)`"),
        (Function(name="order", takes=True), "xx?", {}, "refused these rightly"),
        (Function(name="order", writes=True), "???", {"error": BUG}, "client raised"),
    ],
)
def test_failures_that_may_be_answers_come_with_advice(function, outcomes, fields, text):
    failures = fail(31, outcomes, f=function.name, **fields)
    assert text in find(*failures, kind=function.name, declared=[function])


@pytest.mark.parametrize(
    ("outcomes", "error", "text"),
    [("???", None, "no doubt"), ("xxx", None, "declare the"), ("???", BUG, "client raised")],
)
def test_a_final_read_must_not_end_with_an_error_whatever_it_declares(outcomes, error, text):
    assert text in find(
        *fail(50, outcomes, f="drain_all", error=error), kind="drain_all", outage=KEY
    )


@pytest.mark.parametrize(
    ("kind", "from_s", "text"),
    [
        ("kill", 40, "no doubt"),
        ("kill", 41, "no doubt"),
        ("kill", 45, "after 25.0 s"),
        ("kill", 39, "after 25.0 s"),
        ("pause", 40, "after 25.0 s"),
    ],
)
def test_a_node_that_serves_again_without_a_restart_was_only_slow(kind, from_s, text):
    period = QuietPeriod("kill-10", ns(20), ns(40))
    outage = {
        "period": period,
        "from_ns": ns(20),
        "served_again_ns": ns(45),
        "outlasts_bound": True,
    }
    faults = [KILL, fault(kind, from_s, 46)]
    assert text in find(*fail(nodes=["n1"]), node="n1", outage=outage, faults=faults)


@pytest.mark.parametrize(("node", "text"), [("n2", "disk error"), ("n1", "no doubt")])
def test_a_node_may_stop_after_its_own_disk_error(node, text):
    assert text in find(*fail(nodes=[node]), node=node, faults=[DISK, KILL])


@pytest.mark.parametrize(
    ("outcomes", "lease_s", "faults", "text"),
    [
        ("--?", 1, [KILL], "may hold the lock"),
        ("---", 10, [KILL], "lock_lease_s"),
        ("---", 11, [KILL], "lock_lease_s"),
        ("---", 9, [KILL], "no doubt"),
        ("---", 11, [], "no doubt"),
        ("---", None, [DISK], "disk error"),
    ],
)
def test_a_released_lock_may_be_held_by_a_retry_or_by_its_lease(outcomes, lease_s, faults, text):
    options = {
        "outage": {"is_stuck_lock": True},
        "faults": faults,
        "facts": {"lock_lease_s": lease_s},
    }
    assert text in find(*fail(31, outcomes, f="acquire"), kind="acquire", **options)


@pytest.mark.parametrize(
    ("took_s", "text"), [(0.25, "no doubt"), (0.26, "raise --operation-timeout")]
)
def test_the_errors_of_a_key_must_be_too_quick_for_timeouts(took_s, text):
    assert text in find(*fail(took_s=took_s), outage=KEY)


def test_a_key_must_fail_at_every_node_that_serves_other_keys():
    assert "not every node" in find(
        *fail(nodes=["n1", "n2"]), *fail(50, "...", key="b"), outage=KEY
    )
    assert "may be full" in find(*fail(60), outage=KEY, faults=[])
    assert find(*fail(50), outage=KEY, faults=[]) == "no doubt"


@pytest.mark.parametrize(("until_ns", "text"), [(ns(40), "daemon exited"), (NEVER, "no doubt")])
def test_an_earlier_exit_explains_only_an_outage_before_the_last_fault(until_ns, text):
    service = service_of(*HEALTHY, *fail())
    run = Circumstances(service)
    run.nodes.exited = {"n2"}
    outage = replace(open_outage(service, "write"), period=QuietPeriod("kill-10", ns(20), until_ns))
    assert text in (doubts.find_doubt(run, outage) or "no doubt")
