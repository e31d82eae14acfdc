"""With --attach, services under real systemd and supervisord come back, and neighbours live on."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from splitbrain.cluster.inventory.attached import AttachedDaemons
from splitbrain.cluster.packages import install_on
from splitbrain.cluster.vagrant.cluster import Vagrant
from splitbrain.core.errors import HarnessError
from splitbrain.core.system import DaemonSpec

pytestmark = [pytest.mark.vagrant, pytest.mark.timeout(1800)]

SERVER = """#!/usr/bin/perl
use Socket;
$SIG{TERM} = sub { exit 0 };
socket(S, PF_INET, SOCK_STREAM, 0); setsockopt(S, SOL_SOCKET, SO_REUSEADDR, 1);
bind(S, sockaddr_in($ARGV[0], INADDR_ANY)) and listen(S, 9) or die;
while (accept(my $client, S)) { push @held, $client }
"""
SUPERVISORD = """[supervisord]
logfile=/run/supervisord.log
pidfile=/run/supervisord.pid
[unix_http_server]
file=/run/case.sock
[rpcinterface:supervisor]
supervisor.rpcinterface_factory=supervisor.rpcinterface:make_main_rpcinterface
[supervisorctl]
serverurl=unix:///run/case.sock
[program:db]
command=/opt/server 8004
autorestart=false
[program:neighbour]
command=/opt/server 8000
"""
SERVICES = {
    "slice": "/opt/server 8001\nSlice=db-fast.slice",
    # Like npm, it ends after its server.
    "wrapper": "perl -e 'system(q(/opt/server 8002)); sleep 8'",
    # Like Patroni, it starts the server again, and is not its parent.
    "watcher": "perl -e 'while (1) { qx(setsid -f /opt/server 8003); sleep 8 }'",
    "supervisord": "supervisord -n -c /opt/supervisord.conf",
}
IN_SCOPE = "setsid -f systemd-run --scope /opt/server 8005 >/dev/null 2>&1"
BY_HAND = "setsid -f /opt/server 8006 >/dev/null 2>&1"
PORTS = {name: port for port, name in enumerate((*SERVICES, "scope", "by-hand"), start=8001)}


def pid_at(host, port):
    return host.run(
        ("pgrep", "-fx", f"/usr/bin/perl /opt/server {port}"), check=False
    ).stdout.split()


@pytest.fixture(scope="module")
def with_supervisor(fleet):
    """Installs supervisor from a thread, as a run does: downloads use the main thread's network."""

    def install():
        cluster = Vagrant(node_count=3)
        with cluster.entered():
            try:
                cluster.up()
                install_on({"n1": cluster.host("n1")}, ["supervisor"], download=True)
            finally:
                cluster.down()

    with ThreadPoolExecutor(1) as thread:
        thread.submit(install).result()


@pytest.fixture
def host(with_supervisor, three, patiently):
    host = three.host("n1")
    host.put(SERVER.encode(), "/opt/server", mode=0o755)
    host.put(SUPERVISORD.encode(), "/opt/supervisord.conf")
    units = [f"case-{name}.service" for name in SERVICES]
    for unit, command in zip(units, SERVICES.values(), strict=True):
        host.put(f"[Service]\nExecStart={command}\n".encode(), f"/run/systemd/system/{unit}")
    host.run(("systemctl", "start", *units), timeout_s=120)
    host.run(("sh", "-c", f"{IN_SCOPE}; {BY_HAND}"))
    patiently(lambda: pid_at(host, 8000), "supervisord runs", 180)
    yield host
    host.run(("systemctl", "stop", *units), timeout_s=120)
    host.run(("kill", *map(bytes.decode, pid_at(host, "800."))), check=False)


@pytest.mark.slow("CI has a suite on our machines, and attached hunts on embedded hosts")
def test_killed_services_come_back_and_nothing_else_is_touched(three, host):
    addresses = {"n1": three.topology.addresses["n1"]}
    daemons = AttachedDaemons(three.host, addresses, {"n1": None}, asks_managers=True)
    specs = [
        DaemonSpec(
            name=name,
            argv=(),
            ready_port=port,
            ready_timeout_s=150,
            start=IN_SCOPE if name == "scope" else None,
        )
        for name, port in PORTS.items()
    ]
    daemons.start({"n1": specs})
    with pytest.raises(HarnessError, match=r"no service manager would start by-hand.*start="):
        daemons.kill("refused", ["n1"], daemon="by-hand")
    for name in (*SERVICES, "scope"):
        before, own = {*pid_at(host, "800.")}, {*pid_at(host, PORTS[name])}
        daemons.kill(name, ["n1"], daemon=name)
        daemons.heal(name)
        after = {*pid_at(host, "800.")}
        assert (len(after), before - after) == (len(PORTS) + 1, own), name
