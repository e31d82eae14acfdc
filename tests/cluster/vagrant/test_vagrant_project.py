"""`--cluster vagrant:DIR` without virtual machines: scripts stand in for Vagrant and VirtualBox."""

import contextlib
import os
import select
import socket
import socketserver
import subprocess
import threading
from ipaddress import IPv4Address
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.cli.main import run_command
from splitbrain.cluster.clocks import PreloadClocks
from splitbrain.cluster.vagrant import private_network
from splitbrain.cluster.vagrant.box import packaged_file
from splitbrain.cluster.vagrant.private_network import choose_peer_addresses, parse_addresses
from splitbrain.cluster.vagrant.project import open_project, select_machines
from splitbrain.core.errors import HarnessError, SetupError, UsageError
from splitbrain.engine.controller.faults.episode_player import without_time_limit
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.search.hunt.plans import make_base_plans
from splitbrain.search.hunt.seeded_plan import vary_plan_by_seed

STATES = {"db1": "running", "db2": "poweroff", "web": "not_created"}
# It answers with the file that is named like the command, in the folder where it runs.
STAND_IN = """#!/bin/sh
echo "${0##*/} $*" >>"${0%/*}/calls"
echo "what, the Vagrantfile prints"
[ ! -f "$1.fails" ] || { cat "$1.fails"; exit 1; }
[ ! -f "$1" ] || cat "$1"
"""


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A project with three machines of VirtualBox."""
    project = tmp_path / "my lab"
    status = ""
    for name, state in STATES.items():
        record = project / ".vagrant/machines" / name / "virtualbox"
        record.mkdir(parents=True)
        (record / "id").write_text(f"uuid-{name}")
        status += f"1,{name},provider-name,virtualbox\n1,{name},state,{state}\n"
    (project / "status").write_text(status)
    (project / "Vagrantfile").touch()
    for program in ("vagrant", "VBoxManage"):
        (tmp_path / program).write_text(STAND_IN)
        (tmp_path / program).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    return project


def calls(folder: Path) -> list[str]:
    return (folder.parent / "calls").read_text().splitlines()


@pytest.mark.parametrize(
    ("suffix", "nodes"),
    [("", tuple(STATES)), ("/Vagrantfile", tuple(STATES)), (":web,db1", ("web", "db1"))],
)
def test_a_plan_has_the_selected_machines_and_starts_none(folder, suffix, nodes):
    plan = make_plan(PlanOptions(cluster=f"vagrant:{folder}{suffix}", nemeses=("power",)))
    assert prepare(plan).experiment.cluster.topology.nodes == nodes
    assert calls(folder) == ["vagrant status --machine-readable"]


@pytest.mark.parametrize(
    ("suffix", "said"),
    [
        (":db9", "no machine 'db9'; choose among db1, db2, web"),
        ("/.vagrant", "there is no Vagrantfile in"),
        (":db1", "2 nodes are requested, .* use --nodes 1"),
    ],
)
def test_a_wrong_selection_is_refused(folder, suffix, said):
    with pytest.raises(UsageError, match=said):
        catalog.cluster(f"vagrant:{folder}{suffix}", node_count=2)


def test_the_load_on_a_provisioned_service_can_outlast_a_slow_boot(folder):
    options = PlanOptions(cluster=f"vagrant:{folder}", cluster_options={"attach": True})
    experiment = prepare(make_plan(options)).experiment
    load = experiment.workload.main(experiment.load)
    assert experiment.overtime is not None
    assert without_time_limit(load, experiment.load.time_limit_s) is not load


@pytest.mark.vagrant
def test_vagrant_reports_which_machines_it_does_not_start_by_itself(tmp_path):
    lines = ['config.vm.define "db"', 'config.vm.define "spare", autostart: false']
    (tmp_path / "theirs").write_text(
        "\n".join(['Vagrant.configure("2") do |config|', *lines, "end"])
    )
    environment = {
        "VAGRANT_HOME": str(tmp_path / "home"),
        "VAGRANT_VAGRANTFILE": packaged_file("list-spare-machines.rb"),
        "SPLITBRAIN_LISTED_VAGRANTFILE": str(tmp_path / "theirs"),
    }
    argv = ("vagrant", "validate", "--ignore-provider")
    done = subprocess.run(
        argv,
        cwd=tmp_path,
        env=os.environ | environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert {line for line in done.stdout.split() if "autostart" in line} == {
        "0,spare,autostart,false"
    }, done.stderr


def test_a_spare_machine_is_a_node_only_if_it_is_named(folder):
    with (folder / "status").open("a") as status:
        status.write("0,web,autostart,false\n")
    assert select_machines(f"vagrant:{folder}")[1] == ("db1", "db2")
    assert select_machines(f"vagrant:{folder}:db1,web")[1] == ("db1", "web")


def test_the_commands_for_machines_know_those_of_the_project(folder, monkeypatch, capsys):
    monkeypatch.chdir(folder)
    assert run_command(["cluster", "status"]) == 0
    printed = capsys.readouterr().out
    assert "db1  virtualbox  running\ndb2  virtualbox  poweroff\n" in printed
    assert "there are no machines" not in printed
    assert run_command(["cluster", "destroy"]) == 0
    assert "use: splitbrain cluster vagrant destroy" in capsys.readouterr().out
    assert calls(folder) == ["vagrant status --machine-readable"]


def test_a_first_boot_shows_the_last_line_of_vagrant_and_its_log(folder):
    (folder / "up.fails").write_text("==> db2: Booting VM...\n    db2: compiling the server\n")
    cluster = catalog.cluster(f"vagrant:{folder}", node_count=2)
    with pytest.raises(SetupError):
        cluster.up()
    line, _, log = cluster.current_step().partition(" (")
    assert line == "vagrant up: db2: compiling the server"
    assert "Booting VM" in Path(log.removesuffix(")")).read_text()


def test_an_error_in_the_vagrantfile_is_shown(folder):
    (folder / "status.fails").write_text(r"1,,error-exit,Syntax,line 3%!(VAGRANT_COMMA)\nno end")
    with pytest.raises(SetupError, match="vagrant status failed: line 3, no end; its output"):
        catalog.node_count_of(f"vagrant:{folder}")


def test_a_failed_provisioner_is_not_skipped_by_a_second_attempt(folder):
    (folder / "up.fails").write_text("db2: no such package\n")
    with pytest.raises(SetupError, match=r"no such package.*vagrant up --provision"):
        catalog.cluster(f"vagrant:{folder}", node_count=2).up()
    assert calls(folder)[1:] == ["vagrant up --no-destroy-on-error db2"]


@pytest.mark.parametrize("command", ["doctor", "cleanup"])
def test_doctor_and_cleanup_start_no_machine(folder, capsys, command):
    assert run_command([command, "--cluster", f"vagrant:{folder}:db2,web"]) == 0
    assert "it is poweroff" in capsys.readouterr().out
    assert len(calls(folder)) == 1


def test_power_is_cut_by_the_id_of_a_machine(folder):
    open_project(str(folder)).power(["db1", "db2"]).cut_power(["db2"])
    assert calls(folder)[-1] == "VBoxManage controlvm uuid-db2 poweroff"


def test_a_hunt_isolates_drivers_and_asks_for_no_more_machines_than_there_are(folder, repository):
    system = folder / "crashing.py"
    example = (repository / "examples/vagrant/kv.py").read_text()
    system.write_text(f"{example}\n    driver_may_crash = True\n")
    (plan,) = make_base_plans(
        PlanOptions(cluster=f"vagrant:{folder}", system=str(system)), ["register"]
    )
    assert plan.client_processes == 2
    assert max(vary_plan_by_seed(plan, seed).node_count for seed in range(20)) == 3


def test_built_in_machines_that_are_too_small_are_not_started(folder, monkeypatch):
    monkeypatch.setenv("SPLITBRAIN_PROVIDER", "virtualbox")
    cluster = catalog.cluster("vagrant", node_count=3)
    cluster.require_memory(400)
    with pytest.raises(SetupError, match=r"256 MB .* export SPLITBRAIN_MEMORY_MB=768"):
        cluster.up()


NAT, DOCKER = "10.0.2.15/24 dynamic", "172.17.0.1/16"
MANAGEMENT, BRIDGED = "192.168.121.#/24 dynamic", "192.168.1.#/24 dynamic"
PRIVATE, INTERNAL = "192.168.57.#/24", "10.9.9.#/24"


def chosen_addresses(monkeypatch, networks, count=2):
    """Return the peer addresses of machines with these networks; the first is for logging in."""
    monkeypatch.setattr(
        private_network, "controller_is_in", lambda network, _: str(network) != "10.9.9.0/24"
    )
    machines = {}
    for number in map(str, range(11, 11 + count)):
        own = [network.replace("#", number) for network in networks]
        arrival = own[0].partition("/")[0]
        lines = [f"10.0.2.2 5000 {arrival} 22", *(f"2: eth0    inet {text}" for text in own)]
        login = "127.0.0.1" if networks[0] == NAT else arrival
        machines[number] = parse_addresses("\n".join(lines), login)
    return list(choose_peer_addresses(machines).values())


@pytest.mark.parametrize(
    ("networks", "prefix"),
    [
        ((NAT, DOCKER, PRIVATE), "192.168.57"),
        ((NAT, BRIDGED, PRIVATE), "192.168.57"),
        ((NAT, INTERNAL, PRIVATE), "192.168.57"),
        ((MANAGEMENT, f"{PRIVATE} dynamic"), "192.168.57"),
        ((MANAGEMENT, DOCKER), "192.168.121"),
    ],
)
def test_the_private_network_is_found(monkeypatch, networks, prefix):
    assert chosen_addresses(monkeypatch, networks) == [f"{prefix}.11", f"{prefix}.12"]


@pytest.mark.parametrize(
    ("networks", "count", "said"),
    [
        ((NAT,), 1, "there is no private network"),
        ((NAT, DOCKER), 2, "there is no private network"),
        ((NAT, INTERNAL), 2, "cannot reach the machines' network 10.9.9.0/24"),
    ],
)
def test_machines_that_clients_cannot_reach_are_refused(monkeypatch, networks, count, said):
    with pytest.raises(SetupError, match=f'{said}.*"private_network"'):
        chosen_addresses(monkeypatch, networks, count)


@contextlib.contextmanager
def forwarded(target):
    """Yield a port of 127.0.0.1 that leads to a target, as VirtualBox's do."""

    def relay(client, *_):
        with contextlib.suppress(OSError), socket.create_connection(target) as guest:
            other = {client: guest, guest: client}
            while True:
                sender = select.select(other, [], [])[0][0]
                if not (data := sender.recv(65536)):
                    return
                other[sender].sendall(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), relay) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


@pytest.mark.embedded
def test_machines_behind_forwarded_ports_are_entered_and_checked(foreign, folder):
    """Embedded hosts stand in. They are containers, so clocks and reboots must spare us."""
    nodes = {"db1": "n1", "db2": "n2"}
    with contextlib.ExitStack() as stack:
        config = ""
        for name, node in nodes.items():
            behind_nat = str(IPv4Address(foreign.address(node)) + 100)
            foreign.cluster.host(node).run(["ip", "address", "add", behind_nat, "dev", "eth0"])
            port = stack.enter_context(forwarded((behind_nat, 2222)))
            config += rf"1,{name},ssh-config,Host {name}\n HostName 127.0.0.1\n Port {port}\n"
            config += rf' User free\n UserKnownHostsFile /dev/null\n IdentityFile "{foreign.key}"'
            config += "\n"
        (folder / "ssh-config").write_text(config)
        cluster = catalog.cluster(f"vagrant:{folder}", node_count=2)
        cluster.reach()
        assert cluster.topology.addresses == {name: foreign.address(nodes[name]) for name in nodes}
        assert list(cluster.examine()) == [("db1", "OK", []), ("db2", "OK", [])]
        try:
            cluster.up()
            assert isinstance(cluster.clocks, PreloadClocks)
            assert cluster.hosts is None
            assert "is a container, and is not rebooted" in cluster.hosts_reason
            with pytest.raises(HarnessError, match="db1 is a container"):
                cluster.reboot("db1")
        finally:
            cluster.down()
        cluster.require_memory(2**30)
        (problem,) = cluster.preflight()["db1"].problems
        assert "MB of memory, too little" in problem.what
        assert "vagrant reload" in problem.advice
        cluster.reach()
    assert [call.split()[1] for call in calls(folder)] == ["status", "up", "ssh-config"]
