"""A run with faults on virtual machines, and the box's boot loader."""

import json
import subprocess
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest
from cluster.vagrant.box_machines import run_in_box

from splitbrain.cluster.vagrant.box import cached_box, copy_files, ensure_box
from splitbrain.cluster.vagrant.fleet import Fleet
from splitbrain.cluster.vagrant.libvirt_host import LibvirtHost
from splitbrain.cluster.vagrant.settings import choose, read_settings
from splitbrain.cluster.vagrant.vagrant_command import Vagrant
from splitbrain.core.effects import Effect
from splitbrain.core.fault import After
from splitbrain.core.fault_history import fault_lives
from splitbrain.pytest_plugin import Runner
from splitbrain.releases.architecture import architecture
from splitbrain.system_under_test.schedules import fault, schedule

pytestmark = [pytest.mark.vagrant, pytest.mark.timeout(1800)]

OVF = "{http://schemas.dmtf.org/ovf/envelope/1}"
USERS_FILE = Path(__file__).with_name("users_file.py")
# No fault touches the majority or the leader, so the verdict needs no election in time.
FAULTS = schedule(
    fault("cut", "partition", 3.0, 10.0, "one-follower"),
    fault("own", f"{USERS_FILE}:Freeze", After("cut", 1.0), 3.0, {"same": "cut"}),
    fault("future", "clock", After("cut", 1.0, healed=True), 5.0, "one", shape="jump", offset_s=60),
)


@pytest.fixture
def virtualbox_box(state_folder: Path) -> Path:
    settings = read_settings(1)
    cache, suite = settings.cache, choose(settings).suite
    ensure_box(cache, copy_files(cache / "vagrant"), cache / "box.log", print, suite)
    return cached_box(cache, suite, "virtualbox")


def test_raft_is_valid_under_faults(fleet: Fleet, tmp_path: Path) -> None:
    nodes = len(fleet.settings.nodes)
    run = Runner(cluster="vagrant", store=tmp_path, seed=1).run(
        system="raft",
        schedule=FAULTS,
        nodes=nodes,
        time_limit_s=37,
        checker=[f"{USERS_FILE}:Answered"],
    )
    assert run.valid, run.explanation
    lives = fault_lives(run.result.evidence.faults)
    assert {life.id for life in lives if life.took_hold} == {"cut", "own", "future"}
    assert lives[1].hit(Effect.PAUSES_PROCESS) == {*lives[0].nodes}
    assert run.result.verdicts["answered"].stats["count"] > 0


def test_vagrant_accepts_the_box_for_virtualbox(virtualbox_box: Path, tmp_path: Path) -> None:
    (tmp_path / "project").mkdir()
    home = {"VAGRANT_HOME": str(tmp_path / "home")}
    vagrant = Vagrant(tmp_path / "project", LibvirtHost(), home, "virtualbox")
    vagrant.add_box("some", virtualbox_box.as_uri())
    assert vagrant.boxes() == {"some"}
    description = next((tmp_path / "home").rglob("box.ovf"))
    named = {item.tag: item.attrib for item in ET.parse(description).iter()}
    disk = description.with_name(named[f"{OVF}File"][f"{OVF}href"])
    about = json.loads(subprocess.check_output(("qemu-img", "info", "--output=json", disk)))
    assert about["virtual-size"] == int(named[f"{OVF}Disk"][f"{OVF}capacity"])
    assert about["format-specific"]["data"]["create-type"] == "streamOptimized"
    assert disk.read_bytes()[-512:] == bytes(512), "VirtualBox needs the end of the stream"


def test_disk_for_virtualbox_boots_on_the_same_kind_of_hardware(
    virtualbox_box: Path, tmp_path: Path
) -> None:
    """QEMU stands in: the same firmware and disk controller, and a virtio card behind NAT."""
    assert run_in_box(virtualbox_box, architecture(), tmp_path, "sudo id -u") == "0\n"
