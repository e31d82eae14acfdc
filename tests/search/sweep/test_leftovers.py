"""Which trials may have a cluster on which the test has already run."""

from unittest.mock import Mock

import msgspec
import pytest

from splitbrain.cluster.message_points import find_points
from splitbrain.core.operating import AwaitCommand, BeginCommand, GetFile, RunCommand
from splitbrain.core.script import AwaitLog, SourceLine, WatchLog
from splitbrain.core.tcp_messages import Message, Recording
from splitbrain.pytest_plugin.steps.messages import MessageRecorder
from splitbrain.search.sweep.leftovers import find_leftover_readers

KEYS = ("ghijkl", "hijklm", "ijklmn", "jklmno")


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
        ("PUSH jobs {key}", "api: POP jobs"),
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
        ("PUSH jobs {key}", "GET done > finished"),
        ("PUSH jobs {key}", "SMEMBERS done"),
        ("PUSH jobs {key}", "READ done; COMMIT"),
        ("worker: BEAT {key}",),
    ],
)
def test_no_trial_before_a_read_of_old_data_gets_a_used_cluster(lines):
    readers = find_readers(*lines)
    assert len(readers) >= len(lines)
    assert all(readers.values())


def test_the_nonce_of_a_login_is_no_new_key():
    assert all(find_readers("p SCRAM-SHA-256 n,,n=,r={key}; SELECT all orders").values())


def test_a_key_from_the_import_is_not_new_on_a_kept_cluster():
    assert all(find_readers("SET {key} paid", "GET {key}", keys=[*KEYS[:3], KEYS[1]]).values())


@pytest.mark.parametrize("first", ["GET paid {key}", "user postgres database {key}"])
def test_a_short_word_may_be_noise(first):
    assert all(find_readers(first, "GET paid", keys=[key[:5] for key in KEYS]).values())
    assert all(find_readers(first, keys=[key[:5] for key in KEYS]).values())


def test_a_step_before_the_point_does_not_matter():
    assert find_readers("CREATE orders", "INSERT {key}", "SELECT {key}") == {
        "CREATE": "t.py:1 has no key that is new in each run",
        "INSERT": "",
        "SELECT": "",
    }


def test_a_point_of_only_the_first_run_needs_a_new_cluster():
    lines = ("LOAD script", "RUN {key}")
    assert find_readers(*lines, again=lines[1:]) == {"RUN": ""}


@pytest.mark.parametrize(
    ("make_steps", "may_read"),
    [
        (lambda _: [WatchLog(1, "done", skips_old_lines=False), AwaitLog(1, 9)], True),
        (lambda key: [WatchLog(1, key, skips_old_lines=False), AwaitLog(1, 9)], False),
        (lambda _: [WatchLog(1, "done"), AwaitLog(1, 9)], False),
        (lambda _: [GetFile("db", "/done")], True),
        (lambda key: [GetFile("db", f"/{key}")], False),
        (lambda key: [RunCommand("db", ("check",), 9), RunCommand("db", (key,), 9)], True),
        (lambda key: [RunCommand("db", ("check", key), 9)], False),
        (lambda _: [BeginCommand("db", ("check",), 9, id=1), AwaitCommand(1, 9)], True),
    ],
)
def test_a_look_at_a_node_is_a_read_too(make_steps, may_read):
    def record_with_steps(key):
        recorder = make_recorder(record(["PUSH {key}"], key))
        for step in make_steps(key):
            recorder.note_step(step)
        return recorder.stop()

    assert can_read_leftovers(*map(record_with_steps, KEYS)) == may_read


@pytest.mark.parametrize(("read", "may_read"), [("GET done", True), ("GET {key}", False)])
def test_a_read_after_an_attempt_is_no_point_but_may_meet_leftovers(read, may_read):
    def record_with_attempt(key):
        recorder = make_recorder(record(["PUSH {key}", read], key))
        recorder._spared_ns = 1
        recording = recorder.stop()
        assert len(recording.messages) == 2
        return recording

    assert can_read_leftovers(*map(record_with_attempt, KEYS)) == may_read


def make_recorder(recording):
    connection = Mock(take=lambda _step: Mock(value=msgspec.to_builtins(recording)))
    return MessageRecorder(connection, 1, Mock(find=lambda *_: None, find_path=lambda _: 0))


def can_read_leftovers(*recordings):
    *on_new, on_used = recordings
    readers = find_leftover_readers(find_points(on_new).points, on_new, on_used)
    (answer,) = {bool(why) for _, why in readers}
    return answer
