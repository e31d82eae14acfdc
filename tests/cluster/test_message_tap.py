"""The tap passes packets on unchanged, and stops exactly the message that a trap names."""

import struct

import pytest
from tapped_wire import ADDRESSES, MTU, Link, Wire

from splitbrain.cluster.agent.network.conversation import PAUSE_NS
from splitbrain.cluster.agent.network.message_tap import POLL_MARK
from splitbrain.cluster.agent.network.tcp_segments import ACK, FIN, PSH, RST, SEQUENCE_SPACE
from splitbrain.core.errors import UsageError
from splitbrain.core.tcp_messages import Pattern


def list_payloads(wire: Wire) -> list[bytes]:
    return [segment.payload for segment in wire.passed if segment.payload]


def list_resets(wire: Wire) -> set[tuple[int, int]]:
    return {(it.destination.port, it.sequence) for it in wire.passed if it.flags & RST}


@pytest.mark.parametrize("sequence", [100, SEQUENCE_SPACE - 8])
@pytest.mark.parametrize("is_old", [False, True])
def test_both_ends_are_reset_at_what_they_have_got(sequence: int, is_old: bool) -> None:
    wire = Wire()
    link = Link(wire, "worker", 40000, sequence, is_old=is_old)
    wire.arm("worker/server/GET/nth=2", is_reply=True)
    wire.tap.handle(link.send(b"GET a"))  # sent again, which is no second request
    wire.tap.handle(link.send(b"one", is_reply=True))
    link.send(b"GET b")
    expected = {(7000, link.sequences[0]), (40000, link.sequences[1])}
    lost = link.send(b"two", is_reply=True)
    assert list_resets(wire) == expected

    wire.tap.handle(lost)
    assert list_payloads(wire) == [b"GET a", b"GET a", b"one", b"one", b"GET b"]
    Link(wire, "worker", 40000).send(b"GET c")  # the port is used again, and the trap is spent
    assert list_payloads(wire)[-1] == b"GET c"


def test_only_messages_count_that_begin_after_arming_and_are_of_the_named_client() -> None:
    wire = Wire()
    worker, test = Link(wire, "worker", 1), Link(wire, "clients", 2)
    worker.send(b"GET ")
    wire.now_ns += 1
    wire.arm("worker/server/GET", is_reply=False)
    worker.send(b"a")
    test.send(b"GET b")
    wire.now_ns += PAUSE_NS
    worker.send(b"GET c")
    assert list_payloads(wire) == [b"GET ", b"a", b"GET b"]


def test_a_trap_whose_message_another_has_caught_takes_the_next() -> None:
    wire = Wire()
    wire.arm("worker/server/PUT", is_reply=False)
    wire.tap.arm("other", wire.tap.traps["it"].wanted)
    for port in (1, 2, 3):
        Link(wire, "worker", port).send(b"PUT %d" % port)
    assert list_payloads(wire) == [b"PUT 3"]


def test_a_held_message_is_passed_on_if_another_node_strikes() -> None:
    wire = Wire()
    first, second = Link(wire, "worker", 1), Link(wire, "worker", 2)
    wire.arm("worker/server/PUT", is_reply=False, strikes_itself=False)
    wire.tap.record("all")
    first.send(b"PUT a")
    first.send(b" more")
    second.send(b"PUT b")
    assert list_payloads(wire) == [b"PUT b"]
    wire.tap.remove("it")
    assert list_payloads(wire) == [b"PUT b", b"PUT a", b" more"]
    assert [it.text for it in wire.read_recording().messages] == ["PUT a more", "PUT b"]
    assert not list_resets(wire)


def test_nothing_gets_out_of_a_node_that_is_to_be_killed() -> None:
    wire = Wire()
    hit, busy, idle = (Link(wire, "worker", port) for port in (1, 2, 3))
    wire.arm("worker/server/COMMIT", is_reply=True, kills=True)
    hit.send(b"COMMIT")
    hit.send(b"done", is_reply=True)
    assert wire.stop_count == 1
    late = busy.send(b"notice", is_reply=True)
    idle.send(b"hello")
    assert list_payloads(wire) == [b"COMMIT"]

    wire.tap.strike("it")
    wire.tap.handle(late)  # the kernel sends again for a process that has died
    assert list_payloads(wire) == [b"COMMIT", b"hello"]
    assert {port for port, _ in list_resets(wire)} == {7000}
    assert {it.destination.port for it in wire.passed if it.flags & FIN} == {1, 2}


@pytest.mark.parametrize("has_unread_data", [False, True])
def test_a_killed_server_closes_as_its_kernel_would(has_unread_data: bool) -> None:
    wire = Wire()
    link = Link(wire, "clients", 1, 100)
    wire.arm("clients/server/PUT", is_reply=True, kills=True)
    link.send(b"PUT a")
    sent, got = link.sequences
    link.send(b"done", is_reply=True)
    link.send(b"", is_reply=True, flags=ACK | (RST if has_unread_data else FIN))
    wire.passed.clear()
    wire.tap.strike("it")
    (ending,) = [it for it in wire.passed if it.destination.port == 1]
    expected = (RST, got, 0) if has_unread_data else (FIN | ACK, got, sent)
    assert (ending.flags, ending.sequence, ending.acknowledged) == expected

    wire.passed.clear()
    link.send(b"")
    assert bool(wire.passed) == has_unread_data  # acknowledging a close provokes no reset
    link.send(b"PUT b")
    assert (wire.passed[-1].flags, wire.passed[-1].destination.port) == (RST, 1)


def test_a_write_ends_with_a_pushed_segment_that_is_not_full() -> None:
    wire = Wire()
    link = Link(wire, "clients", 1)
    wire.tap.record("all")
    wire.arm("clients/server/PUB/write=3", is_reply=False)
    full = b"PUB long".ljust(MTU - 40)
    link.send(full, flags=ACK | PSH)
    link.send(b"PUB middle ")
    for data in (b"PUB end ", b"ACK one ", b"PUB two ", b"PUB three"):
        link.send(data, flags=ACK | PSH)
    assert list_payloads(wire)[-1] == b"PUB two "
    assert [(it.write, it.text) for it in wire.read_recording().messages[1:]] == [
        (1, "PUB long PUB middle PUB end"),
        (2, "ACK one"),
        (3, "PUB two"),
        (4, "PUB three"),
    ]


def test_the_harness_own_polls_are_neither_recorded_nor_struck_nor_replies() -> None:
    wire = Wire()
    wire.tap.record("all")
    wire.arm("clients/server/any", is_reply=True)
    poll = Link(wire, "clients", 1, mark=POLL_MARK)
    poll.send(b"STATUS")
    poll.send(b"leader", is_reply=True)
    assert list_payloads(wire) == [b"STATUS", b"leader"]
    assert (wire.read_recording().messages, wire.tap.replied_ns) == ((), None)


def test_a_service_that_is_neither_node_nor_client_is_left_alone() -> None:
    wire = Wire()
    wire.tap.clients = [ADDRESSES["clients"]]
    wire.tap.record("all")
    wire.arm("clients/server/stranger", is_reply=False)
    for client in ("stranger", "worker", "clients"):
        Link(wire, client, 40000).send(client.encode())
    assert [it.text for it in wire.read_recording().messages] == ["worker", "clients"]
    assert list_resets(wire) == set()


def test_only_new_data_that_gets_out_to_the_clients_is_their_last_reply() -> None:
    wire = Wire()
    test, worker = Link(wire, "clients", 1), Link(wire, "worker", 2)
    test.send(b"GET a")
    worker.send(b"one", is_reply=True)
    assert wire.tap.replied_ns is None
    first = test.send(b"one", is_reply=True)
    replied_ns = wire.now_ns

    wire.arm("clients/server/any", is_reply=True)
    test.send(b"GET b")
    wire.tap.handle(first)
    test.send(b"lost", is_reply=True)
    assert wire.tap.replied_ns == replied_ns


def test_a_reset_has_valid_checksums() -> None:
    wire = Wire()
    wire.arm("worker/server/any", is_reply=False)
    Link(wire, "worker", 54321, 123456789).send(b"x")
    packet = wire.passed[-1].packet
    for covered in (packet[:20], packet[12:20] + struct.pack("!HH", 6, 20) + packet[20:]):
        assert sum(word for (word,) in struct.iter_unpack("!H", covered)) % 0xFFFF == 0


@pytest.mark.parametrize(
    "name", ["a/b/any", "a/b/PUB/write=1", "a-1/b/GET.k/after=no-SET/reply=x.no-y/nth=12"]
)
def test_a_name_is_read_as_it_was_written(name: str) -> None:
    assert str(Pattern.parse(name)) == name


@pytest.mark.parametrize("name", ["GET", "a/b/", "a/b/GET k", "a/b/GET/nth=0", "a/b/GET/2"])
def test_a_malformed_name_is_refused(name: str) -> None:
    with pytest.raises(UsageError, match="is not the name of a message"):
        Pattern.parse(name)
