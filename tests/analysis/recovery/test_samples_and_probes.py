"""Which operations form a sample, how it compares, and what is retried after healing."""

from collections import Counter

import numpy as np
import pytest
from made_services import KILL, list_starts, open_outage, series, service_of
from timed_runs import NODES, fault, ns, op

from splitbrain.analysis.recovery import probes, servers
from splitbrain.analysis.recovery.chance import Tally
from splitbrain.analysis.recovery.checklist import Checklist
from splitbrain.analysis.recovery.comparison import Comparer, Comparison
from splitbrain.analysis.recovery.exemptions import Circumstances
from splitbrain.analysis.recovery.model import NEVER
from splitbrain.core.operation import Function

HEALTHY = series(1, "." * 60)


def comparer_of(*operations, load=HEALTHY, **options):
    service = service_of(*load, *operations, **options)
    return service, Comparer(Circumstances(service))


@pytest.mark.parametrize(
    ("node", "before", "as_good", "worse"),
    [("n1", 0, 10, 41), (None, 0, 10, 21), ("n1", 300, 514, 530), (None, 300, 514, 520)],
)
def test_a_sample_may_have_the_usual_failures_twice_and_a_few_new_ones(
    node, before, as_good, worse
):
    def compare(failures):
        return Comparison(
            kind=None,
            node=node,
            failed_rows=np.empty(0),
            sample=Tally(failures, 1000),
            baseline=Tally(before, 1000),
        )

    assert (compare(as_good).is_as_good, compare(as_good + 1).is_as_good) == (True, False)
    assert (compare(worse - 2).is_worse, compare(worse).is_worse) == (False, True)


def test_a_sample_has_the_ended_operations_of_nodes_that_have_served_their_kind():
    others = [op(22, "fail", f="write"), op(23, "info", took_s=None)]
    service, comparer = comparer_of(*series(20, ".x...", step_s=2, took_s=1), *others)
    assert list_starts(service, comparer.select(ns(22), ns(27))) == [22, 24, 26]


@pytest.mark.parametrize(
    ("before", "is_pooled"), [("." * 60, True), ("." * 59 + "x", False), ("..", False)]
)
def test_kinds_are_pooled_only_if_every_node_answered_everything(before, is_pooled):
    _, comparer = comparer_of(*series(21, "..."), load=series(1, before))
    assert (
        None in {it.kind for it in comparer.compare(comparer.select(ns(20), NEVER))}
    ) == is_pooled


def slowdown(*operations, f="write", before_s=0.01, count=60, **options):
    load = series(1, "." * count, f=f, took_s=before_s)
    _, comparer = comparer_of(*operations, load=load, **options)
    return comparer.find_slowdown(comparer.select(ns(20), NEVER))


def test_a_slowdown_is_that_of_the_quickest_third_of_the_successes():
    thirds = [
        it
        for n, took_s in enumerate((0.09, 0.05, 0.07))
        for it in series(21 + n, "...", f="write", took_s=took_s)
    ]
    assert slowdown(*thirds, *series(25, "xxx", f="write")) == (
        5,
        "the median write took 50 ms instead of 10.0",
    )
    assert slowdown(*thirds[1:]).factor == slowdown(*thirds, count=3).factor == 0
    assert slowdown(*thirds, facts={"fill_bytes": 1}).factor == 0
    assert slowdown(*thirds, before_s=0.001, facts={"pace": 2.5}).factor == 5


def test_a_read_may_become_slower_as_the_data_grows():
    found = slowdown(*series(23.5, "." * 9, took_s=0.1), f="read", phases={"main": 1, "final": 50})
    assert found.factor == pytest.approx(10 / 2.5)


def test_one_slow_node_is_named():
    load = [
        it
        for node, took_s in zip(NODES, (0.01, 0.08, 0.01), strict=True)
        for it in series(21, "." * 9, f="write", nodes=[node], took_s=took_s)
    ]
    assert slowdown(*load) == (8, "the median write at n2 took 80 ms instead of 10.0")


@pytest.mark.parametrize(
    ("bursts_s", "is_found"),
    [([31], False), ([31, 39], False), ([31, 43], True), ([28.5, 31], True), ([26, 31], False)],
)
def test_a_system_that_has_recovered_may_stumble_once_for_a_bound(bursts_s, is_found):
    bursts = [it for at in bursts_s for it in series(at, "x" * 30, step_s=0.01)]
    service, comparer = comparer_of(*series(20, "." * 29, step_s=1), *bursts)
    assert bool([*comparer.find_late_outages(service.quiet_periods[1:])]) == is_found


@pytest.mark.parametrize(
    ("outcomes", "failures"),
    [
        ("x" * 30 + "." * 30, []),
        ("." * 30 + "x." * 15, [10]),
        ("..." + "x." * 45, [15]),
        ("..." + "x" * 9 + "." * 6, []),
    ],
)
def test_the_last_calls_of_a_test_are_its_sample(outcomes, failures):
    _, comparer = comparer_of(*series(21, outcomes, step_s=0.05), facts={"own_clients": True})
    found = [it for it in comparer.find_partial_outages() if it.from_ns == ns(20)]
    assert [it.shares.sample.failures for it in found] == failures


@pytest.mark.parametrize(
    ("outcomes", "is_found"), [("." * 30 + "-" * 30, True), ("-" * 30 + "." * 30, False)]
)
@pytest.mark.parametrize("f", ["order", "cas"])
def test_declared_refusals_are_named_if_they_stay_frequent(outcomes, is_found, f):
    facts = {"first_sample_ns": ns(21), "last_sample_ns": [ns(21), ns(29)]}
    declared = [Function(name="order", writes=True, may_be_refused=True)]
    _, comparer = comparer_of(
        *series(21, outcomes, f=f), load=series(1, "." * 60, f=f), facts=facts, declared=declared
    )
    assert [len(it.rows) for it in comparer.find_partial_outages()] == [30] * (
        is_found and f == "order"
    )


@pytest.mark.parametrize(
    ("old", "new", "is_so"),
    [
        ("x." * 20 + "." * 20, "." * 60, True),
        ("x." * 20 + "." * 21, "." * 60, False),
        ("x" * 40, "." * 60, True),
        ("x" * 40, "x....." * 10, False),
        ("." * 39 + "x", "." * 60, False),
    ],
)
def test_only_new_clients_succeed_if_the_old_ones_failed_until_they_were_replaced(old, new, is_so):
    _, comparer = comparer_of(*series(31, old), *series(40, new), facts={"new_clients_ns": ns(40)})
    assert comparer.do_only_new_clients_succeed() == is_so


@pytest.mark.parametrize(
    ("keys", "outcomes", "is_so"),
    [
        ("abcab", "xx..x", True),
        ("abcda", "xx..x", False),
        ("abca", "x..x", False),
        ("cdeab", "...xx", False),
        ("cab", ".xx", True),
        ("cdeaab", "...x.x", True),
        ("aabcde", "x.x...", True),
    ],
)
def test_failures_are_scattered_if_they_hit_more_than_half_the_keys(keys, outcomes, is_so):
    load = [it for n, key in enumerate(keys) for it in series(20 + n, outcomes[n], key=key)]
    service, comparer = comparer_of(*load, op(15, key="old"))
    assert comparer.hits_most_keys(open_outage(service, "read")) == is_so


@pytest.mark.parametrize(
    ("turn", "rounds", "count"), [("...", 9, 3), ("..x", 9, 2), (".xx", 9, 1), (".xx", 2, 3)]
)
def test_a_node_is_a_follower_if_it_refused_too_often_for_chance(turn, rounds, count):
    service = service_of(*series(1, turn * rounds))
    assert servers.Servers(service).count_before_faults("read") == count


def test_with_a_primary_for_each_key_one_node_serves():
    shards = [
        it
        for n, turn in enumerate((".xx", "x.x", "xx."))
        for it in series(1 + 2 * n, turn * 4, key=n)
    ]
    assert servers.Servers(service_of(*shards)).count_before_faults("read") == 1


@pytest.mark.parametrize(
    ("outcomes", "count"), [("..x..x.xx.", 1), ("..x..x.x..", 3), ("..xxxx.xx.", 1)]
)
def test_declared_followers_are_believed_if_a_node_refused_four_in_ten(outcomes, count):
    load = [*series(1, outcomes, nodes=["n1"]), *series(1, "." * 20, nodes=NODES[1:])]
    service = service_of(*load, facts={"followers_refuse": True})
    assert servers.Servers(service).count_before_faults("read") == count


@pytest.mark.parametrize(
    ("writes", "adds", "size"), [(20, 3, 20), (19, 3, 22), (1, 1, 5), (1, 3, 4)]
)
def test_a_rare_kind_borrows_the_baseline_of_similar_ones(writes, adds, size):
    load = [*series(1, "." * writes, f="write"), *series(4, "." * adds, f="add"), *series(5, "...")]
    assert len(servers.find_baseline(service_of(*load), "write")) == size


@pytest.mark.parametrize(
    ("other", "others"),
    [
        (op(20, node="n2"), ["n2"]),
        (op(19, node="n2"), []),
        (op(39, node="n2", took_s=1), ["n2"]),
        (op(39.5, node="n2", took_s=1), []),
        (op(25), []),
        (op(25, node="n2", f="write"), []),
    ],
)
def test_other_nodes_count_if_they_served_the_same_kind_meanwhile(other, others):
    service = service_of(other, *series(21, "xxx", nodes=["n1"]))
    found = servers.list_others(service, open_outage(service, "read", "n1", served_again_ns=ns(40)))
    assert found == ({"read": others} if others else {})


@pytest.mark.parametrize(
    ("later", "has_swapped"),
    [
        ([], True),
        (series(25, "." * 8, nodes=["n2", "n3"]), False),
        (series(25, "." * 8, nodes=["n2"] * 4 + ["n3"] * 4), True),
        (series(20, "." * 8, step_s=0.01, nodes=["n2", "n3"]), True),
        ([op(55, f="write")], False),
    ],
)
def test_a_former_primary_may_refuse_unless_peers_served_side_by_side_or_it_still_leads(
    later, has_swapped
):
    load = [*series(1, ".xx" * 9), *series(33, "x.x" * 3), *later]
    service = service_of(*load, faults=[KILL, fault("kill", 30, 32)], facts={"failover_s": 2})
    assert (
        servers.Servers(service).has_swapped_parts(open_outage(service, "read", "n1", 32))
        == has_swapped
    )


def test_a_refusal_counts_in_a_sample_if_the_same_node_answers_its_key_next():
    sample = [
        *series(21, "xx?.", key="a"),
        *series(22, "x.x", key="b"),
        *series(23, "xx.", key="c"),
    ]
    service = service_of(*series(1, ".xx" * 9), *sample)
    rows = np.flatnonzero(service.started_ns > ns(20))
    kept = servers.Servers(service).leave_out_followers("read", rows, ~service.is_ok)
    assert list_starts(service, kept) == [21, 21.2, 21.3, 22.1, 23.2]


def write(at_s, key, outcome="ok", **fields):
    return op(at_s, outcome, f="write", key=key, **fields)


def list_keys(planned):
    return "".join(str(probe.examples[0].key) for probe in planned)


def test_each_untried_node_gets_a_probe_that_begins_with_another_key():
    load = [write(1, "a"), write(2, "b"), write(3, "c", "fail"), write(19, "a")]
    planned = [*probes.plan_node_probes(Checklist(service_of(*load)))]
    assert [(it.node, [example.key for example in it.examples]) for it in planned] == [
        ("n1", ["b", "a"]),
        ("n2", ["a", "b"]),
        ("n3", ["b", "a"]),
    ]


@pytest.mark.parametrize(
    ("later", "nodes"),
    [
        ([write(20, "a")], "n2 n3"),
        ([write(25, "a", applied=False), write(26, "a", node="n3")], "n1 n2 n3"),
        ([op(55)], "n1 n2 n3"),
        ([write(60, "a", "fail", node=node) for node in NODES], "n1 n2 n3"),
        (series(60, "...", f="write"), ""),
    ],
)
def test_a_node_is_probed_until_a_write_has_taken_effect_there(later, nodes):
    planned = probes.plan_node_probes(Checklist(service_of(write(1, "a"), *later)))
    assert " ".join(it.node for it in planned if it.kind == "write") == nodes


def test_the_writes_that_a_fault_may_have_struck_are_repeated_once():
    load = [
        write(1, "a"),
        write(8, "b", took_s=2),
        write(8.5, "c", took_s=3),
        write(9, "d"),
        write(10, "e"),
        write(2, "f", node="n2"),
        write(3, "g", node="n3"),
        op(9.5, key="h"),
    ]
    later = [write(20, "g"), write(21, "f", "fail"), op(22, key="d")]
    assert sorted(list_keys(probes.plan_struck_key_probes(service_of(*load, *later)))) == [*"bcdf"]


@pytest.mark.parametrize(
    ("keys", "values", "is_so"),
    [
        ("aab", [1, 2, 3], True),
        ("abc", [1, 2, 3], False),
        ("aab", [1, 2, 1], False),
        ("aab", [1, 2, "3"], False),
    ],
)
def test_plain_writes_overwrite_their_keys_with_unique_numbers(keys, values, is_so):
    load = [write(1 + n, key, argument=values[n]) for n, key in enumerate(keys)]
    others = [write(5, "a", "fail", argument=1), op(6, key="a")]
    assert probes.has_plain_writes(service_of(*load, *others)) == is_so


def plan_sample(*operations, size=4, **options):
    options = {"has_load": True, "spares_keys": False, **options}
    return probes.plan_sample(Circumstances(service_of(*operations)), {"write": size}, **options)


@pytest.mark.parametrize(
    ("has_load", "spares_keys", "keys"),
    [(True, False, "ac"), (False, False, "abbc"), (True, True, ""), (False, True, "bbcc")],
)
def test_a_sample_follows_the_load_to_the_keys_that_it_has_not_reached(has_load, spares_keys, keys):
    load = [
        write(1, "a"),
        write(2, "b"),
        write(3, "c"),
        write(20, "b"),
        write(60, "c"),
        op(21, key="a"),
    ]
    assert (
        "".join(sorted(list_keys(plan_sample(*load, has_load=has_load, spares_keys=spares_keys))))
        == keys
    )


@pytest.mark.parametrize(
    ("count", "repeats", "total"), [(20, False, 12), (2, False, 2), (2, True, 12)]
)
def test_a_sample_goes_to_the_nodes_in_turn(count, repeats, total):
    planned = plan_sample(*series(1, "." * count, f="write", key="a"), repeats=repeats)
    assert [it.node for it in planned] == [*NODES * 4][:total]


@pytest.mark.parametrize(
    ("before", "keys"), [("." * 12, "axxxayyyaxxx"), ("." * 11 + "x", "axxxaxxxaxxx")]
)
def test_keys_that_have_failed_get_three_quarters_of_a_sample(before, keys):
    failures = [
        write(60, "x", "info"),
        write(61, "y", "fail"),
        write(62, "z"),
        op(63, "fail", key="z"),
    ]
    found = list_keys(plan_sample(*series(1, before, f="write", key="a"), *failures))
    assert found in (keys, keys.translate(str.maketrans("xy", "yx")) if "y" in keys else keys)


def test_a_read_must_work_again_if_it_ever_worked_and_a_write_if_it_did_in_the_load():
    load = [op(0, f="add"), op(2, f="write"), op(3, "fail", f="cas"), op(50), op(60, f="cas")]
    service = service_of(*load, phases={"main": 1, "final": 50})
    assert Counter(kind for kind, _ in probes.list_kinds_to_retry(service)) == {
        "write": 1,
        "read": 1,
    }
    assert [it.kind for it in probes.plan_control(service)] == ["read"]


@pytest.mark.parametrize(("at_s", "untried"), [(19, ["write"]), (20, []), (21, [])])
def test_writes_are_untried_if_none_began_since_healing(at_s, untried):
    assert [
        *probes.find_untried_writes(service_of(write(1, "a"), write(at_s, "a", "fail"), op(25)))
    ] == untried
