"""Boxes, sudo and providers, with scripts in place of the programs that are called."""

import os
import platform
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain.cli import doctor
from splitbrain.cluster.embedded import preflight as embedded
from splitbrain.cluster.vagrant import fleet, preflight, settings, software
from splitbrain.cluster.vagrant.access import ROSTER, Entrance, Roster, write_roster
from splitbrain.cluster.vagrant.box import cached_box, ensure_box
from splitbrain.cluster.vagrant.libvirt_host import LibvirtHost
from splitbrain.cluster.vagrant.machines import VirtualBox
from splitbrain.cluster.vagrant.settings import choose, read_settings
from splitbrain.cluster.vagrant.vagrant_command import Vagrant
from splitbrain.core.errors import SetupError

pytestmark = pytest.mark.linux

Program = Callable[[str, str], None]


@pytest.fixture(autouse=True)
def program(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Program:
    """A machine with systemd whose programs do nothing, but note their calls in `calls`."""
    (tmp_path / "bin").mkdir()
    for name in [name for name in os.environ if name.startswith("SPLITBRAIN_")]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("PATH", f"{tmp_path / 'bin'}:{os.environ['PATH']}")
    monkeypatch.setenv("SPLITBRAIN_VAGRANT_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(settings, "systemd_runs", lambda: True)
    monkeypatch.setattr(platform, "machine", lambda: "x86_64")
    monkeypatch.setattr(software, "has_plugin", lambda: True)
    monkeypatch.setattr(preflight, "_check_disk_space", lambda *_: [])

    def write(name: str, code: str) -> None:
        file = tmp_path / "bin" / name
        file.write_text(f'#!/bin/sh\necho "{name} $*" >>{tmp_path}/calls\n{code}\n')
        file.chmod(0o755)

    for name in ("vagrant", "virsh", "qemu-system-x86_64", "qemu-img", "dnsmasq", "debootstrap"):
        write(name, "")
    for name in ("mkfs.ext4", "apt-get", "sudo", "ip", "ifconfig", "virtlogd"):
        write(name, "")
    for name in ("docker", "podman"):
        write(name, "exit 1")
    return write


def missing() -> list[str]:
    asked = read_settings(3)
    return [what for what, _ in preflight.find_missing(asked, choose(asked))]


def test_sudo_is_needed_only_until_the_box_is_built(program, monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert missing() == []
    program("sudo", "echo 'Sorry, user alice may not run sudo' >&2; exit 1")
    assert missing() == ["sudo, once, for building the box"]
    asked = read_settings(3)
    asked.cache.mkdir(parents=True)
    cached_box(asked.cache, choose(asked).suite).touch()
    assert missing() == []


def test_user_is_told_what_sudo_is_for_and_asked_once(program, tmp_path, monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    program("sudo", '[ "$1" != -n ] || exit 0; while [ "$1" != env ]; do shift; done; exec "$@"')
    (tmp_path / "box").mkdir()
    (tmp_path / "box/build.sh").write_text('echo "$SPLITBRAIN_BOX_SUITE" >"$1"')
    old = tmp_path / "bookworm-0123456789ab.box"
    old.touch()
    said = []
    for _ in range(2):
        box = ensure_box(tmp_path, tmp_path, tmp_path / "log", said.append, "trixie")
    assert box.read_text() == "trixie\n"
    assert not old.exists()
    assert said.count("sudo is needed once, to build the box with debootstrap") == 1
    probe, call = (tmp_path / "calls").read_text().splitlines()
    assert probe == "sudo -n true"
    assert "password for %p, to build the box" in call


def test_other_processors_need_another_box(program, monkeypatch):
    monkeypatch.setattr(platform, "machine", lambda: "arm64")
    program("qemu-system-aarch64", "")
    assert missing() == []
    monkeypatch.setattr(platform, "machine", lambda: "s390x")
    program("qemu-system-s390x", "")
    assert missing() == ["a box for this processor, s390x: the built one is for x86-64 or ARM"]
    monkeypatch.setenv("SPLITBRAIN_BOX", "https://boxes.invalid/s390x.box")
    assert missing() == []


def test_box_may_be_a_file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SPLITBRAIN_BOX", "my own.box")
    assert missing() == [f"the box '{tmp_path}/my own.box', which is no readable file"]
    (tmp_path / "my own.box").touch()
    assert missing() == []
    assert choose(read_settings(3)).box_name == settings.GIVEN_BOX


def test_machines_of_somebody_else_are_seen(program):
    program("virsh", 'case "$*" in *list*) echo work; echo splitbrain_n1;; esac')
    assert missing()[0].startswith("the names splitbrain_n1, which")


@pytest.mark.parametrize(
    ("version", "lacks"),
    [
        ("7.0.20r163906", []),
        ("7.1.4r165100", ["a Vagrant that knows VirtualBox 7.1"]),
        ("WARNING: The vboxdrv kernel module is not loaded.", ["VirtualBox's kernel module"]),
    ],
)
def test_vagrant_must_know_virtualbox(program, tmp_path, monkeypatch, version, lacks):
    gem = tmp_path / "usr/share/rubygems-integration/all/gems/vagrant-2.3.4"
    (gem / "plugins/providers/virtualbox/driver").mkdir(parents=True)
    (gem / "plugins/providers/virtualbox/driver/version_7_0.rb").touch()
    monkeypatch.setattr(software, "_ROOT", tmp_path)
    monkeypatch.setenv("SPLITBRAIN_PROVIDER", "virtualbox")
    program("VBoxManage", f"echo '{version}'")
    assert missing() == lacks


def test_virtualbox_of_windows_is_named_as_unusable(program, monkeypatch):
    program("VBoxManage.exe", "")
    monkeypatch.setattr(settings, "has_program", lambda _: False)
    assert "cannot use the VBoxManage.exe of Windows" in missing()[-1]


@pytest.mark.thorough
def test_virtualbox_starts_a_machine_once_it_is_unlocked(program, tmp_path):
    program("VBoxManage", f"[ $(wc -l <{tmp_path}/calls) -ge 3 ]")
    VirtualBox(tmp_path).start(["n1"])
    assert (tmp_path / "calls").read_text().count("startvm splitbrain_n1") == 3


def test_unset_variables_keep_the_machines(tmp_path, monkeypatch):
    roster = Roster(
        provider="virtualbox",
        box="their/box",
        box_seal="",
        memory_mb=1024,
        subnet="192.168.57",
        driver="virtualbox",
        why="",
        pace=1.0,
        entrances={"n1": Entrance(node="n1", address="127.0.0.1", port=2222, host_key="")},
        peers={},
    )
    (tmp_path / "state").mkdir()
    write_roster(tmp_path / "state" / ROSTER, roster)
    kept = read_settings(3)
    assert (kept.provider, kept.box) == ("virtualbox", "their/box")
    assert (kept.memory_mb, kept.subnet) == (1024, "192.168.57")
    monkeypatch.setenv("SPLITBRAIN_BOX", "other/box")
    assert (read_settings(3).box, read_settings(3).memory_mb) == ("other/box", None)
    write_roster(tmp_path / "state" / ROSTER, replace(roster, entrances={}))
    assert read_settings(3).provider is None, "settings with which no machine started"


@pytest.fixture
def failing(program, tmp_path, monkeypatch) -> fleet.Fleet:
    """A fleet of a given box whose `vagrant up` fails."""
    (tmp_path / "some.box").touch()
    monkeypatch.setenv("SPLITBRAIN_BOX", str(tmp_path / "some.box"))
    program("vagrant", 'case $1 in up) exit 1;; box) echo "splitbrain-given (libvirt, 0)";; esac')
    program(
        "virsh",
        """case $3 in net-list) echo splitbrain;; pool-list) echo default;;
        vol-list) echo splitbrain-given_vagrant_box_image_0.img;;
        capabilities) echo "<domain type='kvm'/>";; esac""",
    )
    monkeypatch.setattr(fleet, "is_kvm_denied", lambda: True)
    return fleet.Fleet(read_settings(1))


def test_destroy_removes_what_a_failed_first_up_left(failing, tmp_path):
    with pytest.raises(SetupError, match="vagrant up failed"):
        failing.up()
    assert failing.roster() is None
    (tmp_path / "calls").unlink()
    assert failing.destroy()
    calls = (tmp_path / "calls").read_text()
    for step in ("vagrant destroy", "box remove", "net-undefine splitbrain", "vol-delete"):
        assert step in calls


def test_failed_up_names_its_first_cause_and_is_cleaned_up_by_the_next(failing, program, tmp_path):
    program("vagrant", f'[ $1 != up ] || {{ grep -c "vagrant up" {tmp_path}/calls; exit 1; }}')
    with pytest.raises(SetupError, match="vagrant up failed: 1;"):
        failing.up()
    assert "vagrant destroy" not in (tmp_path / "calls").read_text()
    with pytest.raises(SetupError, match="vagrant up failed: 3;"):
        failing.up()
    assert "vagrant destroy" in (tmp_path / "calls").read_text()


def test_kvm_that_is_asked_for_must_exist(tmp_path, monkeypatch):
    monkeypatch.setenv("SPLITBRAIN_DRIVER", "kvm")
    monkeypatch.setattr(preflight, "KVM", tmp_path / "kvm")
    assert missing() == [f"{tmp_path}/kvm, since SPLITBRAIN_DRIVER is kvm"]


def test_kvm_is_used_if_only_libvirt_may_open_it(failing):
    said = []
    failing.report = said.append
    with pytest.raises(SetupError):
        failing.up()
    assert "machines run under KVM, which libvirt offers (pace 1)" in said


@pytest.mark.parametrize(
    ("first", "cause"),
    [
        (
            "/gems/vm.rb:9:in `create': Call to virDomainCreate failed: no kernel (Libvirt::Error)",
            "Call to virDomainCreate failed: no kernel (Libvirt::Error)",
        ),
        ("/gems/a.rb:1:in 'Kernel#open': No such file (ENOENT)", "No such file (ENOENT)"),
        ("The box is damaged.", "The box is damaged."),
    ],
)
def test_failure_shows_its_cause_and_no_backtrace(program, tmp_path, first, cause):
    frames = [f"\tfrom /gems/warden.rb:{n}:in `call'" for n in range(20)]
    frames += [f"/gems/config_validate.rb:{n}:in 'Runner#call'" for n in range(20)]
    noise = "[fog][WARNING] Unrecognized arguments: libvirt_ip_command"
    (tmp_path / "output").write_text("\n".join([noise, first, *frames, ""]))
    program("vagrant", f"cat {tmp_path}/output >&2; exit 1")
    with pytest.raises(SetupError) as caught:
        Vagrant(tmp_path, LibvirtHost(), {}, "libvirt", tmp_path / "log").halt()
    assert str(caught.value).startswith(f"vagrant halt failed: {cause}; its output is in")


@pytest.mark.thorough
def test_doctor_gives_an_ordinary_user_commands_that_work(monkeypatch):
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(embedded, "has_subordinate_ids", lambda: False)
    monkeypatch.setattr(embedded, "status", lambda: ("MISSING", [("ip", "apt-get install x")]))
    found = {item.subject: item for item in doctor.examine({"postgres": (), "etcd": ()})}
    assert found["embedded"].missing == [("ip", "sudo apt-get install x")]
    assert found["etcd"].status == "OK"
    assert found["postgres"].status == "MISSING"
    assert found["postgres"].missing[0][1].startswith("sudo apt-get install uidmap")
