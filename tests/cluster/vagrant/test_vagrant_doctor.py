"""`doctor --fix --cluster vagrant` on other platforms, where every program is a stand-in."""

import errno
import grp
import os
import platform
import pwd
import shutil
import socket
import subprocess
import sys
from types import SimpleNamespace
from unittest.mock import Mock

import click
import pytest

from splitbrain.cli.doctor import doctor
from splitbrain.cluster import programs
from splitbrain.cluster.vagrant import installation, preflight, settings, setup_steps, software
from splitbrain.cluster.vagrant.libvirt_host import LibvirtHost, _choose_join_method
from splitbrain.cluster.vagrant.local_network import require_local_network
from splitbrain.cluster.vagrant.vagrant_command import Vagrant
from splitbrain.core.errors import SetupError, UsageError

pytestmark = pytest.mark.linux

LIBVIRT = "vagrant virsh virtlogd qemu-system-x86_64 qemu-img dnsmasq"
DEBIANS_PLUGIN = "usr/share/rubygems-integration/all/specifications/vagrant-libvirt-0.11.gemspec"
FEDORAS_PLUGIN = "usr/share/vagrant/gems/specifications/vagrant-libvirt-0.11.gemspec"
DRIVERS = "usr/share/vagrant/gems/gems/vagrant-2.3.4/plugins/providers/virtualbox/driver"

# Like sudo-rs, it ignores -E and passes on only the variables that are named.
SUDO_RS = r"""
names=
case $2 in --preserve-env=*) names=${2#*=};; esac
shift 4
IFS=,
for name in $names; do eval "value=\$$name"; set -- "$name=$value" "$@"; done
exec env -i JOINED=libvirt "$@"
"""


class Machine:
    """The machine of alice. Its programs note their calls, with `#` before those of root."""

    def __init__(self, root):
        self.root = root
        self.members = []
        self.shown = []

    def file(self, name, text=""):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def has(self, names, code=""):
        for name in names.split():
            note = f'echo "${{PROMPT:-$}} {name} $*" >>{self.root}/calls'
            self.file(f"bin/{name}", f"#!/bin/sh\n{note}\n{code}\n")
            (self.root / "bin" / name).chmod(0o755)

    def has_apt(self, packages, source="mirror"):
        self.has("apt-get")
        self.has("apt-cache", f'case "{packages}" in *$2*) echo "$2 | 1 | {source}";; esac')

    def calls(self, start):
        lines = (self.root / "calls").read_text().splitlines()
        return [line for line in lines if line.startswith(start)]

    def installed(self):
        return set(" ".join(self.calls(("# apt-get install", "# dnf install"))).split())

    def fix(self):
        installation.set_up(self.shown.append)

    def lacks(self):
        asked = settings.read_settings(3)
        return dict(preflight.find_missing(asked, settings.choose(asked)))


@pytest.fixture
def machine(tmp_path, monkeypatch):
    _choose_join_method.cache_clear()
    machine = Machine(tmp_path)
    machine.has("ssh curl gpg systemctl usermod")
    machine.has("dpkg", "echo amd64")
    machine.has("tee", f'read -r line; echo "$line" >{tmp_path}/source')
    machine.has("sudo", '[ $1 != -n ] || exit 0; shift 2; export PROMPT="#"; exec "$@"')
    (tmp_path / "bin/env").symlink_to(shutil.which("env"))
    machine.has("sh", 'case $1 in */build.sh) : >"$2";; *.sh) ;; *) exec /bin/sh "$@";; esac')
    for name in list(os.environ):
        if name.startswith("SPLITBRAIN_") or name.endswith("_proxy") or name == "PROMPT":
            monkeypatch.delenv(name)
    for name in ("HOME", "VAGRANT_HOME", "XDG_CACHE_HOME", "SPLITBRAIN_VAGRANT_STATE"):
        monkeypatch.setenv(name, str(tmp_path / "her home"))
    monkeypatch.setenv("SPLITBRAIN_YES", "")
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.setattr(programs, "search_path", lambda: str(tmp_path / "bin"))
    monkeypatch.setattr(software, "_ROOT", tmp_path)
    monkeypatch.setattr(preflight, "_check_disk_space", lambda *_: [])
    monkeypatch.setattr(preflight, "check_box", lambda *_: [])
    for module in (settings, setup_steps):
        monkeypatch.setattr(module, "systemd_runs", lambda: True)
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    monkeypatch.setattr(pwd, "getpwuid", lambda _: SimpleNamespace(pw_name="alice"))
    group = SimpleNamespace(gr_gid=54321, gr_mem=machine.members)
    monkeypatch.setattr(grp, "getgrnam", lambda _: group)
    monkeypatch.setattr(platform, "system", lambda: "Linux")
    monkeypatch.setattr(platform, "machine", lambda: "x86_64")
    mint = {"VERSION_CODENAME": "wilma", "UBUNTU_CODENAME": "noble"}
    monkeypatch.setattr(platform, "freedesktop_os_release", lambda: mint)
    return machine


def test_debian_needs_no_other_source_and_one_sudo(machine):
    machine.has_apt("vagrant debootstrap")
    machine.fix()
    assert {"vagrant", "vagrant-libvirt", "qemu-system-x86", "debootstrap"} <= machine.installed()
    assert machine.calls(("# curl", "# usermod")) == ["# usermod -aG libvirt alice"]
    assert len(machine.calls("$ sudo -p")) == 1
    assert len(list(machine.root.rglob("*.box"))) == 1


def test_empty_lists_are_not_taken_for_a_lack_of_vagrant(machine):
    machine.has("apt-get", f": >{machine.root}/lists")
    machine.has("apt-cache", f"[ -e {machine.root}/lists ] && echo $2")
    machine.fix()
    assert "vagrant-libvirt" in machine.installed()


def test_without_systemd_no_service_is_started(machine, monkeypatch):
    for module in (settings, setup_steps):
        monkeypatch.setattr(module, "systemd_runs", lambda: False)
    machine.has_apt("vagrant debootstrap")
    machine.fix()
    (call,) = (line for line in machine.calls("# sh") if "install_packages.sh" in line)
    assert {"dbus", "libvirt-daemon-system"} <= set(call.split())
    assert not machine.calls(("# systemctl", "# apt-get install"))


@pytest.mark.parametrize("has_terminal", [False, True])
def test_nothing_changes_without_consent_to_a_source(machine, monkeypatch, has_terminal):
    monkeypatch.setattr(sys, "stdin", SimpleNamespace(isatty=lambda: has_terminal))
    monkeypatch.setattr(click, "confirm", lambda *_, **__: not has_terminal)
    machine.has_apt("debootstrap")
    with pytest.raises(UsageError, match="needs your consent"):
        machine.fix()
    assert "hashicorp.list" in machine.shown[0]
    assert machine.calls("#") == []


@pytest.fixture
def ubuntu(machine):
    """Its apt has no Vagrant, and alice has passed --yes."""
    doctor.make_context("doctor", ["--yes"])
    machine.has_apt("debootstrap")
    machine.has("vagrant")
    vagrant = machine.root / "bin/vagrant"
    vagrant.chmod(0o644)
    machine.has("apt-get", f'case "$*" in *" vagrant "*) /bin/chmod +x {vagrant};; esac')
    return machine


def test_ubuntu_gets_the_makers_vagrant_and_the_user_its_plugin(ubuntu):
    ubuntu.fix()
    kind, architecture, key, _, *rest = (ubuntu.root / "source").read_text().split()
    assert (kind, architecture, rest) == ("deb", "[arch=amd64", ["noble", "main"])
    assert key == f"signed-by={ubuntu.calls('# gpg')[0].split()[-1]}]"
    assert ubuntu.installed() & {"libvirt-dev", "vagrant-libvirt"} == {"libvirt-dev"}
    assert ubuntu.calls("")[-1] == "$ vagrant plugin install vagrant-libvirt"


def test_a_source_is_not_added_twice(ubuntu):
    ubuntu.has("apt-cache", 'echo "$2 | 2.4 | hashicorp"')
    ubuntu.fix()
    assert ubuntu.calls(("# tee", "$ vagrant")) == ["$ vagrant plugin install vagrant-libvirt"]


def test_a_source_without_this_release_is_not_added(ubuntu):
    ubuntu.has("curl", "echo 'error: 404' >&2; exit 22")
    with pytest.raises(SetupError, match="404"):
        ubuntu.fix()
    assert not ubuntu.calls("# tee")


def test_fedora_on_arm(machine, monkeypatch):
    monkeypatch.setattr(platform, "machine", lambda: "aarch64")
    machine.has("dnf apt-get")
    machine.fix()
    assert {"vagrant-libvirt", "libvirt-daemon-kvm", "edk2-aarch64"} <= machine.installed()
    assert "virtnetworkd.socket" in machine.calls("# systemctl start")[0]


def test_a_vagrant_that_is_too_old_for_virtualbox_is_replaced(machine, monkeypatch):
    monkeypatch.setenv("SPLITBRAIN_YES", "1")
    machine.has("dnf vagrant")
    machine.has("VBoxManage", "echo 7.2.22_rpmfusionr1")
    machine.file(f"{DRIVERS}/version_7_0.rb")
    machine.fix()
    assert "hashicorp.repo" in machine.calls("# curl")[0]
    assert machine.calls(("# dnf upgrade", "# systemctl")) == ["# dnf upgrade -y vagrant"]


@pytest.mark.parametrize(("processor", "engine"), [("arm64", "podman"), ("x86_64", "colima")])
def test_a_mac_gets_virtualbox_and_builds_in_a_container(machine, monkeypatch, processor, engine):
    monkeypatch.setattr(platform, "system", lambda: "Darwin")
    monkeypatch.setattr(platform, "machine", lambda: processor)
    machine.has("virsh")
    machine.has("brew", f'cd {machine.root}/bin; for it; do /bin/cp ssh "./$it"; done')
    machine.fix()
    *casks, last = machine.calls("$ brew")
    assert casks == ["$ brew install --cask virtualbox", "$ brew install --cask vagrant"]
    assert engine in last
    assert not machine.calls("#")
    assert len(list(machine.root.rglob("*.box"))) == 1


def test_without_sudo_the_commands_are_shown_for_root(machine):
    machine.has("dnf")
    (machine.root / "bin/sudo").unlink()
    with pytest.raises(SetupError, match="need root"):
        machine.fix()
    assert "dnf install -y vagrant" in machine.shown[0]


@pytest.mark.parametrize("plugin", [DEBIANS_PLUGIN, FEDORAS_PLUGIN])
def test_a_packaged_plugin_counts_unless_vagrant_is_the_makers(machine, plugin):
    machine.has(f"dnf debootstrap mkfs.ext4 {LIBVIRT}")
    machine.file(plugin)
    installation.set_up(machine.shown.append, with_box=False)
    assert (machine.lacks(), machine.shown) == ({}, [])
    machine.file("opt/vagrant/bin/vagrant")
    assert machine.lacks() == {"Vagrant's plugin vagrant-libvirt": preflight.FIX}


def test_the_group_needs_no_new_login(machine, monkeypatch):
    machine.has(LIBVIRT)
    machine.file(DEBIANS_PLUGIN)
    machine.has("virsh", '[ "$JOINED" = libvirt ] || { echo Permission denied >&2; exit 1; }')
    machine.has("sg", 'export JOINED=$1; shift; exec /bin/sh "$@"')
    assert list(machine.lacks()) == ["the right to use libvirt"]
    machine.members.append("alice")
    assert machine.lacks() == {}
    echo = ("/bin/echo", "it's  $HOME")
    assert subprocess.check_output(LibvirtHost().command(echo)) == b"it's  $HOME\n"
    monkeypatch.setattr(os, "getgroups", lambda: [54321])
    assert LibvirtHost().command(echo) == echo


@pytest.mark.parametrize(
    ("virtualbox", "linux", "at_load", "is_blocked"),
    [
        ("7.2.22", "6.12.9", "Y", True),
        ("7.2.0", "6.17.0", "Y", True),
        ("7.2.2", "6.16.0", "Y", False),
        ("7.0.16", "6.14.0", "N", False),
    ],
)
def test_kvm_may_block_virtualbox(machine, monkeypatch, virtualbox, linux, at_load, is_blocked):
    monkeypatch.setattr(platform, "release", lambda: f"{linux}-24-generic")
    machine.has("vagrant VBoxManage", f"echo {virtualbox}_Ubuntur1")
    machine.file("sys/module/kvm/parameters/enable_virt_at_load", f"{at_load}\n")
    assert machine.lacks() == {}
    machine.file("sys/module/kvm_amd/refcnt")
    assert ("modprobe -r kvm_amd" in str(machine.lacks())) == is_blocked


@pytest.mark.parametrize(
    ("provider", "program", "output", "free"),
    [
        ("libvirt", "ip", "2: eth0    inet 10.0.0.2/8 scope global", None),
        ("libvirt", "ip", "2: eth0    inet 192.168.40.7/19 scope global", "A.B.C"),
        ("libvirt", "ip", "3: splitbrain0    inet 192.168.56.1/24", None),
        ("libvirt", "ip", "3: vboxnet0    inet 192.168.56.1/23", "192.168.58"),
        ("libvirt", "ip", "192.168.56.0/24 via 10.8.0.1 dev tun0", "192.168.57"),
        ("libvirt", "ip", "128.0.0.0/1 dev tun0", None),
        ("virtualbox", "ip", "3: vboxnet0    inet 192.168.56.1/24", None),
        ("virtualbox", "ip", "3: splitbrain0    inet 192.168.56.1/24", "192.168.57"),
        ("virtualbox", "ifconfig", "en0: up\n\tinet 192.168.56.9 netmask 0xffffff00", "192.168.57"),
        ("virtualbox", "ifconfig", "bridge100: up\n\tinet 192.168.56.1 netmask 0xffffff00", None),
    ],
)
def test_a_subnet_that_is_taken(machine, monkeypatch, provider, program, output, free):
    monkeypatch.setenv("SPLITBRAIN_PROVIDER", provider)
    machine.has(program, f"echo '{output}'")
    advice = [line for what, line in machine.lacks().items() if "is taken" in what]
    assert advice == ([f"choose others: export SPLITBRAIN_SUBNET={free}"] if free else [])


def test_libvirt_leaves_virtualbox_its_subnet(machine):
    machine.has("VBoxManage")
    assert settings.read_settings(3).subnet == "192.168.56"
    machine.has("virsh")
    assert settings.read_settings(3).subnet == "192.168.63"


@pytest.mark.parametrize("may_sudo", [True, False])
def test_an_sg_that_asks_for_a_password_is_not_used(machine, may_sudo):
    machine.members.append("alice")
    machine.has("sg sudo", "echo Password: >&2; exit 1")
    if may_sudo:
        machine.has("sudo", 'export AS=$4; shift 4; exec "$@"')
    command = LibvirtHost().command(("/bin/sh", "-c", 'printf %s "$AS"'))
    assert subprocess.check_output(command) == (b"alice" if may_sudo else b"")
    assert not machine.calls("$ sudo -n --preserve-env"), "this sudo would log the values"


def test_vagrant_keeps_its_variables_under_sudo_rs(machine, monkeypatch, tmp_path):
    machine.members.append("alice")
    machine.has("sg", "exit 1")
    machine.has("sudo", SUDO_RS)
    machine.has("vagrant", f'echo "$JOINED|$VAGRANT_CWD|$SPLITBRAIN_BOX|$TOKEN" >{tmp_path}/seen')
    monkeypatch.setenv("TOKEN", "her secret")

    environment = {"SPLITBRAIN_BOX": "her box"}
    Vagrant(tmp_path, LibvirtHost(), environment, "libvirt", tmp_path / "log").halt()

    assert (tmp_path / "seen").read_text() == f"libvirt|{tmp_path}|her box|her secret\n"
    assert "her secret" not in (tmp_path / "calls").read_text()


def test_a_sudo_that_drops_all_variables_is_not_used(machine):
    machine.members.append("alice")
    machine.has("sg", "exit 1")
    machine.has("sudo", 'shift 4; exec env -i "$@"')
    assert LibvirtHost().command(("virsh",)) == ("virsh",)


def test_ubuntu_on_arm_is_refused_before_a_source_is_added(ubuntu, monkeypatch):
    monkeypatch.setattr(platform, "machine", lambda: "aarch64")
    with pytest.raises(SetupError, match="Vagrant for aarch64"):
        ubuntu.fix()
    assert not ubuntu.calls("#")


def test_fedora_takes_its_own_vagrant_beside_the_makers_source(machine):
    machine.has("dnf", "echo hashicorp")
    machine.fix()
    assert {"--disablerepo=hashicorp*", "vagrant", "vagrant-libvirt"} <= machine.installed()


@pytest.mark.parametrize(("processor", "memory_mb"), [("arm64", 1024), ("x86_64", 256)])
def test_virtualbox_on_arm_gets_enough_memory_to_boot(machine, monkeypatch, processor, memory_mb):
    monkeypatch.setattr(platform, "machine", lambda: processor)
    machine.has("VBoxManage")
    assert settings.choose(settings.read_settings(3)).memory_mb == memory_mb


def test_no_route_on_a_mac_names_the_permission(monkeypatch):
    connect = Mock(side_effect=OSError(errno.EHOSTUNREACH, ""))
    monkeypatch.setattr(socket, "create_connection", connect)
    require_local_network(["127.0.0.1"])
    monkeypatch.setattr(platform, "system", lambda: "Darwin")
    with pytest.raises(SetupError, match="Local Network"):
        require_local_network(["127.0.0.1"])
    connect.side_effect = OSError(errno.ECONNREFUSED, "")
    require_local_network(["127.0.0.1"])
