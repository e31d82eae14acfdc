"""Names that come from three generated runs find the same messages in further runs.

A *program* is a fixed list of steps. Its runs differ in ids, dates, ports, polls and heartbeats,
in the numbers of prepared statements, and in how the bytes are split into segments.
"""

import json
import random
import re
import struct
import time
import uuid
from collections.abc import Iterator
from email.utils import formatdate
from itertools import accumulate, islice, product
from pathlib import Path
from typing import NamedTuple

import pytest
from msgspec import structs
from scaling import scaled
from tapped_wire import Link, Wire

from splitbrain.cluster.agent.network.conversation import PAUSE_NS
from splitbrain.cluster.agent.network.tcp_segments import ACK, PSH
from splitbrain.cluster.message_points import find_points
from splitbrain.core.tcp_messages import Message, Points, Recording, Shape
from splitbrain.search.sweep import kind
from splitbrain.search.sweep.messages import Messages

VERBS = ("INSERT", "UPDATE", "DELETE", "SELECT", "LOCK")
NOUNS = ("orders", "invoices", "stock", "users", "ledger", "outbox")


class Exchange(NamedTuple):
    step: object
    client: str
    request: bytes
    reply: bytes


class Resp:
    greeting = b""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng

    def write(self, words: list[str], *, is_reply: bool, padding: int = 0) -> bytes:
        parts = [word.encode() for word in (*words, self.make_id())]
        parts += [self.rng.randbytes(padding)] * bool(padding)
        return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%b\r\n" % (len(it), it) for it in parts)

    def make_id(self) -> str:
        unique = uuid.UUID(int=self.rng.getrandbits(128))
        letters = "".join(self.rng.choices("abcdefghijklmnopqrstuvwxyz", k=8))
        return self.rng.choice([unique.hex, str(unique), str(self.rng.randrange(10**9)), letters])


class Http(Resp):
    def write(self, words: list[str], *, is_reply: bool, padding: int = 0) -> bytes:
        body = json.dumps({"words": words, "id": self.make_id(), "more": "1" * padding})
        first = "HTTP/1.1 200 OK" if is_reply else f"POST /{words[0]}/{self.make_id()} HTTP/1.1"
        date = formatdate(self.rng.choice([0, 10**9, 17 * 10**8]), usegmt=True)
        return f"{first}\r\nDate: {date}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


class Prepared(Resp):
    """Frames with a binary length, a server that speaks first, and statements with numbers."""

    greeting = b"\x0a\x00welcome\x00"

    def __init__(self, rng: random.Random) -> None:
        super().__init__(rng)
        self._handles: dict[tuple[str, ...], bytes] = {}

    def write(self, words: list[str], *, is_reply: bool, padding: int = 0) -> bytes:
        text = " ".join(words).encode()
        value = self.make_id().encode() + self.rng.randbytes(padding)
        if is_reply:
            return frame(b"D", text + b"\0" + value)
        parse = b""
        if (*words,) not in self._handles:
            self._handles[*words,] = b"__stmt_%x__" % self.rng.randrange(1 << 16)
            parse = frame(b"P", self._handles[*words,] + b"\0" + text + b"\0\0\0")
        return parse + frame(b"B", b"\0" + self._handles[*words,] + b"\0\0\x01" + value)


def frame(letter: bytes, content: bytes) -> bytes:
    return letter + struct.pack("!I", len(content) + 4) + content


def generate(program_seed: int, rng: random.Random) -> Iterator[Exchange]:
    """Yield one run of a program. Polls and heartbeats are the steps "poll" and "beat"."""
    program = random.Random(program_seed)
    protocol = (Resp, Http, Prepared)[program_seed % 3]
    speakers = {client: protocol(rng) for client in ("clients", "worker")}

    def exchange(step: object, client: str, request: str, reply: str, padding: int = 0) -> Exchange:
        write = speakers[client].write
        asked = write(request.split(), is_reply=False, padding=padding)
        return Exchange(step, client, asked, write(reply.split(), is_reply=True, padding=padding))

    def idle() -> Iterator[Exchange]:
        for _ in range(rng.randint(2, 4)):
            yield exchange("poll", "worker", "FETCH jobs", "rows")
        yield exchange("beat", "worker", "PING alive", "PONG")

    if protocol.greeting:
        yield Exchange("greeting", "clients", b"", protocol.greeting)
    pairs = program.sample([f"{verb} {noun}" for verb in VERBS for noun in NOUNS], 6)
    for step, pair in enumerate([*pairs, pairs[0]]):
        client = "clients" if step < 3 else "worker"
        if step == 3:
            yield from idle()
            yield exchange("job", "worker", "FETCH jobs", "rows payload")
        sent = exchange(step, client, pair, "done", padding=program.choice([0, 0, 20_000]))
        if program.random() < 0.3:  # pipelined
            second = exchange(step, client, "NOTIFY channel", "sent")
            sent = Exchange(step, client, sent.request + second.request, sent.reply + second.reply)
        yield sent
        if step in (1, 4, 5):
            yield exchange(("commit", step), client, "COMMIT", "done")
    for _ in range(2):
        yield from idle()


def play(wire: Wire, program_seed: int, rng: random.Random) -> object:
    """Send a run through a tap. Return the step at which the trap "it" strikes, if it does."""
    links = {it: Link(wire, it, rng.randrange(1024, 65000)) for it in ("clients", "worker")}
    for exchange in generate(program_seed, rng):
        wire.now_ns += rng.choice([0, 2 * PAUSE_NS])
        for is_reply, data in enumerate((exchange.request, exchange.reply)):
            # A sender may write the head of a message by itself.
            head_end = data.find(b"\r\n\r\n") if rng.random() < 0.5 else -1
            cuts = sorted({0, max(0, head_end), *range(1448, len(data), 1448), len(data)})
            for start, end in zip(cuts, cuts[1:], strict=False):  # noqa: RUF007
                links[exchange.client].send(data[start:end], is_reply=bool(is_reply))
        if "it" in wire.tap.traps and wire.tap.traps["it"].caught:
            return exchange.step
    return None


def record(program_seed: int, rng: random.Random) -> Recording:
    wire = Wire()
    wire.tap.record("all")
    play(wire, program_seed, rng)
    return wire.read_recording()


def strike(name: str, program_seed: int, rng: random.Random, *, is_reply: bool) -> object:
    wire = Wire()
    wire.arm(name, is_reply=is_reply)
    return play(wire, program_seed, rng)


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("program_seed", range(scaled(30)))
def test_each_step_has_one_point_that_finds_it_again(program_seed: int) -> None:
    rng = random.Random(program_seed)
    points = find_points([record(program_seed, rng) for _ in range(3)]).points
    hits = [
        (strike(it.name, program_seed, rng, is_reply=it.message.is_reply), it.message.is_reply)
        for it in points
    ]
    exchanges = [*generate(program_seed, rng)]
    expected = {(it.step, True) for it in exchanges}
    # The request that gets the job is the same as a poll.
    expected |= {(it.step, False) for it in exchanges if it.request and it.step != "job"}
    assert set(hits) == expected, [it.name for it in points]
    once = [hit for hit in hits if hit[0] != "beat"]  # a heartbeat that always comes three times
    assert len(once) == len(set(once))
    assert not any("stmt" in it.name + it.label for it in points)


def find_points_of(*runs: list[bytes], pause_ns: int = 0) -> Points:
    """Return the points of runs, in each of which a client and its server take turns."""
    recordings = []
    for run in runs:
        wire = Wire()
        wire.tap.record("all")
        link = Link(wire, "clients", 1)
        for at, data in enumerate(run):
            wire.now_ns += pause_ns
            link.send(data, is_reply=bool(at % 2))
        recordings.append(wire.read_recording())
    return find_points(recordings)


def test_names_and_labels_are_readable_and_the_test_is_never_killed() -> None:
    def run(polls: int, job: bytes) -> list[bytes]:
        return [*[b"BRPOP celery 1", b"*-1"] * polls, b"BRPOP celery 1", b"body " + job]

    found = find_points_of(run(1, b"a7f3c"), run(4, b"kxqwz"))
    assert [(it.name, it.label, it.repeats) for it in found.points] == [
        ("clients/server/BRPOP.celery", "clients -> server  BRPOP celery", 5),
        ("clients/server/BRPOP.celery/reply=no-body", "clients <- server  BRPOP celery", 4),
        ("clients/server/BRPOP.celery/reply=body", "clients <- server  BRPOP celery: body", 1),
    ]
    assert found.points[0].shapes == (Shape.REQUEST_LOST,)
    assert found.points[2].shapes == (Shape.REPLY_LOST, Shape.SERVER_KILLED)
    assert found.notes == ()


def test_a_message_that_one_run_lacks_is_no_point_and_is_mentioned() -> None:
    usual = [b"GET key", b"value", b"SET other", b"done"]
    found = find_points_of([*usual, b"GET other", b"value"], usual)
    assert {it.name for it in found.points} == {
        "clients/server/GET.key",
        "clients/server/SET.other",
    }
    assert "not in every recording: clients -> server  GET other" in found.notes


def test_with_tls_turns_are_only_counted() -> None:
    def run(turns: int) -> list[bytes]:
        records = [b"\x17\x03\x03\x00\x20 looks like words" for _ in range(turns)]
        return [b"STARTTLS please", b"ready", *records]

    found = find_points_of(run(10), run(12))
    requests = [it for it in found.points if not it.message.is_reply]
    assert [it.name.removeprefix("clients/server/") for it in requests] == [
        "STARTTLS.please",
        "no-STARTTLS",
        *(f"no-STARTTLS/nth={nth}" for nth in range(2, 6)),
    ]
    assert requests[-1].label == "clients -> server  (encrypted) #5"
    assert "TLS hides what clients and server say" in found.notes[0]


def test_a_digest_is_in_a_name_only_if_no_word_will_do() -> None:
    def call(script: bytes, words: bytes) -> list[bytes]:
        return [b"EVALSHA %b %b" % (script * 20, words), b":1"]

    run = [*call(b"a1", b"queue fetch"), *call(b"b2", b"lock key"), *call(b"c3", b"lock key")]
    assert [it.name for it in find_points_of(run, run).points if it.message.is_reply] == [
        "clients/server/EVALSHA.queue.fetch",
        "clients/server/EVALSHA.lock.key.sha_b2b2b2b2",
        "clients/server/EVALSHA.lock.key.sha_c3c3c3c3",
    ]


def test_labels_of_http_have_the_status_and_no_usual_headers() -> None:
    def call(request: bytes, status: int) -> list[bytes]:
        head = b"%b HTTP/1.1\r\nHost: shop\r\nAccept: json\r\n\r\n" % request
        return [head, b"HTTP/1.1 %d\r\nServer: web\r\n\r\n" % status]

    run = [*call(b"POST /orders", 201), *call(b"GET /jobs", 204), *call(b"GET /jobs", 200)]
    assert [(it.name, it.label) for it in find_points_of(run, run).points][-1] == (
        "clients/server/GET.jobs.HTTP/reply=HTTP_200",
        "clients <- server  GET jobs HTTP: HTTP_200 Server",
    )


@pytest.mark.parametrize(("pause_ns", "count"), [(0, 3), (PAUSE_NS, 1)])
def test_a_timer_counts_once_even_if_it_fires_equally_often(pause_ns: int, count: int) -> None:
    run = [b"CHECK stalled", b"none"] * 3
    assert len(find_points_of(run, run, pause_ns=pause_ns).points) == 2 * count


def test_many_commits_are_no_poll() -> None:
    run = [it for noun in NOUNS for it in (b"INSERT " + noun.encode(), b"OK", b"COMMIT", b"OK")]
    names = {it.name for it in find_points_of(run, run).points}
    assert names >= {f"clients/server/COMMIT/after={noun}" for noun in NOUNS}


def say(request: str, reply: str = "OK", **fields: object) -> list[Message]:
    """Return an exchange. at_ns is the pause before it."""
    ends = {"client": "clients", "server": "db", "client_port": 1, "server_port": 2}
    asked = Message(**ends | fields, is_reply=False, text=request)
    changes = {"request": request, "text": reply, "size": len(reply), "at_ns": 0}
    return [asked, structs.replace(asked, is_reply=True, **changes)]


def join(*exchanges: list[Message]) -> Recording:
    messages = [message for exchange in exchanges for message in exchange]
    times_ns = accumulate(it.at_ns for it in messages)
    timed = (structs.replace(it, at_ns=next(times_ns)) for it in messages)
    return Recording(tuple(timed))


def list_requests(found: Points) -> list[str]:
    return [it.name.split("/", 2)[2] for it in found.points if not it.message.is_reply]


@pytest.mark.parametrize("client", ["clients", "worker"])
@pytest.mark.parametrize("pause_ns", [0, PAUSE_NS // 2])
def test_the_last_of_a_loop_is_a_point_and_the_rest_is_counted(client: str, pause_ns: int) -> None:
    run = join(*(say(f"PUSH {at}", f":{at}", client=client, at_ns=pause_ns) for at in range(7)))
    found = find_points([run] * 3)
    assert [it.name.split("/", 2)[2] for it in found.points] == [*["PUSH"] * 2, *["PUSH/nth=7"] * 2]
    assert found.notes == (f"5 like requests within a loop: {client} -> db  PUSH",)


@pytest.mark.parametrize("pause_ns", [0, PAUSE_NS // 2, 2 * PAUSE_NS])
def test_each_place_in_the_test_has_its_first_and_last_like_request(pause_ns: int) -> None:
    run = join(*(say("ADD 10", call_path=path, at_ns=pause_ns) for path in (1, 1, 1, 2, 3, 3, 3)))
    names = ["ADD", *(f"ADD/nth={nth}" for nth in (3, 4, 5, 7))]
    assert list_requests(find_points([run] * 3)) == names


@pytest.mark.parametrize(
    ("client", "replies"),
    [
        ("clients", ["0", "0", "0", "0", "1"]),
        ("clients", ["0", "0", "1"]),
        ("clients", ["none 1", "none 2", "none 3", "none 4", "finished 5"]),
        ("worker", ["none"] * 5),
    ],
)
def test_a_poll_counts_once_even_if_it_comes_equally_often(client: str, replies: list[str]) -> None:
    run = join(*(say("GET job", it, client=client, at_ns=PAUSE_NS // 4) for it in replies))
    found = find_points([run] * 3)
    assert not any("nth" in it.name for it in found.points)
    assert f"{len(replies) - 1} like requests after the first of a likely poll" in found.notes[0]


def test_the_first_request_of_a_poll_counts_although_it_follows_another() -> None:
    polls = [("SET 1", "0"), ("GET 1", "0"), ("GET 1", "1")]
    run = join(*(say("GET 1", it, after=after, at_ns=PAUSE_NS // 4) for after, it in polls))
    assert list_requests(find_points([run] * 3)) == ["GET/after=SET", "GET/after=GET"]


def test_a_quick_loop_is_no_poll_although_its_answer_changes_only_at_the_end() -> None:
    run = join(*(say("TAKE ticket", it) for it in ("1", "1", "1", "1", "0")))
    assert list_requests(find_points([run] * 3)) == ["TAKE.ticket", "TAKE.ticket/nth=5"]


def test_the_last_job_that_a_polling_worker_gets_is_a_point() -> None:
    def run(polls: int) -> Recording:
        replies = [*["none"] * polls, *(f"payload {at}" for at in range(5))]
        return join(*(say("TAKE", it, client="worker", at_ns=PAUSE_NS // 4) for it in replies))

    found = find_points([run(5), run(6), run(9)])
    later = [it.name for it in found.points if "nth" in it.name]
    assert later == ["worker/db/TAKE/reply=payload/nth=5"]
    assert found.notes == ("3 like requests within a loop: worker <- db  TAKE: payload",)


@pytest.mark.parametrize(
    "writes",
    [
        [b"TELL old debit ", b"ADD credit "],
        [b"TELL debit ", b"ADD credit "],  # the name of the whole reaches into the second
        [b"ADD 10 ", b"ADD -10 ", b"ADD 0 "],
        [b"\x17\x03\x03\x00\x20", b"\x17\x03\x03\x00\x21"],
    ],
)
def test_each_write_of_a_request_has_one_point_that_strikes_there(writes: list[bytes]) -> None:
    def send_all(wire: Wire) -> int:
        """Return how many writes have got through."""
        link = Link(wire, "clients", 1)
        link.send(b"ADD alone", flags=ACK | PSH)
        link.send(b"OK", is_reply=True)
        for data in writes:
            link.send(data, flags=ACK | PSH)
        return sum(it.payload in writes for it in wire.passed)

    wire = Wire()
    wire.tap.record("all")
    send_all(wire)
    passed = []
    for point in find_points([wire.read_recording()] * 3).points[2:]:
        wire = Wire()
        wire.arm(point.name, is_reply=False)
        passed.append(send_all(wire))
        assert "after=" not in point.name or "write=" not in point.name
    assert passed == [*range(len(writes))]


def test_a_write_that_one_recording_has_joined_to_another_is_a_point_all_the_same() -> None:
    def run(*writes: bytes) -> Recording:
        wire = Wire()
        wire.tap.record("all")
        link = Link(wire, "clients", 1)
        for data in writes:
            link.send(data, flags=ACK | PSH)
        return wire.read_recording()

    apart = run(b"TELL old debit ", b"ADD credit")
    found = find_points([apart, run(b"TELL old debit ADD credit"), apart])
    assert "ADD.credit/write=1" in list_requests(found)


def test_naming_ten_times_as_many_kinds_takes_far_less_than_a_hundred_times_as_long() -> None:
    def measure_s(count: int) -> float:
        names = ("".join(it) for it in islice(product("ghijklmnopq", repeat=4), count))
        run = join(say("HSET people surname"), *(say(f"HSET people surname {it}") for it in names))
        began_s = time.process_time()
        assert len(find_points([run] * 3).points) == 2 * (count + 1)
        return time.process_time() - began_s

    assert measure_s(1000) < 40 * measure_s(100)


def test_handshakes_are_tried_last_and_gaps_are_passed_on() -> None:
    def run(key: int) -> kind.Recording:
        recording = join(
            # A driver that connects within its first call.
            say("HELLO", call_path=1),
            say("SELECT base", call_path=1),
            say("PUT lock", call_path=1),
            say(f"ADD {key}", call_path=2),
            say("PUT free", call_path=3),
            # Two connections of a node that begin alike, with a new number each time.
            *(
                say(f"{verb} {key}", client="app", client_port=port)
                for port, work in enumerate(("INSERT", "UPDATE"))
                for verb in ("LOGON", work, "COMMIT")
            ),
            # Work that begins at once: with an id, and in a loop.
            *(say(it, client="app", client_port=5) for it in (f"STORE {key}", "QUIT")),
            *(say("NEXT step", client="app", client_port=6) for _ in range(2)),
            # One that was open before.
            say("FETCH jobs", client="worker", after="PING"),
            say("FINISH job", client="worker", after="FETCH jobs"),
        )
        return kind.Recording(structs.replace(recording, gaps={"db/reboot": "lost"}), Path())

    survey = Messages().survey([run(1), run(2), run(3)])
    words = [re.split(r"\W", it.point)[2] for it in survey.trials]
    assert {*words[words.index("HELLO") :]} == {"HELLO", "SELECT", "LOGON"}
    assert {*words[: words.index("HELLO")]}.isdisjoint({"SELECT", "LOGON"})
    assert survey.gaps == {"db/reboot": "lost"}
