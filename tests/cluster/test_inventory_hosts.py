"""Inventory hosts: claiming, all login methods, and restoring them."""

import json
import signal
import subprocess
import time

import pytest
from paused_counter import require_pauses_at_its_race

from splitbrain.cli.main import run_command
from splitbrain.cluster import lasting_cluster, lease, ssh_cluster
from splitbrain.cluster.agent.paths import LEASE
from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.clocks import PreloadClocks
from splitbrain.cluster.inventory.cluster import Inventory
from splitbrain.cluster.shell import Request
from splitbrain.core.errors import HarnessError, RemoteError, SetupError, UsageError
from splitbrain.core.facets import DiskFault, DnsFault, PacketFault, Skew, StressLoad
from splitbrain.core.system import DaemonSpec

pytestmark = pytest.mark.embedded

LOGINS = {
    "root": {"user": "root"},
    "sudo": {"user": "free"},
    "password": {"user": "careful", "sudo": '"password"', "sudo_password_env": '"SESAME"'},
    "jump": {"user": "free", "jump": '"gate"'},
}


@pytest.fixture(autouse=True)
def _password(monkeypatch):
    monkeypatch.setenv("SESAME", "open sesame")


@pytest.fixture
def bring_up(foreign, wait_until):
    """Start inventories, and stop them at the end; nothing may remain on the hosts."""
    up = []

    def make(name, **fields):
        cluster = Inventory(foreign.file(name, **fields))
        up.append(cluster)
        cluster.up()
        return cluster

    yield make
    for cluster in up:
        cluster.down()
    wait_until(lambda: foreign.remains() == {}, "nothing remains")


@pytest.mark.slow(
    "the other logins differ only in what test_ssh_config.py covers", but=["sudo", "jump"]
)
@pytest.mark.parametrize(
    "login_kind",
    [pytest.param(it, marks=[pytest.mark.node_python] * (it == "sudo")) for it in LOGINS],
)
def test_all_facets_work_with_every_login(bring_up, foreign, clock_daemon, login_kind):
    cluster = bring_up(login_kind, **LOGINS[login_kind])
    assert cluster.topology.addresses == {node: foreign.address(node) for node in foreign.nodes}
    host = cluster.host("n1")
    assert host.run(["id", "-u"]).stdout == b"0\n"
    assert host.run(["cat"], stdin=b"\0x\n" * 100_000).stdout == b"\0x\n" * 100_000
    host.put(b"secret", "/root/deep/file", mode=0o600)
    assert host.get("/root/deep/file", offset=2, limit_bytes=3) == b"cre"
    with pytest.raises(RemoteError, match="there is no such file"):
        host.get("/root/nothing")
    with pytest.raises(RemoteError, match="it is not a regular file"):
        host.get("/root")
    cluster.start({node: [clock_daemon] for node in foreign.nodes})
    assert cluster.daemons.running("n2") == {"clock": True}
    assert cluster.disks.cannot_fail() is None
    burden = cluster.stress.stress("load", {"n3": StressLoad(cpu_workers=1)})
    assert burden["n3"]
    cluster.stress.heal("load")
    assert cluster.network.cannot_shape() is None
    cluster.network.shape("slow", {"n1": {"n2": PacketFault(delay_ms=20.0)}})
    cluster.network.heal("slow")
    assert cluster.dns.cannot_fail() is None
    proof = cluster.dns.fail("names", {"n1": DnsFault(address="192.0.2.9")})
    assert proof["n1"]["addresses"] == ["192.0.2.9"]
    cluster.dns.heal("names")
    proof = cluster.network.cut("cut", {"n1": frozenset({"n2"})})
    assert proof["n1"]["drops_from"] == [foreign.address("n2")]
    cluster.network.heal("cut")
    assert cluster.daemons.kill("kill", ["n2"])["n2"]["clock"]
    assert cluster.daemons.running("n2") == {"clock": False}
    cluster.daemons.heal("kill")
    assert cluster.daemons.pause("pause", ["n3"])["n3"]["clock"]
    cluster.daemons.heal("pause")
    skewed = cluster.clocks.skew("clock", {"n1": Skew(offset_ns=3600 * 10**9)})
    assert skewed["n1"]["after_ns"] - skewed["n1"]["before_ns"] > 3500 * 10**9
    assert abs(cluster.clocks.sample("n2")[0]) < 10**9
    cluster.clocks.heal("clock")
    assert cluster.hosts is None
    assert cluster.expired() == {}
    cluster.stop()
    cluster.down()
    gone = foreign.cluster.host("n1").run(["ls", "/root/deep"], check=False)
    assert gone.exit_status != 0
    cluster.down()


@pytest.mark.slow("CI pauses threads on embedded hosts, and uses the other facets through sudo")
def test_threads_are_paused_through_sudo(bring_up, tmp_path):
    require_pauses_at_its_race(bring_up("password", **LOGINS["password"]), tmp_path)


def test_keys_of_the_ssh_agent_are_used_on_request(bring_up, foreign, monkeypatch):
    socket = foreign.folder / "agent"
    with subprocess.Popen(["ssh-agent", "-D", "-a", str(socket)], stdout=subprocess.DEVNULL) as own:
        try:
            monkeypatch.setenv("SSH_AUTH_SOCK", str(socket))
            deadline = time.monotonic() + 10
            while not socket.exists():
                assert time.monotonic() < deadline
            subprocess.run(["ssh-add", "-q", str(foreign.key)], check=True)
            cluster = bring_up("agent", user="free", agent="true", key="[]")
            assert cluster.host("n2").run(["id", "-u"]).stdout == b"0\n"
            cluster.down()
            with pytest.raises(SetupError, match=r"^n1, n2, n3: there is no key to log in"):
                Inventory(foreign.file("no_agent", user="free", key="[]")).up()
        finally:
            own.terminate()


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_hosts_and_users_with_rsa_keys(bring_up, foreign):
    key = foreign.folder / "id_rsa"
    subprocess.run(["ssh-keygen", "-q", "-t", "rsa", "-N", "", "-f", str(key)], check=True)
    outside = foreign.cluster.host("n1")
    outside.put(key.with_suffix(".pub").read_bytes(), "/etc/foreign/rsa_authorized")
    script = (
        "ssh-keygen -q -t rsa -N '' -f /etc/foreign/rsa_hostkey;"
        "sed 's/2222/2223/; s/hostkey/rsa_hostkey/; s/authorized_keys$/rsa_authorized/'"
        " /etc/foreign/sshd_config > /etc/foreign/rsa_config;"
        "/usr/sbin/sshd -f /etc/foreign/rsa_config; cat /etc/foreign/rsa_hostkey.pub"
    )
    shown = outside.run(["sh", "-c", script]).stdout.decode().split()
    own = {"port": "2223", "host_key": f'"{shown[0]} {shown[1]}"'}
    cluster = bring_up("rsa", nodes={"n1": own}, key='["id_ed25519", "id_rsa"]')
    assert cluster.host("n1").run(["id", "-u"]).stdout == b"0\n"


def test_hosts_from_the_ssh_configuration(foreign, monkeypatch, capsys):
    monkeypatch.setenv("HOME", str(foreign.folder))
    (foreign.folder / ".ssh").mkdir()
    lines = [f"Host {node}\n  HostName {foreign.address(node)}" for node in (*foreign.nodes, "n4")]
    lines += ["Host n2\n  ProxyJump powerless@n4"]
    lines += [f"Host *\n  Port 2222\n  User free\n  IdentityFile {foreign.key}"]
    lines += [f"  UserKnownHostsFile {foreign.known_hosts}"]
    (foreign.folder / ".ssh" / "config").write_text("\n".join(lines))
    assert run_command(["doctor", "--cluster", "ssh:n1,n2,n3", "--json"]) == 0
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [(row["name"], row["status"]) for row in rows] == [(n, "OK") for n in foreign.nodes]


@pytest.mark.slow("other cases in CI take all its branches")
def test_disks_are_unmounted_by_down(bring_up, foreign):
    cluster = bring_up("disks")
    cluster.disks.arm()
    spec = DaemonSpec(name="d", argv=("/bin/sleep", "1000"), data_dirs=("/srv/data",))
    cluster.start({"n1": [spec]})
    proof = cluster.disks.fail("full", {"n1": DiskFault(full=True)})
    assert proof["n1"]["/srv/data"] == {"error": "ENOSPC"}
    cluster.down()
    outside = foreign.cluster.host("n1")
    assert b"/srv/data" not in outside.run(["cat", "/proc/mounts"]).stdout
    assert outside.run(["ls", "/srv"]).stdout == b""


def test_hosts_are_restored_by_down(bring_up, foreign):
    """Existing files are restored and new ones removed, even if others changed them."""
    outside = foreign.cluster.host("n1")
    outside.put(b"theirs", "/etc/motd", mode=0o640)
    outside.run(["chown", "free", "/etc/motd"])
    cluster = bring_up("left")
    host = cluster.host("n1")
    for text in (b"ours", b"ours again"):
        host.put(text, "/etc/motd")
        host.put(text, "/srv/one/two/three")
    outside.put(b"theirs", "/srv/one/kept")
    data = DaemonSpec(name="d", argv=("/bin/sleep", "1000"), data_dirs=("/srv/data/d",))
    cluster.start({"n1": [data]})
    outside.run(["touch", "/srv/data/d/file"])
    cluster.down()
    assert outside.get("/etc/motd") == b"theirs"
    assert outside.run(["stat", "-c", "%a %U", "/etc/motd"]).stdout == b"640 free\n"
    assert outside.run(["find", "/srv", "-type", "f"]).stdout == b"/srv/one/kept\n"
    assert outside.run(["pgrep", "-x", "sleep"], check=False).stdout == b""
    outside.run(["rm", "-r", "/srv/one"])


@pytest.mark.slow("other cases in CI take all its branches")
def test_restarting_daemon_is_ended_by_down(bring_up, foreign, wait_until):
    """The other daemon ends slowly, and meanwhile the first would be restarted."""
    cluster = bring_up("restarts")
    stubborn = "trap '' TERM; while :; do sleep 0.1; done"
    specs = [
        DaemonSpec(name="dead", argv=("/bin/sleep", "1000"), restarts=True),
        DaemonSpec(name="stubborn", argv=("/bin/sh", "-c", stubborn)),
    ]
    cluster.start({"n1": specs})
    outside = foreign.cluster.host("n1")
    outside.run(["pkill", "-f", "[s]leep 1000"])
    cluster.down()
    wait_until(lambda: foreign.remains() == {}, "nobody is left to start it")
    assert outside.run(["pgrep", "-x", "sleep"], check=False).stdout == b""


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_data_directory_can_be_chosen(bring_up, foreign):
    cluster = bring_up("directory", directory='"/srv/scratch"')
    cluster.host("n1").put(b"data", "/var/lib/splitbrain/raft/log")
    outside = foreign.cluster.host("n1")
    assert outside.get("/srv/scratch/splitbrain/lib/raft/log") == b"data"
    cluster.down()
    assert outside.run(["find", "/srv", "-name", "splitbrain"]).stdout == b""


def test_host_in_use_is_rejected(bring_up, foreign):
    cluster = bring_up("first")
    second = Inventory(foreign.file("second", user="free"))
    with pytest.raises(SetupError, match=r"n1, n2, n3: it is in use by the run of .*, process \d+"):
        second.up()
    second.down()
    assert cluster.daemons.running("n1") == {}
    lines = list(Inventory(foreign.file("second")).cleanup())
    assert len(lines) == 3
    assert all("it is in use by the run of" in line for line in lines)
    held = second.preflight()["n2"].problems
    assert [problem.essential for problem in held] == [True]
    cluster.host("n1").run(["test", "-e", "/run/splitbrain/lease"])


def test_limit_selects_the_first_nodes(foreign):
    path = foreign.file("limit")
    assert Inventory(path, node_count=2).topology.nodes == ("n1", "n2")
    with pytest.raises(UsageError, match=r"4 nodes are requested, and .*limit.toml has 3"):
        Inventory(path, node_count=4)


@pytest.fixture
def stopped_renewers(monkeypatch):
    """The processes that renew leases, each stopped before it can log in."""
    processes = []

    def start(hosts, log):
        processes.append(lease.start_renewing(hosts, log))
        processes[-1].send_signal(signal.SIGSTOP)
        return processes[-1]

    monkeypatch.setattr(ssh_cluster, "start_renewing", start)
    return processes


@pytest.mark.slow("other cases in CI take all its branches")
def test_hosts_are_up_only_once_their_leases_are_renewed(bring_up, stopped_renewers, monkeypatch):
    def log_in_late(host, limit_s):
        stopped_renewers[0].send_signal(signal.SIGCONT)
        return lease.await_renewal(host, limit_s)

    monkeypatch.setattr(lasting_cluster, "await_renewal", log_in_late)
    monkeypatch.setattr(ssh_cluster, "LEASE_S", 0)  # the first lease is over by then
    cluster = bring_up("late")
    for node in cluster.topology.nodes:
        deadline_s, now_s, _ = (
            cluster.host(node).run(["cat", str(LEASE), "/proc/uptime"]).stdout.split()
        )
        assert 0 < float(deadline_s) - float(now_s) <= lease.LEASE_S


@pytest.mark.usefixtures("stopped_renewers")
def test_a_lease_that_is_never_renewed_fails_the_set_up(bring_up, monkeypatch):
    monkeypatch.setattr(lasting_cluster, "_FIRST_RENEWAL_LIMIT_S", 0.1)
    with pytest.raises(SetupError, match="its lease was not renewed"):
        bring_up("never")


def test_host_is_rebooted_only_if_allowed(bring_up, foreign, clock_daemon, wait_until):
    running = foreign.cluster._running
    key = foreign.folder / "own_key"
    key.touch(mode=0o600)
    key.write_text((running.state.path / "client_key").read_text())
    nodes = {
        node: {"host_key": f'"{running.host_keys[node].public}"', "reboot": may}
        for node, may in (("n2", "true"), ("n3", "false"))
    }
    cluster = bring_up("reboot", nodes=nodes, port="22", key='"own_key"')
    assert "power" in cluster.hosts.cannot_cut_power()
    with pytest.raises(HarnessError, match="n3 may not be restarted"):
        cluster.hosts.reboot("n3")
    cluster.start({node: [clock_daemon] for node in nodes})
    cluster.network.cut("cut", {"n2": frozenset({"n3"})})
    cluster.clocks.skew("clock", {"n2": Skew(offset_ns=10**12)})
    first = running.processes["n2"].pid
    assert cluster.hosts.reboot("n2")["away_s"] > 0
    assert running.processes["n2"].pid != first
    rules = cluster.host("n2").run(["nft", "list", "ruleset"]).stdout.decode()
    assert foreign.address("n3") in rules
    assert cluster.daemons.running("n2") == {"clock": True}
    assert cluster.clocks.sample("n2")[0] > 9 * 10**11
    cluster.clocks.heal("clock")
    cluster.network.heal("cut")
    assert cluster.expired() == {}
    lease = cluster.host("n2").get("/run/splitbrain/lease")
    wait_until(lambda: cluster.host("n2").get("/run/splitbrain/lease") > lease, "it is renewed")
    cluster.down()
    foreign.cluster.host("n2").run(["/usr/sbin/sshd", "-f", "/etc/foreign/sshd_config"])


def test_the_clock_of_a_container_is_not_set_even_if_allowed(bring_up, caplog):
    """Embedded hosts are containers; they also lack the right to set the clock."""
    cluster = bring_up("real_clock", nodes={"n1": {}}, real_clock="true")
    assert isinstance(cluster.clocks, PreloadClocks)
    assert "n1 is a container, so its clock is not its own" in caplog.text
    with pytest.raises(RemoteError, match="it is a container"):
        ask(cluster.host("n1"), "wall-clock-step", {"step_ns": 0})


@pytest.mark.parametrize("login_kind", ["password", "jump"])
def test_a_shell_on_a_terminal_is_root_and_shows_no_password(bring_up, login_kind):
    host = bring_up(login_kind, **LOGINS[login_kind]).host("n1")
    request = Request("n1", ["id -u; stty size"], terminal=(30, 90, "dumb"))
    with host.session(request.on_terminal(request.argv, "python3")) as channel:
        assert channel.makefile().read() == b"0\r\n30 90\r\n"
