"""What a run infers of a system that declares neither its leader nor its data."""

from dataclasses import replace
from fnmatch import fnmatch
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.cluster.agent import paths
from splitbrain.cluster.agent.files.data_finder import place_of
from splitbrain.cluster.agent.files.data_names import pattern_of
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.core.facets import FileCorruption, FileTrap
from splitbrain.core.observed import Observed
from splitbrain.core.run import Plan
from splitbrain.core.system import DaemonSpec, System
from splitbrain.engine.controller.evidence.leader_guess import find_hub
from splitbrain.engine.controller.evidence.observer import Observer
from splitbrain.engine.controller.faults.testbed import make_testbed
from splitbrain.util.polling import tries

PLAN = Plan(system="own", workload="register", observes=True)
SYSTEM = System()
DAEMON = """
import itertools, os, socket, sys, time
wal = f"var/lib/own-{socket.gethostname()}/wal"
os.makedirs(wal)
print("ready", flush=True)
for number in itertools.count():
    for name in (f"{wal}/{number // 9}.log", "/var/lib/own.new", "/tmp/noise", "/opt/own.log"):
        with open(name, "a") as file:
            file.write("12:00:00 alive" if "opt" in name else "data")
    os.rename("/var/lib/own.new", "/var/lib/own.json")
    for peer in sys.argv[1:]:
        socket.socket(type=socket.SOCK_DGRAM).sendto(b"beat", (peer, 7000))
    time.sleep(0.02)
"""


def test_only_a_node_that_stands_out_is_the_hub() -> None:
    star = {"a": {"b": (50, 900)}, "b": {"a": (50, 900), "c": (9, 90)}, "c": {"b": (9, 90)}}
    assert find_hub(star, former="a") == "b"
    assert find_hub({node: dict.fromkeys("abc", (50, 900)) for node in "abc"}) is None
    assert find_hub({"a": {}, "b": {}}) is None
    pair = {"a": {"b": (50, 5000)}, "b": {"a": (50, 900)}, "c": {}}
    assert (find_hub(pair, former="c"), find_hub(pair, former="a")) == ("b", "a")


@pytest.mark.parametrize(("leader", "follower"), [("n2", "n3"), ("n3", "n2"), ("n2", "n1")])
@pytest.mark.parametrize(("order_bytes", "reply_bytes"), [(90, 60), (60, 90)])
def test_of_two_nodes_the_one_leads_that_talks_like_the_last_leader(
    leader, follower, order_bytes, reply_bytes
) -> None:
    cluster = catalog.cluster("sim", node_count=3)
    running = ["n1", "n2", "n3"]  # the first one leads

    def observe(node, request):
        leads = node == running[0]
        size = reply_bytes if leads else order_bytes
        peers = running[1:] if leads else running[:1]
        addresses = [cluster.topology.addresses[peer] for peer in peers]
        return {
            "runs": node in running,
            "data_dirs": {},
            "heard": {address: [5, 5 * size] for address in addresses},
            "sizes": {address: [[size, 5]] for address in addresses},
        }

    cluster.observe = observe
    hub = Observer(PLAN, cluster).add_leader_guesses(make_testbed(SYSTEM, cluster)).hub
    assert any(hub() == "n1" for _ in tries(5))
    running = [leader, follower]
    assert any(hub() == leader for _ in tries(5))


def test_without_observations_each_node_has_its_turn_and_a_declared_leader_wins() -> None:
    cluster = catalog.cluster("sim", node_count=3)
    observer, plain = Observer(PLAN, cluster), make_testbed(SYSTEM, cluster)
    observer.begin({})
    primaries = observer.add_leader_guesses(plain).primaries
    assert sorted(primaries() for _ in range(3)) == [("n1",), ("n2",), ("n3",)]
    observed = observer.end()
    assert (observed.traffic_shows_leader, bool(observed.reason)) == (False, True)
    declared = replace(plain, primaries=lambda: ("n2",))
    assert observer.add_leader_guesses(declared) is declared


@pytest.mark.parametrize(
    ("name", "pattern"),
    [
        ("wal/000000000000000a-00000000000f12ab.wal", "wal/*.wal"),
        ("snapshots/2-81-1700000.tmp/state.bin", "snapshots/*/state.bin"),
        ("tmpx_kqzwab", "tmp*"),
        ("vote.Xk3fQz", "vote.*"),
        ("currentEpoch.tmp", "currentEpoch.tmp"),
        ("raft.db", "raft.db"),
        ("0017", "[0-9]*"),
        ("log/0001-0017", "log/[0-9]*"),
        ("tmp/3f2a9c1e-aaef-4bcd-beba-0123456789ab.part", "tmp/*.part"),
        ("tmp/ff2a9c1e-aaef-4bcd-beba-0123456789ab", "tmp/[0-9a-f][0-9a-f]*"),
        ("vote.kqZwab", "vote.*"),
        ("vote.backup", "vote.backup"),
    ],
)
def test_numbers_and_random_parts_of_names_are_generalised(name: str, pattern: str) -> None:
    assert pattern_of(name) == pattern
    assert fnmatch(name, pattern)


def test_a_folder_with_programs_or_older_files_is_no_data_folder(tmp_path: Path) -> None:
    file = tmp_path / "data/wal/log.bin"
    file.parent.mkdir(parents=True)
    file.write_text("data")
    (tmp_path / "server").write_text("#!/bin/sh")
    later_s = file.stat().st_ctime + 1
    assert place_of(file, 0, 0) == f"{tmp_path}/data"
    assert place_of(file, 0, later_s) == f"{tmp_path}/data/wal"
    assert place_of(file, later_s, later_s) == f"{file}*"


def test_observations_add_up() -> None:
    first = Observed(data_dirs={"d": ("/a/b",)}, guesses={"peers": 1})
    second = Observed(data_dirs={"d": ("/a",)}, guesses={"peers": 2})
    assert first.merged(second) == Observed(data_dirs={"d": ("/a",)}, guesses={"peers": 3})


def test_lasting_hosts_forget_old_guesses_and_need_a_declaration_for_disk_faults() -> None:
    created = Observed(data_dirs={"d": ("/data/db",)}, on_lasting_hosts=True)
    known = Observed(data_dirs={"d": ("/data",)}).merged(created)
    assert (known.data_dirs, known.has_directory) == (created.data_dirs, False)
    known = known.merged(Observed(declared=("d",), on_lasting_hosts=True))
    assert (known.data_dirs, known.has_directory) == ({}, True)


@pytest.mark.embedded
@pytest.mark.node_python
def test_the_hub_and_the_data_are_found_and_faults_act_on_them() -> None:
    cluster = Embedded(node_count=2)
    with cluster.entered():
        try:
            cluster.up()
            argv = ("/usr/bin/python3", "-ISc", DAEMON)
            specs = {
                node: [DaemonSpec(name="own", argv=(*argv, *peers), ready_line="ready")]
                for node, peers in {"n1": (), "n2": (cluster.topology.addresses["n1"],)}.items()
            }
            cluster.start(specs)
            observer = Observer(PLAN, cluster)
            observer.begin(specs)
            hub = observer.add_leader_guesses(make_testbed(SYSTEM, cluster)).hub
            assert any(hub() == "n2" for _ in tries(30))
            cluster.network.cut("cut", {"n1": frozenset({"n2"})})
            assert any(hub() is None for _ in tries(30))

            def output(file: str) -> bytes:
                return cluster.host("n1").run(("cat", file), check=False).stdout

            found = str(paths.FOUND_DATA)
            assert any(b"own*" in output(found) and b"own-n1" in output(found) for _ in tries(30))
            trap = FileTrap(daemon="own", call="write", files="own.new", after=True)
            held = (cluster.data_files.trap("it", ["n1"], trap, 0)["n1"] for _ in tries(30))
            assert {"call": "write", "file": "own.new"} in held
            assert output("/var/lib/own.new") == b"data"
            damage = cluster.disks.corrupt({"n1": FileCorruption(what="bitflip", files="*.json")})
            assert damage["n1"]["file"] == "/var/lib/own.json"
            observed = observer.end()
        finally:
            cluster.down()
    assert observed.data_dirs == {"own": ("/var/lib/own*", "/var/lib/own-{node}")}
