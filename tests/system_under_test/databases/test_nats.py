"""What the NATS system concludes from its servers' reports, and how its sets are read."""

import asyncio
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest
from nats.js.errors import APIError

from splitbrain.core.client import Ok
from splitbrain.core.host import Topology
from splitbrain.system_under_test.client.names import name_of
from splitbrain.system_under_test.databases.nats import client, system
from splitbrain.system_under_test.databases.nats.members import RefusedError, next_request
from splitbrain.system_under_test.databases.nats.system import Nats

ONE = Topology(addresses={"n1": "127.0.0.1"})


@pytest.fixture
def report(monkeypatch, json_server):
    """The server's report on JetStream."""
    monkeypatch.setattr(system, "MONITORING", json_server.server_port)
    content = {}
    json_server.answer = lambda _path, _body: content
    return content


def test_a_server_is_restarted_after_disk_errors_even_if_it_reports_none(report):
    report.update(status="ok")
    assert Nats().to_restart(ONE, "n1") == ("nats",)


def swap_1_for_3(values, answers):
    """values: what each read finds. answers: how each publication ends."""
    messages = [Mock(data=b"%d" % value, seq=value) for value in values]
    js = Mock(get_last_msg=AsyncMock(side_effect=messages), publish=AsyncMock(side_effect=answers))
    return asyncio.run(client.Registers({}, {}).cas(js, "k", [1, 3]))


def test_a_compare_and_set_that_loses_a_race_reads_again():
    lost, pending, other = (APIError(err_code=code) for code in (10071, 10164, 10077))
    assert swap_1_for_3([1, 2], [lost]) == Ok(applied=False)
    assert swap_1_for_3([1, 1], [pending, Mock(seq=2)]) == Ok(version=2)
    for answers in ([other, Mock(seq=2)], [pending] * 10):
        with pytest.raises(APIError):
            swap_1_for_3([1] * 10, answers)


def test_no_replica_is_dropped_while_another_one_catches_up():
    replicas = [{"name": "n2", "current": True}, {"name": "n3", "current": False}]
    stream = {"config": {"num_replicas": 3}, "cluster": {"leader": "n1", "replicas": replicas}}
    with pytest.raises(RefusedError, match="n3 has not caught up"):
        next_request(stream, ["n1", "n3"], (2, 10))
    assert next_request(stream, ["n1", "n2", "n3", "n4"], (2, 10))[0] == "UPDATE"


@pytest.mark.parametrize(("leader", "primaries"), [("n1", ("n1",)), ("n2", ()), (None, ())])
def test_the_primary_leads_the_stream(report, leader, primaries):
    stream = {"name": "splitbrain", "cluster": {"leader": leader}}
    report["account_details"] = [{"stream_detail": [stream]}]
    assert Nats().primaries(ONE) == primaries


@pytest.mark.parametrize(
    ("leader", "reason"), [("n1", None), ("n2", "the consumer tasks has no leader")]
)
def test_a_consumer_has_settled_when_its_leader_says_so(report, leader, reason):
    consumer = {"name": "tasks", "cluster": {"leader": leader, "replicas": [{"name": "n3"}]}}
    stream = {"name": "splitbrain", "consumer_detail": [consumer]}
    report["account_details"] = [{"stream_detail": [stream]}]
    assert Nats().unsettled(ONE) == reason


@pytest.mark.parametrize(
    ("replica", "found"),
    [
        ({1: 7, 2: 8, 3: 9, 4: 10}, [7, 8, 9]),
        ({5: 7, 6: 8, 7: 9}, [7, 8, 9]),
        ({1: 8, 2: 9}, [8, 9]),
        ({1: 7, 2: 8}, None),
    ],
    ids=["ahead", "other numbers", "lost one", "behind"],
)
@pytest.mark.parametrize("counted", [0, 3])
def test_a_large_set_is_read_from_one_replica(monkeypatch, replica, found, counted):
    """After a loss, replicas may number the same messages differently."""
    monkeypatch.setattr(client, "POLLED", 2)
    leader = [Mock(seq=number, data=b"%d" % (6 + number)) for number in (1, 2, 3)]
    js = AsyncMock(get_msg=AsyncMock(side_effect=leader))
    js.get_last_msg.return_value = leader[-1]
    js.stream_info.return_value.state.subjects = {f"set.{name_of('key')}": counted}
    sets = client.Sets(ONE.addresses, {})
    sets.server = AsyncMock(new_inbox=Mock())

    async def add_consumer(_, reader):
        numbers = [number for number in replica if number >= (reader.opt_start_seq or 1)]
        messages = [Mock(data=b"%d" % replica[number]) for number in numbers]
        for count, (number, message) in enumerate(zip(numbers, messages, strict=True), 1):
            message.metadata.sequence = Mock(stream=number, consumer=count)
            message.metadata.num_pending = len(numbers) - count
        sets.server.subscribe.return_value.next_msg.side_effect = [*messages, TimeoutError]

    js.add_consumer = add_consumer
    with pytest.raises(TimeoutError) if found is None else nullcontext():
        assert asyncio.run(sets.read(js, "key", None)) == Ok(found)
    assert js.get_msg.call_count == (0 if counted else 2)


@pytest.mark.parametrize(
    ("is_current", "reason"), [(True, None), (False, "1 servers do not follow the leader")]
)
def test_a_stopped_server_does_not_count_as_a_follower(report, is_current, reason):
    followers = [{"name": "n2", "current": is_current}, {"name": "n3", "current": True}]
    report.update(meta_cluster={"leader": "n1", "replicas": followers})
    without_n3 = Topology(addresses={"n1": "127.0.0.1", "n2": "127.0.0.1"})
    assert Nats().unsettled(without_n3) == reason
