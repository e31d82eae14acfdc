"""Which servers the final reads must reach, by who answered the load's reads."""

from dataclasses import replace

import pytest
from made_services import service_of
from timed_runs import fault, ns, op

from splitbrain.analysis.recovery.balancing import find_partly_read_keys
from splitbrain.analysis.recovery.model import Service
from splitbrain.core.history import History
from splitbrain.engine.controller.final.server_sweep import ServerSweep


def reads(from_s, servers, key="a", **fields):
    return [op(from_s + n / 100, key=key, node=f"n{it}", **fields) for n, it in enumerate(servers)]


def balanced(*operations, has_one_client=False, knows_servers=True, **options):
    """Return a service in which all reads were sent by the clients of n3."""
    service = service_of(*operations, knows_servers=knows_servers, **options)
    history = History.of(
        replace(it, process=2 if has_one_client else 3 * n + 2)
        for n, it in enumerate(service.history)
    )
    return Service(history, service.evidence, 10)


def find_unread(*load, final="11", **options):
    found = find_partly_read_keys(
        balanced(*load, *reads(50, final, "z"), **options), ns(50), ns(51)
    )
    return "".join(sorted(server[1] for key in found for server in key.unread_servers))


@pytest.mark.parametrize(
    ("servers", "unread"),
    [
        ("121212", "2"),
        ("12121", ""),
        ("1" * 10 + "2" * 10, ""),
        ("121212" + "2" * 16, "2"),
        ("121212" + "2" * 17, ""),
        ("123123123", "23"),
        ("232323", ""),
    ],
)
def test_servers_form_a_pool_if_enough_reads_return_to_an_earlier_one(servers, unread):
    assert find_unread(*reads(1, servers)) == unread


@pytest.mark.parametrize(("own", "unread"), [(13, "3"), (14, ""), (15, "")])
def test_clients_that_mostly_reach_their_own_node_have_no_load_balancer(own, unread):
    others = [op(2, key=n, node="n3") for n in range(own)]
    assert find_unread(*reads(1, "13131313"), *others, final="11") == unread


@pytest.mark.parametrize(("from_s", "unread"), [(1, "2"), (15, ""), (29, ""), (30, "2"), (31, "2")])
def test_turns_of_different_clients_count_only_on_a_healthy_system(from_s, unread):
    assert find_unread(*reads(from_s, "121212")) == unread


@pytest.mark.parametrize(("servers", "unread"), [("1212121", "2"), ("1212121" + "1" * 9, "")])
def test_turns_of_one_client_count_under_a_fault_too_but_must_be_more(servers, unread):
    assert find_unread(*reads(15, servers), has_one_client=True) == unread


def test_turns_count_only_on_one_key_and_only_for_successful_reads():
    by_shard = [op(1 + n / 10, key=n % 2, node=f"n{1 + n % 2}") for n in range(12)]
    assert find_unread(*by_shard) == ""
    assert find_unread(*reads(1, "12" * 6, None)) == ""
    assert find_unread(*reads(1, "12" * 6, f="write")) == ""
    assert find_unread(*reads(1, "12" * 6, outcome="fail")) == ""
    assert find_unread(*reads(1, "12" * 6), knows_servers=False) == ""


def test_a_server_that_only_has_other_keys_is_not_in_the_pool():
    assert find_unread(*reads(1, "12" * 6), *reads(1.005, "1333", "b")) == "2"


@pytest.mark.parametrize(
    ("servers", "unread"),
    [
        ("23" * 5 + "1" + "31" * 10, ""),
        ("23" * 5 + "1" + "31" * 15, ""),
        ("23" * 5 + "1" + "31" * 9 + "3", "2"),
        ("23" * 5 + "12" + "31" * 10, "2"),
    ],
)
@pytest.mark.parametrize("from_s", [1, 31])
def test_a_successor_does_not_enlarge_the_pool(servers, unread, from_s):
    faults = [fault("kill", 10, 20), fault("kill", 45, 46)]
    load = [*reads(12, "123", "b"), *reads(from_s, servers)]
    assert find_unread(*load, final="13", faults=faults) == unread


@pytest.mark.parametrize(("final", "unread"), [("11", "23"), ("12", "3"), ("123", ""), ("1", "")])
def test_the_largest_pool_must_answer_a_key_that_is_read_more_than_once(final, unread):
    assert find_unread(*reads(1, "121212", "b"), *reads(2, "123123123"), final=final) == unread


def test_a_read_after_the_round_may_answer_but_makes_no_comparison():
    load = reads(1, "121212")
    assert find_unread(*load, *reads(51, "1", "z"), final="1") == ""
    assert find_unread(*load, *reads(52, "2", "z")) == ""
    assert find_unread(*load, *reads(49, "2", "z")) == "2"


def with_unread_keys(count):
    final = [it for key in range(count) for it in reads(50, "11", key)]
    return balanced(*reads(1, "121212"), *final)


@pytest.mark.parametrize(("step_s", "attempts"), [(1, 30), (0.25, 40)])
def test_a_sweep_gives_up_after_thirty_fruitless_attempts_and_a_bound(step_s, attempts):
    sweep, service = ServerSweep(ns(50), ns(51), 10), with_unread_keys(1)
    pauses_s = []
    while sweep.needs_attempt(service, len(pauses_s) * step_s):
        pauses_s.append(sweep.pause_s)
    assert pauses_s == pytest.approx([min(0.002 * 2**n, 10 / 15) for n in range(attempts)])
    assert sweep.unread_servers == ("n2",)


def test_a_sweep_reads_only_some_keys_until_it_makes_progress_again():
    sweep, sizes = ServerSweep(ns(50), ns(51), 10), []
    for count in (28, 28, 27):
        assert sweep.needs_attempt(with_unread_keys(count), 0)
        sizes.append(len({*sweep.choose_keys()}))
    assert sizes == [28, 25, 27]
    assert not sweep.needs_attempt(with_unread_keys(0), 0)
    assert sweep.unread_servers == ()
