"""Which trials may have a cluster on which the test has already run."""

import pytest

from splitbrain.cluster.message_points import find_points
from splitbrain.core.script import SourceLine
from splitbrain.core.tcp_messages import Message, Recording
from splitbrain.search.sweep.leftovers import find_leftover_readers

KEYS = ("ghijklm", "hijklmn", "ijklmno", "jklmnop")


def record(lines, key):
    """Each line has its requests, as "REQUEST > REPLY". "worker: " names another client."""
    messages, before = [], {}
    for number, line in enumerate(lines, 1):
        client, _, exchanges = line.format(key=key).rpartition(": ")
        place = {} if client else {"line": SourceLine("t.py", number, ""), "call_path": number}
        ends = {"client": client or "clients", "server": "db", "client_port": 1, "server_port": 2}
        for exchange in exchanges.split("; "):
            request, _, reply = exchange.partition(" > ")
            for said in (
                {"is_reply": False, "text": request},
                {"is_reply": True, "text": reply or "OK", "request": request},
            ):
                after = before.get(client, "")
                messages.append(Message(at_ns=len(messages), after=after, **ends, **place, **said))
            before[client] = request
    return Recording(tuple(messages))


def find_readers(*lines, again=None, keys=KEYS):
    """Return the reason for each request that comes again, by its first word."""
    on_new = [record(lines, key) for key in keys[:3]]
    points = find_points(on_new).points
    readers = find_leftover_readers(points, on_new, record(again or lines, keys[3]))
    return {it.message.text.split()[0]: why for it, why in readers if not it.message.is_reply}


@pytest.mark.parametrize(
    "lines",
    [
        ("SET {key} paid", "GET {key}"),
        ("SET order {key}", "GET order > {key}"),
        ("HELLO three; SET {key} paid", "GET {key}"),
        ("INSERT {key}", "/ > N; ) user postgres database orders", "SELECT {key}"),
        ("INSERT {key}", "COMMIT", "Q 7 ROLLBACK"),
        ("PUSH jobs {key}", "worker: POP jobs", "GET {key}", "worker: ACK jobs"),
        ("/ > N; ) user postgres database {key}", "CREATE TABLE orders", "SELECT all orders"),
        ("job: user postgres database {key}; CREATE TABLE orders",),
    ],
)
def test_a_test_on_new_data_reads_no_leftovers(lines):
    readers = find_readers(*lines)
    assert len(readers) >= len(lines)
    assert set(readers.values()) == {""}


@pytest.mark.parametrize(
    "lines",
    [
        ("SET order paid", "GET order"),
        ("PUSH jobs {key}", "worker: POP jobs > {key}", "GET done"),
        ("PUSH jobs {key}", "GET done > {key}x"),  # the test cannot know that word
        ("SET {key} paid", "GET {key}", "COUNT orders"),
        ("user postgres database orders nonce {key}", "SELECT all orders"),
        ("INCREMENT", "READ"),
        ("worker: BEAT {key}",),
    ],
)
def test_no_trial_before_a_read_of_old_data_gets_a_used_cluster(lines):
    readers = find_readers(*lines)
    assert len(readers) == len(lines)
    assert all(readers.values())


def test_the_nonce_of_a_login_is_no_new_key():
    assert all(find_readers("p SCRAM-SHA-256 n,,n=,r={key}; SELECT all orders").values())


def test_a_key_from_the_import_is_not_new_on_a_kept_cluster():
    assert all(find_readers("SET {key} paid", "GET {key}", keys=[*KEYS[:3], KEYS[1]]).values())


def test_a_short_word_may_be_noise():
    assert all(find_readers("GET paid {key}", keys=["ghijk", "hijkl", "ijklm", "jklmn"]).values())


def test_a_step_before_the_point_does_not_matter():
    assert find_readers("CREATE orders", "INSERT {key}", "SELECT {key}") == {
        "CREATE": "t.py:1 has no key that is new in each run",
        "INSERT": "",
        "SELECT": "",
    }


def test_a_point_of_only_the_first_run_needs_a_new_cluster():
    lines = ("LOAD script", "RUN {key}")
    assert find_readers(*lines, again=lines[1:]) == {"RUN": ""}
