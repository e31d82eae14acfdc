"""The services and the topologies that nodes get."""

import random

import pytest

from splitbrain.system_under_test.maelstrom.services import SEQUENTIAL_STATES, Services
from splitbrain.system_under_test.maelstrom.topologies import neighbours


def asking(service: str):
    services = Services()

    def ask(kind, caller="n1", **fields):
        body = {"type": kind, "msg_id": 9, **fields}
        reply = services.reply({"src": caller, "dest": service, "body": body})
        assert (reply["src"], reply["dest"], reply["body"]["in_reply_to"]) == (service, caller, 9)
        return reply["body"]

    return ask


@pytest.mark.parametrize("service", ["lin-kv", "seq-kv"])
def test_one_caller_sees_an_ordinary_store(service):
    ask, key = asking(service), {"any": ["JSON"]}
    assert ask("read", key=key)["code"] == 20
    assert ask("cas", key=key, **{"from": 1, "to": 2})["code"] == 20
    assert (
        ask("cas", key=key, create_if_not_exists=True, **{"from": 1, "to": 2})["type"] == "cas_ok"
    )
    assert ask("cas", key=key, create_if_not_exists=True, **{"from": 1, "to": 3})["code"] == 22
    assert ask("read", key=key)["value"] == 2
    assert ask("write", key=key, value=None)["type"] == "write_ok"
    assert ask("read", key=key)["value"] is None
    assert ask("delete", key=key)["code"] == 10


@pytest.mark.parametrize(("service", "states"), [("lin-kv", 1), ("seq-kv", SEQUENTIAL_STATES)])
def test_other_callers_lag_within_the_limit_and_never_go_back(service, states):
    ask, rng, lags = asking(service), random.Random(1), set()
    seen = dict.fromkeys(map(str, range(40)), 0)
    for latest in range(1, 2000):
        ask("write", key="k", value=latest)
        reader = rng.choice([*seen])
        value = ask("read", reader, key="k").get("value", 0)
        assert value >= seen[reader]
        seen[reader] = value
        lags.add(latest - value)
    assert lags == set(range(states))


def test_no_update_of_the_sequential_store_is_lost():
    ask, rng, done = asking("seq-kv"), random.Random(1), 0
    for caller in rng.choices("abc", k=500):
        old = ask("read", caller, key="k").get("value", 0)
        swap = {"from": old, "to": old + 1, "create_if_not_exists": True}
        done += ask("cas", caller, key="k", **swap)["type"] == "cas_ok"
    ask("write", key="other", value=0)
    assert 0 < ask("read", key="k")["value"] == done < 500


def test_last_write_wins_is_stale_at_first_and_converges():
    ask, stale = asking("lww-kv"), 0
    for key in range(30):
        ask("write", key=key, value="v")
        values = [ask("read", key=key).get("value") for _ in range(60)]
        stale += None in values
        assert set(values[-10:]) == {"v"}
    assert stale
    assert ask("cas", key="new", create_if_not_exists=True, **{"from": 1, "to": 2})["code"] == 20


def test_timestamps_increase():
    ask = asking("lin-tso")
    assert ask("ts")["ts"] < ask("ts", "n2")["ts"] < ask("ts")["ts"]


@pytest.mark.parametrize(
    ("shape", "edges"),
    [
        ("grid", "ab bc ad be de"),
        ("line", "ab bc cd de"),
        ("total", "ab ac ad ae bc bd be cd ce de"),
        ("tree", "ab ac bd be"),
        ("tree2", "ab ac bd be"),
        ("tree3", "ab ac ad be"),
        ("tree4", "ab ac ad ae"),
    ],
)
def test_topologies_of_five_nodes(shape, edges):
    found = {own + other for own, others in neighbours(shape, "abcde").items() for other in others}
    assert found == {way for edge in edges.split() for way in (edge, edge[::-1])}
    assert neighbours(shape, "a") == {"a": []}
