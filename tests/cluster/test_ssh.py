"""Control of hosts over SSH."""

import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace

import paramiko
import pytest
from paramiko.common import cMSG_CHANNEL_EOF

from splitbrain.cluster.embedded import inbox
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.cluster.ssh.connection import Endpoint, connect_directly, open_transport
from splitbrain.cluster.ssh.control import SshHost
from splitbrain.cluster.ssh.keys import KeyPair
from splitbrain.core.errors import RemoteError

pytestmark = pytest.mark.embedded

DEADLINE_S = 300.0
"""Only ends a test that hangs. No test depends on how fast a call is."""


@pytest.fixture
def host(one, monkeypatch):
    monkeypatch.setattr(inbox, "LEAST_BYTES", 2**62)  # all input is to go through SSH
    return one.host("n1")


def test_arguments_are_quoted(host):
    words = ["a b", "$HOME", "'", '"', "*", "", "ü\n;rm"]
    done = host.run(["printf", "%s|", *words])
    assert done.stdout.decode() == "".join(f"{word}|" for word in words)
    assert done.exit_status == 0
    assert done.argv == ("printf", "%s|", *words)


def test_exit_status_is_an_error_unless_unchecked(host):
    argv = ["sh", "-c", "echo first >&2; echo why >&2; exit 7"]
    assert host.run(argv, check=False).exit_status == 7
    with pytest.raises(RemoteError, match=r"^n1: sh -c .*: exit status 7: why$") as caught:
        host.run(argv)
    assert caught.value.exit_status == 7


def test_error_is_one_line(host):
    with pytest.raises(RemoteError) as caught:
        host.run(["sh", "-c", "set -e\n\nfalse\n"])
    assert str(caught.value) == "n1: sh -c set -e false: exit status 1"
    assert caught.value.argv == ("sh", "-c", "set -e\n\nfalse\n")


def test_death_by_signal_has_no_exit_status(host):
    with pytest.raises(RemoteError, match="killed by a signal") as caught:
        host.run(["sh", "-c", "kill -9 $PPID; true"])
    assert caught.value.exit_status is None


def test_large_output_on_both_streams(host):
    script = (
        "import sys\nfor _ in range(160): sys.stdout.write('o'*65536); sys.stderr.write('e'*65536)"
    )
    done = host.run(["/usr/bin/python3", "-c", script], timeout_s=DEADLINE_S)
    assert done.stdout == b"o" * (160 << 16)
    assert done.stderr == b"e" * (160 << 16)


def test_output_is_read_while_input_is_sent(host):
    data = bytes(range(256)) * 40_000
    assert host.run(["cat"], stdin=data, timeout_s=DEADLINE_S).stdout == data


def test_unread_input_does_not_block(host):
    done = host.run(["sh", "-c", "exec <&-; echo out; exit 3"], stdin=b"x" * 8_000_000, check=False)
    assert (done.exit_status, done.stdout) == (3, b"out\n")


def test_child_that_keeps_the_output_open_does_not_block(host):
    """The child never ends by itself, so a call that waited for it would time out."""
    done = host.run(["sh", "-c", "sleep infinity & echo $!"], timeout_s=DEADLINE_S)
    assert done.exit_status == 0
    host.run(["kill", done.stdout.decode().strip()])  # fails unless the child is still there


def test_timeout_does_not_affect_other_calls(host, wait_until):
    """Both commands block until the test releases them, which it does after the timeout."""
    folder = host.run(["mktemp", "-d"]).stdout.decode().strip()
    script = 'touch "$0/started"; until [ -e "$0/released" ]; do sleep 0.1; done; echo done'
    blocked = ["sh", "-c", script, folder]

    with ThreadPoolExecutor(1) as pool:
        other = pool.submit(host.run, blocked, timeout_s=DEADLINE_S)
        try:
            wait_until(lambda: host.run(["ls", folder]).stdout, "the command runs", DEADLINE_S)
            with pytest.raises(RemoteError, match=r"timed out after 0.5 s") as caught:
                host.run(blocked, timeout_s=0.5)
            assert caught.value.exit_status is None
            assert not other.done()
        finally:
            host.run(["touch", f"{folder}/released"])
        assert other.result().stdout == b"done\n"
    assert host.run(["echo", "again"]).stdout == b"again\n"


def test_paused_node_times_out(one, host):
    """The kernel answers but sshd does not: the call times out, and the next one connects anew."""
    with closing(SshHost(endpoint_of(one))) as paused:
        # Only the sshd of this connection is paused, so that `host` can resume it.
        sshd = paused.run(["sh", "-c", "ps -o ppid= -p $PPID"]).stdout.decode().strip()
        host.run(["kill", "-STOP", sshd])
        try:
            with pytest.raises(RemoteError, match="timed out after"):
                paused.run(["true"], timeout_s=0.5)
            assert paused.run(["echo", "back"], timeout_s=DEADLINE_S).stdout == b"back\n"
        finally:
            host.run(["kill", "-CONT", sshd])


def test_broken_connection_is_replaced_without_repeating_commands(host):
    host.run(["rm", "-f", "/tmp/count"])
    script = "echo x >> /tmp/count; kill -9 $(ps -o ppid= -p $PPID)"
    with pytest.raises(RemoteError, match="connection was lost"):
        host.run(["sh", "-c", f"{script}; sleep 10; true"])
    assert host.run(["cat", "/tmp/count"]).stdout == b"x\n"


def test_messages_after_close_do_not_end_the_connection(one, wait_until):
    """The message was created before the command's end was received, and sent after it."""
    transport = open_transport(endpoint_of(one), connect_directly, DEADLINE_S)
    channel = transport.lend(DEADLINE_S)
    channel.exec_command("true")
    wait_until(lambda: channel.closed, "the server closed it")
    late = paramiko.Message()
    late.add_byte(cMSG_CHANNEL_EOF)
    late.add_int(channel.remote_chanid)
    transport._send_user_message(late)
    transport.leave(channel)
    for number in range(20):  # more than a server allows at once, so channels must be freed
        other = transport.lend(DEADLINE_S)
        other.exec_command(f"echo {number}")
        assert other.makefile("rb").read() == b"%d\n" % number
        transport.leave(other)
        transport.leave(other)
    assert (transport.lent, transport.unanswered) == (set(), set())
    transport.end()


def test_closed_connection_is_no_longer_read(one):
    """A remaining reader could take bytes of the next connection with the same descriptor."""
    host = SshHost(endpoint_of(one))
    before = set(threading.enumerate())
    host.run(["true"])
    readers = [
        thread
        for thread in set(threading.enumerate()) - before
        if isinstance(thread, paramiko.Transport)
    ]
    assert len(readers) == 1
    host.close()
    assert not readers[0].is_alive()
    assert readers[0].sock.fileno() == -1


def test_threads_share_the_connection(host):
    with ThreadPoolExecutor(20) as pool:
        results = list(pool.map(lambda n: host.run(["echo", str(n)]).stdout, range(100)))
    assert results == [f"{n}\n".encode() for n in range(100)]


def test_put_writes_atomically_with_folders_and_mode(host):
    data = bytes(range(256)) * 5000
    host.put(data, "/var/tmp/deep/er/file", mode=0o640)
    assert host.get("/var/tmp/deep/er/file") == data
    assert host.run(["stat", "-c", "%a", "/var/tmp/deep/er/file"]).stdout == b"640\n"
    host.put(b"", "/var/tmp/deep/er/file")
    assert host.get("/var/tmp/deep/er/file") == b""
    assert host.run(["ls", "-A", "/var/tmp/deep/er"]).stdout == b"file\n"


def test_failed_put_keeps_the_old_file(host):
    host.put(b"old", "/var/tmp/kept/file")
    with pytest.raises(RemoteError, match=r"^n1: put /var/tmp/kept/file/below"):
        host.put(b"new", "/var/tmp/kept/file/below")
    host.run(["sh", "-c", "mkdir -p /small && mount -t tmpfs -o size=64k tmpfs /small"])
    host.put(b"old", "/small/file")
    with pytest.raises(RemoteError, match="No space left"):
        host.put(b"x" * 1_000_000, "/small/file")
    assert host.get("/small/file") == b"old"
    assert host.run(["ls", "-A", "/small"]).stdout == b"file\n"


def test_get_reads_a_part_of_a_file(host):
    data = bytes(n % 251 for n in range(3_000_000))
    host.put(data, "/var/tmp/long")
    assert host.get("/var/tmp/long") == data
    assert host.get("/var/tmp/long", offset=100, limit_bytes=50) == data[100:150]
    assert host.get("/var/tmp/long", offset=2_999_990) == data[-10:]
    assert host.get("/var/tmp/long", offset=4_000_000) == b""
    assert host.get("/var/tmp/long", limit_bytes=2_000_001) == data[:2_000_001]


@pytest.mark.parametrize("path", ["/var/tmp/link", "/dev/zero", "/var/tmp/fifo", "/var/tmp"])
def test_only_regular_files_are_read(host, path):
    host.run(["sh", "-c", "cd /var/tmp; ln -sf /etc/passwd link; [ -p fifo ] || mkfifo fifo"])
    with pytest.raises(RemoteError, match="not a regular file"):
        host.get(path)
    assert host.run(["echo", "on"]).stdout == b"on\n"


def test_unreadable_file_is_an_error(host):
    with pytest.raises(RemoteError, match=r"^n1: get /proc/self/mem: .*error") as caught:
        host.get("/proc/self/mem")
    assert caught.value.exit_status == 1


def test_missing_file_is_an_error(host):
    with pytest.raises(RemoteError, match=r"^n1: get /var/tmp/absent: there is no such file$"):
        host.get("/var/tmp/absent")


def endpoint_of(cluster: Embedded, **changes) -> Endpoint:
    return replace(cluster.host("n1")._endpoint, **changes)


def test_wrong_host_key_is_rejected(one):
    impostor = SshHost(endpoint_of(one, host_keys=(KeyPair.generate().for_paramiko(),)))
    with pytest.raises(RemoteError, match="another key than its own"):
        impostor.run(["true"])


def test_wrong_client_key_is_rejected(one):
    intruder = SshHost(endpoint_of(one, client_keys=(KeyPair.generate().for_paramiko(),)))
    with pytest.raises(RemoteError, match=r"cannot connect: Authentication failed"):
        intruder.run(["true"])


def test_keys_of_agent_and_user_are_not_tried(one, monkeypatch):
    def fail(*_: object) -> None:
        raise AssertionError("the agent was used")

    monkeypatch.setattr(paramiko, "Agent", fail)
    host = SshHost(endpoint_of(one))
    assert host.run(["echo", "in"]).stdout == b"in\n"
    host.close()


def test_closed_port_fails_at_once(one):
    """A refused connection is not tried again."""
    attempts = []

    def connect(endpoint, timeout_s):
        attempts.append(endpoint.port)
        return connect_directly(endpoint, timeout_s)

    with pytest.raises(RemoteError, match=r"cannot connect: .*refused"):
        SshHost(endpoint_of(one, port=9), connect=connect).run(["true"])
    assert attempts == [9]


def test_silent_server_times_out(one):
    listener = socket.create_server(("127.0.0.1", 0))
    port = listener.getsockname()[1]
    mute = SshHost(endpoint_of(one, address="127.0.0.1", port=port))
    with pytest.raises(RemoteError):
        mute.run(["true"], timeout_s=1)
    listener.close()


def test_call_does_not_outwait_its_deadline_for_a_connection(one):
    """Another thread that holds the lock while connecting must not delay the timeout."""
    gate = threading.Event()

    def slow(endpoint, timeout_s):
        assert gate.wait(DEADLINE_S), "the second call waited for this connection"
        return connect_directly(endpoint, timeout_s)

    host = SshHost(endpoint_of(one), connect=slow)
    with ThreadPoolExecutor(1) as pool:
        first = pool.submit(host.run, ["echo", "first"], timeout_s=DEADLINE_S)
        while host._lock.acquire(blocking=False):
            host._lock.release()
        with pytest.raises(RemoteError, match=r"timed out after 0\.2 s"):
            host.run(["echo", "second"], timeout_s=0.2)
        gate.set()
        assert first.result().stdout == b"first\n"
    host.close()


def test_dead_host_fails_at_once(wait_until):
    cluster = Embedded(node_count=1)
    with cluster.entered():
        try:
            cluster.up()
            host = cluster.host("n1")
            host_process = cluster._running.processes["n1"]
            with ThreadPoolExecutor(1) as pool:
                waiting = pool.submit(host.run, ["sleep", "infinity"], timeout_s=DEADLINE_S)
                wait_until(lambda: len(_sleepers(host)) > 0, "the command runs")
                host_process.kill()
                host_process.await_death()
                with pytest.raises(
                    RemoteError, match=r"^n1: sleep infinity: (the host is down|the conn)"
                ):
                    waiting.result()
            with pytest.raises(RemoteError, match=r"^n1: true: the host is down$"):
                host.run(["true"])
        finally:
            cluster.down()


def _sleepers(host):
    return host.run(["pgrep", "-x", "sleep"], check=False).stdout.split()
