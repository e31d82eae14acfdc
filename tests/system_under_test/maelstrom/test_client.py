"""What clients make of a node's replies."""

import json
import socket
from unittest.mock import Mock

import pytest

from splitbrain.core.client import Fail, Info, Ok
from splitbrain.system_under_test.maelstrom.client import Logs, Registers


def perform(kind, operation, *bodies):
    """Return the outcome of an operation at a node with these replies, and what the node got."""
    ours, theirs = socket.socketpair()
    with theirs:
        theirs.sendall("".join(f"{json.dumps({'body': body})}\n" for body in bodies).encode())
        client = kind({"n1": ("n1", "")})
        client.open("n1", 0)
        client._id, client._connection = "c100", (ours, ours.makefile("rb"))
        outcome = client.invoke(*operation, 5)
        client.close()
        return outcome, [json.loads(line)["body"] for line in theirs.recv(1 << 16).splitlines()]


def error(code):
    return {"type": "error", "code": code, "in_reply_to": 1}


@pytest.mark.parametrize("code", [1, 10, 11, 12, 14, 20, 21, 22, 30, 0, 13, 1000])
def test_error_codes_say_whether_a_request_may_have_happened(code):
    outcome, _ = perform(Registers, ("write", 1, 2), error(code))
    assert isinstance(outcome, Info if code in (0, 13, 1000) else Fail)
    assert f"({code})" in outcome.error


def test_a_missing_key_reads_as_null():
    assert perform(Registers, ("read", 1, None), error(20))[0] == Ok(None)


def test_a_reply_to_an_earlier_request_is_skipped():
    late, due = ({"type": "read_ok", "in_reply_to": number, "value": number} for number in (7, 1))
    assert perform(Registers, ("read", 1, None), late, due)[0] == Ok(1)


@pytest.mark.parametrize(
    ("body", "words"),
    [
        ({"type": "send_ok", "offset": 1}, "lacks the field 'in_reply_to'"),
        ({"type": "send_ok", "in_reply_to": 1}, "lacks the field 'offset'"),
        ({"type": "send_ok", "in_reply_to": 1, "offset": "1"}, "has a wrong type"),
        ({"type": "send", "in_reply_to": 1, "offset": 1}, "is no `send_ok`"),
    ],
)
def test_a_malformed_reply_leaves_the_outcome_unknown_and_says_why(body, words):
    outcome, _ = perform(Logs, ("send", "log/3", 5), body)
    assert isinstance(outcome, Info)
    assert words in outcome.error


def test_a_consumer_fetches_several_logs_and_commits_only_what_it_has_returned():
    client = Logs({})
    a1, a2, b1 = [10, 1], [20, 2], [0, 3]
    replies = [{"a": 10}, {"a": [a1]}, None, {"a": [a2], "b": [b1]}, None, {}]
    client._ask = Mock(side_effect=replies)
    assert [client.poll(None, f"log/{log}", None).value for log in "aba"] == [[a1], [b1], [a2]]
    assert [call.args[1:3] for call in client._ask.call_args_list[1:]] == [
        ("poll", {"offsets": {"a": 10}}),
        ("list_committed_offsets", {"keys": ["a", "b"]}),
        ("poll", {"offsets": {"a": 11, "b": 0}}),
        ("commit_offsets", {"offsets": {"a": 10, "b": 0}}),
        ("poll", {"offsets": {"a": 21, "b": 1}}),
    ]


def test_a_log_is_not_read_to_its_end_at_a_node_that_cannot_commit():
    polled = {"type": "poll_ok", "in_reply_to": 1, "msgs": {"3": [[10, 1]]}}
    outcome, _ = perform(Logs, ("poll", "log/3", 0), polled, {**error(10), "in_reply_to": 2})
    assert "not-supported" in outcome.error
