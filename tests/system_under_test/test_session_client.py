"""The client that asks again: one effect at most, and doubt stays doubt."""

from splitbrain.core.client import Answer, Fail, Info, NoReply, Ok, Unreachable
from splitbrain.system_under_test.reference.session_client import SessionClient

NODES = ("n1", "n2", "n3")
OPENED = Answer({"ok": True, "index": 5, "node": "n1"})


def talk(client, f, argument, *responses):
    """Run a conversation with these answers, repeating the last; return requests and reply."""
    asks, answers = [], list(responses)
    conversation = client.exchange(f, "x", argument)
    try:
        ask = next(conversation)
        for _ in range(100):
            asks.append((ask.node, dict(ask.request)))
            ask = conversation.send(answers.pop(0) if len(answers) > 1 else answers[0])
    except StopIteration as done:
        return asks, done.value
    raise AssertionError("it never ends")


def fresh():
    client = SessionClient(known=NODES)
    client.open("n1", 0)
    return client


def refused(error, definite):
    return Answer({"ok": False, "error": error, "definite": definite, "leader": None})


def test_a_write_is_retried_with_the_same_sequence_number():
    client = fresh()
    done = Answer({"ok": True, "index": 9, "applied": True, "node": "n2"})
    asks, reply = talk(client, "write", 1, OPENED, NoReply("gone"), done)
    assert isinstance(reply, Ok)
    assert [node for node, _ in asks] == ["n1", "n1", "n2"]
    assert [(a["session"], a["sequence"]) for _, a in asks[1:]] == [(5, 1), (5, 1)]
    asks, _ = talk(client, "write", 2, done)
    assert asks[0][1]["sequence"] == 2


def test_an_unknown_outcome_stays_unknown_after_later_failures():
    for later in (refused("not-leader", True), refused("session-expired", True), Unreachable("x")):
        _, reply = talk(fresh(), "write", 1, OPENED, NoReply("gone"), later)
        assert isinstance(reply, Info), later


def test_a_command_that_no_node_accepted_is_a_definite_failure():
    for responses in (
        refused("not-leader", True),
        Unreachable("nobody"),
        refused("stopping", True),
    ):
        asks, reply = talk(fresh(), "write", 1, OPENED, responses)
        assert isinstance(reply, Fail), responses
        assert len(asks) <= 1 + 2 * len(NODES)
    _, reply = talk(fresh(), "write", 1, NoReply("gone"))
    assert isinstance(reply, Fail), "without a session the command was never sent"


def test_the_next_operation_replaces_an_expired_session():
    client = fresh()
    _, reply = talk(client, "write", 1, OPENED, refused("session-expired", True))
    assert isinstance(reply, Fail)
    asks, _ = talk(client, "write", 2, OPENED, Answer({"ok": True, "index": 7}))
    assert asks[0][1] == {"f": "open-session"}
    assert asks[1][1]["sequence"] == 1


def test_reads_need_no_session():
    asks, reply = talk(fresh(), "read", None, Answer({"ok": True, "value": 3, "index": 4}))
    assert asks == [("n1", {"f": "read", "key": "x", "argument": None})]
    assert isinstance(reply, Ok)
