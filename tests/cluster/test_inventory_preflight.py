"""Problems of hosts are reported in one line, with a fix, before anything is started."""

import json
import socket
import subprocess
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.cluster.inventory.attached import AttachedDaemons, AttachedInventory
from splitbrain.cluster.inventory.cluster import Inventory
from splitbrain.cluster.inventory.hosts_file import NodeEntry
from splitbrain.cluster.inventory.preflight import _explain_not_root
from splitbrain.cluster.ssh.keys import KeyPair
from splitbrain.cluster.ssh.login import Login
from splitbrain.cluster.ssh.passwords import Sudo
from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.system import DaemonSpec
from splitbrain.system_under_test.reference.host_python import find_python

pytestmark = pytest.mark.embedded


@pytest.fixture
def refusal(foreign):
    """Try to start an inventory; return the one-line error. Nothing may have been started."""

    def refused(name, **fields):
        cluster = Inventory(foreign.file(name, **fields))
        with pytest.raises((SetupError, UsageError)) as caught:
            cluster.up()
        cluster.down()
        assert foreign.remains() == {}
        line = str(caught.value)
        assert "\n" not in line
        return line

    return refused


def one(foreign, **own):
    return {"n1": {}, "n2": own, "n3": {}}


def test_wrong_key(refusal, foreign):
    key = foreign.folder / "stranger"
    key.touch(mode=0o600)
    key.write_text(KeyPair.generate().private)
    line = refusal("wrong_key", nodes=one(foreign, key='"stranger"'))
    where = foreign.address("n2")
    assert line == (
        f"n2: root is not let in at {where}:2222 with the key {key} "
        f"(ssh-copy-id -i {key} -p 2222 root@{where})"
    )


def test_wrong_host_key(refusal, foreign):
    own = f'"{KeyPair.generate().public}"'
    line = refusal("wrong_host_key", nodes=one(foreign, host_key=own))
    assert line.startswith(f"n2: {foreign.address('n2')}:2222 shows another host key than the one")
    assert "ssh-keygen -R" in line


def test_unknown_host_key_is_never_accepted(refusal, foreign):
    (foreign.folder / "empty").write_text("")
    line = refusal("unknown_host", nodes=one(foreign, known_hosts='"empty"'))
    where, file = foreign.address("n2"), foreign.folder / "empty"
    assert line.startswith(f"n2: the key of {where} is not in {file} (ssh-keyscan -t ed25519 -p 22")
    assert file.read_text() == ""


def test_advice_for_an_unknown_host_key_works(foreign):
    (foreign.folder / "fresh").write_text("")
    path = foreign.file("fresh", nodes={"n1": {}}, known_hosts='"fresh"')
    (problem,) = Inventory(path).preflight()["n1"].problems
    done = subprocess.run(["sh", "-c", problem.advice], capture_output=True, text=True, check=True)
    assert "ED25519" in done.stdout
    assert Inventory(path).preflight()["n1"].problems == []


def test_unreachable_host(refusal, foreign):
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
    pin = f'"{KeyPair.generate().public}"'
    own = {"address": '"127.0.0.1"', "port": str(port), "host_key": pin}
    line = refusal("unreachable", nodes=one(foreign, **own))
    assert line.startswith(f"n2: it cannot be reached at 127.0.0.1:{port}: ")
    assert "refused" in line


def test_user_without_sudo(refusal, foreign):
    line = refusal("powerless", user="powerless")
    assert line.startswith("n1, n2, n3: ")
    assert "sudo asks powerless for a password" in line


def test_sudo_is_not_installed(refusal, foreign):
    outside = foreign.cluster.host("n2")
    outside.run(["mv", "/usr/bin/sudo", "/usr/bin/sudo.away"])
    try:
        line = refusal("missing_sudo", user="free")
    finally:
        outside.run(["mv", "/usr/bin/sudo.away", "/usr/bin/sudo"])
    assert line.startswith("n2: sudo is missing, which free needs (as root: apt-get install sudo")


def test_wrong_or_missing_password(refusal, foreign, monkeypatch):
    how = {"user": "careful", "sudo": '"password"', "sudo_password_env": '"SESAME"'}
    monkeypatch.setenv("SESAME", "close sesame")
    line = refusal("wrong_password", **how)
    assert "n1, n2, n3: sudo does not accept the password of careful" in line
    assert "close sesame" not in line
    assert "asks careful for a password" in refusal("unasked_password", user="careful")
    monkeypatch.delenv("SESAME")
    with pytest.raises(UsageError, match="SESAME, which is not set; export SESAME"):
        Inventory(foreign.file("no_password", **how))


def test_jump_host_that_refuses_forwarding(refusal, foreign):
    nodes = {node: {"jump": '"gate"'} for node in foreign.nodes}
    (foreign.folder / "gate").write_text(
        "".join(
            line
            for line in foreign.known_hosts.read_text().splitlines(keepends=True)
            if foreign.address("n4") not in line
        )
    )
    line = refusal("unknown_gate", nodes=nodes, known_hosts='"gate"')
    assert f"the key of {foreign.address('n4')} is not in" in line


def test_controller_behind_a_node_address_is_reported(refusal, foreign):
    """The jump host is itself a node: a partition would cut off the controller."""
    path = foreign.file("through_a_node", nodes={"n1": {}, "n2": {"jump": '"gate"'}})
    text = Path(path).read_text().replace(foreign.address("n4"), foreign.address("n1"))
    Path(path).write_text(text)
    with pytest.raises(SetupError, match=r"n2: the controller comes from .*, which is .* of n1"):
        Inventory(path).up()


def test_all_problems_are_reported_together(refusal, foreign):
    first, second = foreign.cluster.host("n1"), foreign.cluster.host("n2")
    first.run(["mv", "/usr/bin/tar", "/usr/bin/tar.away"])
    pythons = "for p in $(ls /usr/bin/python3* /usr/local/bin/python3*); do mv $p $p.away; done"
    second.run(["sh", "-c", pythons])
    try:
        line = refusal("incomplete", nodes={"n1": {}, "n2": {}, "n3": {"user": '"powerless"'}})
    finally:
        first.run(["mv", "/usr/bin/tar.away", "/usr/bin/tar"])
        back = "for p in $(ls /usr/bin/*.away /usr/local/bin/*.away); do mv $p ${p%.away}; done"
        second.run(["sh", "-c", back])
    for part in ("n1: tar is missing (", "n2: /usr/bin/python3 is missing (", "n3: sudo asks"):
        assert part in line
    assert "splitbrain doctor --cluster" in line


OLD_PYTHON = b"#!/bin/sh\necho 3.6\nexit 1\n"


@pytest.mark.parametrize("chosen", [False, True])
def test_newest_python_is_used(foreign, chosen):
    """RHEL 8 keeps an old python3 for its own tools."""
    host = foreign.cluster.host("n1")
    host.run(["mv", "/usr/bin/python3", "/usr/bin/away"])
    newer = host.run(["readlink", "-f", "/usr/bin/away"]).stdout.decode().strip()
    host.put(OLD_PYTHON, "/usr/bin/python3", mode=0o755)
    if chosen:
        host.run(["sh", "-c", 'mkdir -p /opt/new && cp "$1" /opt/new/python', "sh", newer])
        newer = "/opt/new/python"
    own = {"python": f'"{newer}"'} if chosen else {}
    cluster = Inventory(foreign.file("old_python", nodes={"n1": own}))
    try:
        cluster.up()
        assert cluster.host("n1").python == newer
        assert find_python(cluster.host("n1")) != "/usr/bin/python3"
    finally:
        cluster.down()
        host.run(["mv", "/usr/bin/away", "/usr/bin/python3"])


def test_old_python_is_reported(refusal, foreign):
    host = foreign.cluster.host("n1")
    host.put(OLD_PYTHON, "/opt/old/python3", mode=0o755)
    line = refusal("too_old", nodes={"n1": {"python": '"/opt/old/python3"'}})
    assert line.startswith("n1: /opt/old/python3 is 3.6, and 3.9 is needed (install Python 3.9")


@pytest.mark.slow("other cases in CI take all its branches", but=["None"])
@pytest.mark.parametrize("obstacle", [None, "n1: another processor"])
def test_attached_daemons_do_not_depend_on_the_clock_library(foreign, monkeypatch, obstacle):
    monkeypatch.setattr(
        "splitbrain.cluster.inventory.cluster._find_clock_obstacle", lambda _: obstacle
    )
    cluster = AttachedInventory(foreign.file("attached", nodes={"n1": {}}))
    try:
        cluster.up()
        assert isinstance(cluster.daemons, AttachedDaemons)
        assert cluster.clocks_reason.startswith("the system is already running")
    finally:
        cluster.down()


def test_no_clock_faults_with_musl(foreign):
    host = foreign.cluster.host("n1")
    host.put(
        b"#!/bin/sh\necho 'musl libc (x86_64)' >&2\nexit 1\n", "/usr/local/bin/ldd", mode=0o755
    )
    cluster = Inventory(foreign.file("musl", nodes={"n1": {}, "n2": {}}))
    cluster.set_environment({"MINE": "kept"})
    try:
        cluster.up()
        assert cluster.clocks is None
        assert cluster.clocks_reason == "n1: daemons use musl, and the clock library needs glibc"
        cluster.start({"n1": [DaemonSpec(name="d", argv=("/bin/sleep", "1000"))], "n2": []})
        environ = cluster.host("n1").run(["sh", "-c", "cat /proc/$(pgrep -x sleep)/environ"]).stdout
        assert b"clock_preload" not in environ
        assert b"MINE=kept" in environ
        cluster.stop()
    finally:
        cluster.down()
        host.run(["rm", "/usr/local/bin/ldd"])


@pytest.mark.parametrize(
    ("expected_error", "password", "advice"),
    [
        ("sudo: a password is required", None, "sudo asks db for a password"),
        ("sudo: interactive authentication is required", None, "sudo asks db for a password"),
        ("sudo: 1 incorrect password attempt", "x", "sudo does not accept the password"),
        ("sudo: Maximum 3 incorrect authentication attempts", "x", "sudo does not accept the pass"),
        ("sudo: db is not in the sudoers file", None, "db does not become root by sudo: db is not"),
    ],
)
def test_messages_of_sudo_and_sudo_rs_are_recognised(expected_error, password, advice):
    login = Login(name="n1", address="192.0.2.1", user="db", host_keys=())
    entry = NodeEntry(name="n1", login=login, sudo=Sudo(password=password))
    what, _ = _explain_not_root(entry, expected_error)
    assert what.startswith(advice)


def test_no_partitions_without_nft(foreign, capsys):
    outside = foreign.cluster.host("n2")
    outside.run(["mv", "/usr/sbin/nft", "/usr/sbin/nft.away"])
    path = foreign.file("no_nft")
    cluster = Inventory(path)
    try:
        assert run_command(["doctor", "--cluster", path, "--json"]) == 0
        cluster.up()
        assert cluster.network is None
        assert cluster.network_reason == "n2: there is no nftables"
    finally:
        cluster.down()
        outside.run(["mv", "/usr/sbin/nft.away", "/usr/sbin/nft"])
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [(row["name"], row["status"]) for row in rows] == [
        ("n1", "OK"),
        ("n2", "DEGRADED"),
        ("n3", "OK"),
    ]
    assert rows[1]["missing"][0]["what"] == "nft, for partitions"


def test_doctor_shows_each_host(foreign, capsys):
    path = foreign.file("doctor", nodes=one(foreign, user='"powerless"'))
    assert run_command(["doctor", "--cluster", path]) == 1
    lines = capsys.readouterr().out.splitlines()
    assert [line.split() for line in lines if line.startswith("n")] == [
        ["n1", "OK"],
        ["n2", "MISSING"],
        ["n3", "OK"],
    ]
    assert foreign.remains() == {}
