"""Each data type of each database, on one node, behaves as its workload expects."""

import contextlib
import re
from dataclasses import replace
from itertools import pairwise

import pytest
from one_node import one_node

from splitbrain import Ok, catalog
from splitbrain.core import operation
from splitbrain.core.client import with_addresses
from splitbrain.core.errors import UsageError
from splitbrain.core.operation import ADD, READ, REMOVE, Vocabulary
from splitbrain.core.plugin import implemented
from splitbrain.core.replica import Replica
from splitbrain.core.value import canonical
from splitbrain.util.polling import wait_until

pytestmark = pytest.mark.embedded

CART = Vocabulary.of(ADD, REMOVE, READ)
OPENING_BALANCES = operation.OPENING_BALANCES


class Session:
    """Invokes operations and returns their results; None for one that was not applied."""

    def __init__(self, system, vocabulary, topology):
        self.client = with_addresses(system.client(vocabulary, topology), topology)()
        self.client.open("n1", 7)

    def __call__(self, f, key=None, argument=None):
        reply = self.client.invoke(f, key, argument, 10.0)
        assert isinstance(reply, Ok), reply
        return reply.value if reply.applied else None

    def applied(self, f, key=None, argument=None):
        reply = self.client.invoke(f, key, argument, 10.0)
        assert isinstance(reply, Ok), reply
        return reply.applied


def check_register(invoke):
    assert invoke("read", "r/1") is None
    invoke("write", "r/1", 5)
    assert invoke.applied("cas", "r/1", [5, 6])
    assert not invoke.applied("cas", "r/1", [5, 7])
    assert not invoke.applied("cas", "r/unknown", [5, 7])
    assert invoke("read", "r/1") == 6
    if hasattr(invoke.client, "delete"):
        invoke("write", "r/2", 1)
        for _ in range(2):
            assert invoke.applied("delete", "r/2")
            assert invoke("read", "r/2") is None
        assert not invoke.applied("cas", "r/2", [1, 2])


def check_set(invoke):
    assert invoke("read", "s/1") == []
    for element in (1, 22, 1):
        invoke("add", "s/1", element)
    invoke("add", "s/11", 3)
    assert set(invoke("read", "s/1")) == {1, 22}


def check_cart(invoke):
    for item in ("apple", "pear"):
        invoke("add", "cart/1", item)
    invoke("remove", "cart/1", "apple")
    assert invoke("read", "cart/1") == ["pear"]


def check_counter(invoke):
    assert invoke("read", "c/1") == 0
    invoke("increment", "c/1")
    invoke("increment", "c/1", 5)
    invoke("decrement", "c/1", 2)
    assert invoke("read", "c/1") == 4


def check_identifiers(invoke):
    assert len({invoke("generate") for _ in range(5)}) == 5


def check_bank(invoke):
    assert invoke("read") == OPENING_BALANCES
    assert invoke.applied("transfer", None, {"from": "0", "to": "1", "amount": 4})
    assert not invoke.applied(
        "transfer", None, {"from": "0", "to": "1", "amount": OPENING_BALANCES["0"]}
    )
    assert invoke("read") == {
        **OPENING_BALANCES,
        "0": OPENING_BALANCES["0"] - 4,
        "1": OPENING_BALANCES["1"] + 4,
    }


def check_transactions(invoke):
    operations = [["r", 1, None], ["append", 1, 5], ["append", 1, 6], ["r", 1, None], ["w", 2, 9]]
    done = invoke("txn", None, operations)
    assert done[0][2] in (None, [])
    assert done[1:] == [["append", 1, 5], ["append", 1, 6], ["r", 1, [5, 6]], ["w", 2, 9]]
    assert invoke("txn", None, [["r", 2, None], ["r", 1, None]]) == [["r", 2, 9], ["r", 1, [5, 6]]]


def check_lists_as_rows(in_one_value, system, topology):
    invoke = Session(system, operation.TRANSACTIONS, topology)
    with contextlib.closing(invoke.client):
        invoke("txn", None, [["w", 71, 1], *(["append", 70, item] for item in (9, 3, 5))])
        found = invoke("txn", None, [["r", key, None] for key in (70, 71, 72)])
    assert [value for _, _, value in found] == [[9, 3, 5], 1, None]
    assert in_one_value("txn", None, [["r", 70, None]]) == [["r", 70, None]]


def check_queue(invoke):
    for job in (1, 2, 3):
        invoke("enqueue", "q/1", job)
    assert [invoke("dequeue", "q/1") for _ in range(4)] == [1, 2, 3, None]
    if hasattr(invoke.client, "drain"):
        for job in (4, 5):
            invoke("enqueue", "q/1", job)
        assert invoke("drain", "q/1") == [4, 5]


def check_log(invoke):
    sent = [invoke("send", "l/1", value) for value in (7, 8, 9)]
    assert sent == sorted(set(sent))
    pairs = [list(pair) for pair in zip(sent, (7, 8, 9), strict=True)]
    assert [list(pair) for pair in invoke("poll", "l/1")] == pairs
    assert invoke("poll", "l/1") == []
    assert [list(pair) for pair in invoke("poll", "l/1", sent[1])] == pairs[1:]


def check_lock(invoke):
    assert not invoke.applied("release", "lock/1")
    assert invoke.applied("acquire", "lock/1")
    assert invoke.applied("release", "lock/1")
    assert invoke.applied("acquire", "lock/1")
    assert invoke.applied("release", "lock/1")


TYPES = {
    check_register: operation.REGISTER,
    check_set: operation.SET,
    check_cart: CART,
    check_counter: operation.COUNTER,
    check_identifiers: operation.IDS,
    check_bank: operation.BANK,
    check_transactions: operation.TRANSACTIONS,
    check_queue: operation.QUEUE.without({"drain"}),
    check_log: operation.LOG,
    check_lock: operation.LOCKS,
}
UNSUPPORTED = {
    "hazelcast": {*TYPES} - {check_register, check_set, check_queue, check_lock},
    "kafka": {*TYPES} - {check_log, check_queue},
    "cassandra": {*TYPES} - {check_register, check_set, check_cart, check_counter},
    "etcd": {check_cart, check_identifiers, check_queue},
    "redis": set(),
    "postgres": {check_cart},
    "zookeeper": {check_cart, check_counter, check_identifiers, check_bank, check_log},
    "mongodb": set(),
    "nats": {
        check_cart,
        check_counter,
        check_identifiers,
        check_bank,
        check_transactions,
        check_lock,
    },
    "galera": {check_cart, check_identifiers, check_queue, check_log, check_lock},
    "mysql": {check_cart, check_identifiers, check_queue, check_log, check_lock},
    "rabbitmq": {
        *(
            check_register,
            check_set,
            check_cart,
            check_counter,
            check_identifiers,
            check_bank,
            check_transactions,
            check_log,
        ),
    },
}
WITHOUT_REPLICAS = {"cassandra", "hazelcast", "rabbitmq"}
"""Their replicas are not compared."""
WITHOUT_LEADER = {"cassandra", "galera", "hazelcast", "rabbitmq"}
"""All nodes of Cassandra, Galera and Hazelcast are equal; RabbitMQ has one leader per queue, and
there are no queues yet."""


@pytest.fixture(scope="module", params=UNSUPPORTED)
def started(request):
    """One node of each database, with its name."""
    with one_node(request.param) as (system, topology):
        if request.param not in WITHOUT_LEADER:
            assert system.primaries(topology) == ("n1",)
        yield request.param, system, topology


@pytest.mark.parametrize("check", TYPES, ids=lambda check: check.__name__)
def test_data_type_behaves_as_its_workload_expects(started, check):
    name, system, topology = started
    if check in UNSUPPORTED[name]:
        with pytest.raises(UsageError, match=f"{name} has no data type"):
            system.client(TYPES[check], topology)
        return
    session = Session(system, TYPES[check], topology)
    try:
        check(session)
        if check is check_transactions and hasattr(system, "lists"):
            check_lists_as_rows(session, replace(system, lists="rows"), topology)
    finally:
        session.client.close()


LOOK_ALIKES = [
    *("a", "A", "a ", "á", "a@b", "a@c", "$a.*%_'\\/", ""),
    *(41, "41", 41.0, [41], {"$gt": 0}, 0, False, 2**70, 2**70 + 1),
    *("x" * 70 + "1", "x" * 70 + "2"),
]
"""Different values, each of which some database takes for its neighbour or for a command."""
SPELLINGS = [(3, 3), ({"a": 1, "b": 2}, {"b": 2, "a": 1}), (0.0, -0.0)]
"""Pairs of equal values."""


def keys_stay_apart(invoke):
    for number, key in enumerate(LOOK_ALIKES):
        invoke("write", key, number)
    assert [invoke("read", key) for key in LOOK_ALIKES] == [*range(len(LOOK_ALIKES))]


def values_stay_apart(invoke):
    for value, neighbour in pairwise(LOOK_ALIKES):
        invoke("write", "apart", value)
        assert not invoke.applied("cas", "apart", [neighbour, 0])
        assert invoke.applied("cas", "apart", [value, neighbour])
        assert not invoke.applied("cas", "apart", [value, 0])
        assert canonical(invoke("read", "apart")) == canonical(neighbour)


def equal_values_match(invoke):
    for one, other in SPELLINGS:
        invoke("write", one, one)
        assert invoke.applied("cas", other, [other, one])


def a_missing_key_is_null(invoke):
    assert invoke.applied("cas", "missing", [None, 1])
    assert not invoke.applied("cas", "missing", [None, 2])
    assert invoke.applied("cas", "missing", [1, None])
    assert invoke.applied("cas", "missing", [None, 3])
    assert invoke("read", "missing") == 3


def elements_stay_apart(invoke):
    for element in LOOK_ALIKES:
        invoke("add", "s/apart", element)
    assert sorted(map(canonical, invoke("read", "s/apart"))) == sorted(map(canonical, LOOK_ALIKES))


def queues_stay_apart(invoke):
    invoke("enqueue", 51, 1)
    invoke("enqueue", "51", [2.0])
    assert [invoke("dequeue", "51"), invoke("dequeue", 51)] == [[2.0], 1]


def lists_stay_apart(invoke):
    keys = ["t", "T", 61, 61.0, [61]]
    invoke("txn", None, [["append", key, key] for key in keys])
    found = invoke("txn", None, [["r", key, None] for key in keys])
    assert canonical(found) == canonical([["r", key, [key]] for key in keys])


def a_transfer_to_the_payer_changes_nothing(invoke):
    before = invoke("read")
    assert invoke.applied("transfer", None, {"from": "1", "to": "1", "amount": 1})
    assert invoke("read") == before


EDGES = {
    keys_stay_apart: check_register,
    values_stay_apart: check_register,
    equal_values_match: check_register,
    a_missing_key_is_null: check_register,
    elements_stay_apart: check_set,
    queues_stay_apart: check_queue,
    lists_stay_apart: check_transactions,
    a_transfer_to_the_payer_changes_nothing: check_bank,
}


@pytest.mark.parametrize("edge", EDGES, ids=lambda edge: edge.__name__)
def test_arguments_that_only_users_workloads_have(started, edge):
    name, system, topology = started
    if EDGES[edge] not in UNSUPPORTED[name]:
        session = Session(system, TYPES[EDGES[edge]], topology)
        with contextlib.closing(session.client):
            edge(session)


def test_version_and_drawable_options(started):
    name, system, topology = started
    assert re.search(r"[0-9]+[.][0-9]+", system.version(topology))
    drawable = implemented(system.drawable_options)
    for option, values in drawable(system.default_workload).items() if drawable else ():
        for value in values:
            assert getattr(catalog.system(name, {option: value}, seed=1), option) == value


def test_a_write_changes_the_replica(started):
    name, system, topology = started
    if name in WITHOUT_REPLICAS:
        assert implemented(system.read_replica) is None
        return

    def contents():
        found = system.read_replica(topology, "n1")
        parts = [found] if isinstance(found, Replica) else found
        return [part.details() if part.details else part.content for part in parts]

    before = contents()
    check, f = (check_log, "send") if name == "kafka" else (check_register, "write")
    session = Session(system, TYPES[check], topology)
    with contextlib.closing(session.client):
        session(f, "r/2", 4711)
    assert wait_until(lambda: "unchanged" if contents() == before else None, 30) is None


@pytest.mark.slow("other cases in CI take all its branches", but=["etcd"])
def test_replicas_show_each_long_value_but_keep_none(started):
    name, system, topology = started
    if name in (*WITHOUT_REPLICAS, "kafka"):  # Kafka's are the checksums of its batches
        return
    count, length = 70, 10_000  # more keys than etcd and ZooKeeper are asked for at once
    session = Session(system, replace(TYPES[check_register], has_texts=True), topology)
    with contextlib.closing(session.client):
        for number in range(count):
            session("write", f"long/{number}", f"long{number:0{length}}")

    def shown():
        found = system.read_replica(topology, "n1")
        parts = [found] if isinstance(found, Replica) else found
        texts = {str(text) for part in parts if part.details for text in part.details().values()}
        return [text for text in texts if "long0" in text]

    assert wait_until(lambda: None if len(shown()) == count else "some are missing", 30) is None
    assert max(map(len, shown())) < length / 10
