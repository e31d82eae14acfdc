"""Names that come from three generated runs find the same messages in further runs.

A *program* is a fixed list of steps. Its runs differ in ids, dates, ports, polls and heartbeats,
in the numbers of prepared statements, and in how the bytes are split into segments.
"""

import json
import random
import struct
import uuid
from collections.abc import Iterator
from email.utils import formatdate
from typing import NamedTuple

import pytest
from scaling import scaled
from tapped_wire import Link, Wire

from splitbrain.cluster.agent.network.conversation import PAUSE_NS
from splitbrain.cluster.message_points import find_points
from splitbrain.core.tcp_messages import Points, Recording, Shape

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
    assert found.notes == ("the test's own process is never killed",)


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
