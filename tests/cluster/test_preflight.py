"""What `splitbrain doctor` reports about embedded hosts."""

import os
import shutil
import tempfile
from pathlib import Path

import pytest

from splitbrain.cli.doctor import Diagnosis
from splitbrain.cli.main import run_command
from splitbrain.cluster.embedded import preflight
from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.cluster.embedded.user_namespace import has_one_id
from splitbrain.core.errors import SetupError

pytestmark = pytest.mark.linux


@pytest.fixture
def without(monkeypatch):
    """Hide programs."""

    def hide(*names: str) -> None:
        real = shutil.which

        def which(name, path=None):
            return None if name in names else real(name, path=path)

        monkeypatch.setattr("splitbrain.cluster.embedded.preflight.shutil.which", which)

    return hide


def test_each_missing_item_has_a_fix(without):
    without("ip", "setpriv", "nft", "cc", "gcc", "clang")
    verdict, missing = preflight.status()
    assert verdict == "MISSING"
    table = dict(missing)
    assert table["the program ip"] == "apt-get install iproute2"
    assert table["nft, for partitions"] == "apt-get install nftables"
    assert "gcc" in table["a C compiler, for clock faults"]
    assert all("\n" not in advice and advice for advice in table.values())
    assert preflight.preflight() == missing


@pytest.mark.parametrize(
    ("verdict", "lacking", "is_enough"),
    [
        ("OK", [], True),
        ("DEGRADED", ["the right to use /dev/fuse, for faults of disks"], True),
        ("DEGRADED", ["a C compiler, for clock faults", "nft, for partitions"], False),
        ("DEGRADED", ["room at /dev/shm: 64 MB are free"], False),
        ("MISSING", ["the program ip"], False),
    ],
)
def test_doctor_says_whether_the_tutorial_works(verdict, lacking, is_enough, monkeypatch, capsys):
    missing = [(what, "") for what in lacking]
    diagnoses = [
        Diagnosis("embedded", verdict, missing, is_cluster=True),
        Diagnosis("vagrant", "OK", is_cluster=True),
    ]
    monkeypatch.setattr("splitbrain.cli.doctor.examine", lambda _: diagnoses)
    monkeypatch.setattr("splitbrain.cli.doctor.leave_program_network", lambda: None)
    run_command(["doctor"])
    assert ("enough for the tutorial" in capsys.readouterr().out) == is_enough


ONE_USER = pytest.mark.skipif(has_one_id(), reason="hosts without further users lack something")


@ONE_USER
@pytest.mark.embedded
def test_missing_optional_items_degrade(without):
    without("nft")
    assert preflight.status() == (
        "DEGRADED",
        [("nft, for partitions", "apt-get install nftables")],
    )


@ONE_USER
@pytest.mark.embedded
@pytest.mark.alone("it looks at the mounts and probes of the whole machine")
def test_complete_machine_is_ok_and_unchanged():
    mounts = Path("/proc/mounts").read_text()
    assert preflight.status() == ("OK", [])
    assert not list(Path(tempfile.gettempdir()).glob("splitbrain-probe-*"))
    assert Path("/proc/mounts").read_text() == mounts


@pytest.mark.embedded
def test_low_memory_is_reported_with_a_fix(monkeypatch):
    monkeypatch.setattr(preflight, "_room_mb", lambda: 64)
    table = dict(preflight.preflight())
    assert table["room at /dev/shm: 64 MB are free"] == "mount -o remount,size=2g /dev/shm"


def test_missing_root_and_user_namespaces_are_reported(monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(preflight, "works", lambda: False)
    verdict, missing = preflight.status()
    assert verdict == "MISSING"
    assert missing[0][0].startswith("root, or user namespaces for ordinary users")
    with pytest.raises(SetupError, match="embedded hosts need root, or a user namespace"):
        Embedded(node_count=1).up()


def test_kernel_refusals_are_reported(monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 0)
    monkeypatch.setattr(preflight, "_has", lambda _: True)
    monkeypatch.setattr(preflight.Path, "is_file", lambda _: True)
    monkeypatch.setattr(preflight, "_works", lambda script, *_: "overlay" not in script)
    verdict, missing = preflight.status()
    assert verdict == "MISSING"
    assert ("the overlay file system", "modprobe overlay") in missing


@pytest.mark.embedded
def test_missing_facets_have_a_reason(monkeypatch, clock_daemon):
    def refuse():
        raise SetupError("there is no C compiler")

    monkeypatch.setattr("splitbrain.cluster.embedded.cluster.clock_libraries", refuse)
    monkeypatch.setattr("splitbrain.cluster.embedded.cluster.nft_reason", lambda: "there is no nft")
    cluster = Embedded(node_count=1)
    with cluster.entered():
        try:
            cluster.up()
            assert (cluster.network, cluster.clocks) == (None, None)
            assert cluster.network_reason == "there is no nft"
            assert cluster.clocks_reason == "there is no C compiler"
            cluster.start({"n1": [clock_daemon]})
            assert cluster.daemons.running("n1") == {"clock": True}
            log = cluster.host("n1").get(cluster.log_paths("n1", clock_daemon)[0])
            assert log == b"ready\n"
            cluster.hosts.reboot("n1")
            assert cluster.daemons.running("n1") == {"clock": True}
        finally:
            cluster.down()
