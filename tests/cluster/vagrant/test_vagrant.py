"""Vagrant clusters, as far as they can be tested without a machine."""

import os
import re
import sys
import tarfile
import time
from dataclasses import replace
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from splitbrain.cluster.agent.faults import wall_clock
from splitbrain.cluster.layers import BasedSkew
from splitbrain.cluster.layers import skewed_ns as bent_by_layers
from splitbrain.cluster.programs import run_program
from splitbrain.cluster.vagrant import acceleration, preflight, settings, software
from splitbrain.cluster.vagrant.access import (
    Entrance,
    Roster,
    load_or_create_key,
    lock_machines,
    read_roster,
    write_roster,
)
from splitbrain.cluster.vagrant.box import box_seal, copy_files, extract_kernel
from splitbrain.cluster.vagrant.fleet import Fleet
from splitbrain.cluster.vagrant.libvirt_host import PrivateLibvirt
from splitbrain.cluster.vagrant.machines import make_network_xml
from splitbrain.cluster.vagrant.settings import Choice, Settings, read_settings
from splitbrain.cluster.vagrant.vagrant_command import parse_login
from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.facets import Skew

S = 1_000_000_000
SSH_CONFIG = """Host n1
  HostName 127.0.0.1
  User vagrant
  Port 2222
  UserKnownHostsFile /dev/null
  StrictHostKeyChecking no
  IdentitiesOnly yes
  IdentityFile "/a folder/com~apple~CloudDocs/private_key"
  ProxyCommand ssh libvirt.example -W %h:%p
"""


def asked(tmp_path: Path, **environment: str) -> Settings:
    state = {"SPLITBRAIN_VAGRANT_STATE": str(tmp_path / "state")}
    return read_settings(3, {**state, **environment})


# settings


def test_unset_settings_are_none(tmp_path: Path) -> None:
    settings = asked(tmp_path)
    assert settings.nodes == ("n1", "n2", "n3")
    assert (settings.provider, settings.driver, settings.box, settings.memory_mb) == (None,) * 4
    assert settings.subnet == "192.168.56"
    assert settings.folder == tmp_path / "state"


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("SPLITBRAIN_PROVIDER", "vmware"),
        ("SPLITBRAIN_DRIVER", "xen"),
        ("SPLITBRAIN_MEMORY_MB", "lots"),
        ("SPLITBRAIN_MEMORY_MB", "4"),
        ("SPLITBRAIN_SUBNET", "192.168"),
        ("SPLITBRAIN_SUBNET", "192.168.56.0"),
    ],
)
def test_invalid_setting_is_an_error(tmp_path: Path, name: str, value: str) -> None:
    with pytest.raises(UsageError, match=f"{name} is {value!r}"):
        asked(tmp_path, **{name: value})


@pytest.mark.parametrize("count", [0, 10])
def test_node_count_is_limited(count: int) -> None:
    with pytest.raises(UsageError, match="1 to 9 nodes"):
        read_settings(count, {})


# choices


@pytest.mark.linux
def test_private_libvirt_uses_the_built_box(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(settings, "systemd_runs", lambda: False)
    monkeypatch.setattr(settings, "libvirt_answers", lambda: False)
    monkeypatch.setattr(settings.platform, "machine", lambda: "x86_64")
    ours = settings.choose(asked(tmp_path, SPLITBRAIN_PROVIDER="libvirt"))
    assert (ours.private, ours.builds_box, ours.memory_mb) == (True, True, 256)
    assert isinstance(ours.libvirt_host(asked(tmp_path)), PrivateLibvirt)
    stock = asked(tmp_path, SPLITBRAIN_PROVIDER="libvirt", SPLITBRAIN_BOX="debian/bookworm64")
    assert not settings.choose(stock).builds_box


@pytest.mark.linux
def test_system_libvirt_is_used_with_systemd(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(settings, "systemd_runs", lambda: True)
    monkeypatch.setattr(
        settings.platform, "freedesktop_os_release", lambda: {"VERSION_CODENAME": "trixie"}
    )
    usual = settings.choose(asked(tmp_path, SPLITBRAIN_PROVIDER="libvirt"))
    assert (usual.private, usual.box, usual.memory_mb) == (False, "splitbrain/trixie", 256)
    assert not usual.boots_directly


def test_provider_is_detected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(settings, "has_program", lambda name: name == "VBoxManage")
    assert settings.choose(asked(tmp_path)).provider == "virtualbox"
    monkeypatch.setattr(settings, "has_program", lambda name: False)
    assert settings.choose(asked(tmp_path)).provider is None


# preflight

OURS = Choice(provider="libvirt", private=True, box="splitbrain/bookworm", memory_mb=256)


def lacks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, made: Choice, *absent: str
) -> list[tuple[str, str]]:
    monkeypatch.setattr(preflight, "has_program", lambda name: name not in absent)
    monkeypatch.setattr("splitbrain.cluster.vagrant.box.has_program", preflight.has_program)
    monkeypatch.setattr("splitbrain.cluster.vagrant.box.find_container_engine", lambda: None)
    monkeypatch.setattr(software, "package_manager", lambda: software.APT)
    monkeypatch.setattr(software, "has_plugin", lambda: "plugin" not in absent)
    monkeypatch.setattr(preflight.os, "geteuid", lambda: 0)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    return preflight.find_missing(asked(tmp_path), made)


@pytest.mark.linux
@pytest.mark.parametrize(
    ("absent", "what"),
    [
        ("vagrant", "the program vagrant"),
        ("plugin", "plugin vagrant-libvirt"),
        (acceleration.qemu_program(), "for libvirt: qemu-system-"),
        ("libvirtd", "libvirtd"),
        ("debootstrap", "for building the box: debootstrap"),
    ],
)
def test_each_missing_item_has_a_fix(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, absent: str, what: str
) -> None:
    assert lacks(tmp_path, monkeypatch, OURS) == []
    found = lacks(tmp_path, monkeypatch, OURS, absent)
    assert len(found) == 1
    assert what in found[0][0]
    assert found[0][1] == preflight.FIX


def test_missing_provider_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    nothing = replace(OURS, provider=None, private=False)
    found = lacks(tmp_path, monkeypatch, nothing, "virsh", "VBoxManage")
    assert "neither libvirt (virsh) nor VirtualBox" in found[0][0]


def test_low_disk_space_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(preflight, "ROOM_MB", 10**9)
    found = lacks(tmp_path, monkeypatch, OURS)
    assert "disk space" in found[0][0]
    assert "SPLITBRAIN_VAGRANT_STATE" in found[0][1]


# vagrant's settings, the network, the files


@pytest.mark.parametrize("has_ssh", [True, False])
def test_vagrants_ssh_settings_are_read_like_those_of_any_host(monkeypatch, has_ssh) -> None:
    if not has_ssh:
        monkeypatch.setenv("PATH", "")
    login = parse_login("n1", SSH_CONFIG)
    assert (login.address, login.port, login.user) == ("127.0.0.1", 2222, "vagrant")
    assert login.key_files == ("/a folder/com~apple~CloudDocs/private_key",)
    assert login.proxy_command.endswith("ssh libvirt.example -W 127.0.0.1:2222")
    assert login.keys_from_ssh  # so a key that is encrypted is skipped
    with pytest.raises(SetupError, match="does not list n3"):
        parse_login("n3", "")


def test_network_forwards_only_if_required() -> None:
    closed = make_network_xml("10.1.2", leads_out=False)
    assert "<forward" not in closed
    assert "<host mac='52:54:00:5b:00:09' name='n9' ip='10.1.2.19'>" in closed
    assert "<forward mode='nat'/>" in make_network_xml("10.1.2", leads_out=True)


def test_vagrant_files_are_copied_and_executable(tmp_path: Path) -> None:
    copy_files(tmp_path)
    assert "Vagrant.configure" in (tmp_path / "Vagrantfile").read_text()
    for name in ("place.sh", "qemu-tcg.sh", "box/build.sh", "box/initrd/init"):
        assert os.access(tmp_path / name, os.X_OK), name
    assert (tmp_path / "box/files/etc/ssh/sshd_config.d/splitbrain.conf").is_file()
    assert len(box_seal()) == 12


def test_files_contain_no_mirror(repository: Path) -> None:
    for file in (repository / "vagrant").rglob("*"):
        if file.is_file():
            text = file.read_text().replace("qemu:///system", "")
            text = re.sub(r'(xmlns\S*|ovf:format)="http://', "", text)  # names, not places
            assert "://" not in text, file


def test_damaged_box_is_an_error(tmp_path: Path) -> None:
    box = tmp_path / "some.box"
    with tarfile.open(box, "w") as archive:
        archive.add(__file__, "metadata.json")
    with pytest.raises(SetupError, match=r"some\.box is damaged.*it will be rebuilt"):
        extract_kernel(box, tmp_path / "trial")


# acceleration


def test_acceleration_is_tested_once_per_boot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    tried = []

    def trial(image: Path | None) -> acceleration.Acceleration:
        tried.append(image)
        return acceleration.Acceleration(driver="qemu", why="emulated")

    monkeypatch.setattr(acceleration, "_try_kvm", trial)
    remembered = tmp_path / "acceleration.json"
    first = acceleration.find_acceleration(remembered, None)
    assert acceleration.find_acceleration(remembered, None) == first
    assert tried == [None]
    assert first.pace == 5.0
    acceleration.find_acceleration(remembered, tmp_path)
    assert tried == [None, tmp_path]


def test_guests_are_emulated_without_kvm(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(acceleration, "KVM", tmp_path / "none")
    found = acceleration.find_acceleration(tmp_path / "kept.json", None)
    assert found.driver == "qemu"
    assert "there is no" in found.why


# programs


def test_failed_program_reports_its_last_output(tmp_path: Path) -> None:
    code = "import sys; print('a'); sys.stderr.write('the reason\\n'); sys.exit(3)"
    log = tmp_path / "log"
    with pytest.raises(SetupError, match=f"tool failed: the reason; .*{log}"):
        run_program((sys.executable, "-c", code), limit_s=20, log=log, what="tool")
    assert "the reason" in log.read_text()


@pytest.mark.thorough
@pytest.mark.linux
def test_hanging_program_is_ended_with_its_children(tmp_path: Path) -> None:
    code = "import subprocess; subprocess.run(['sleep', '1000.25'])"
    with pytest.raises(SetupError, match="did not end within 2 s"):
        run_program((sys.executable, "-c", code), limit_s=2, log=tmp_path / "log", what="tool")
    deadline = time.monotonic() + 10
    while _sleepers():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def test_lines_are_passed_on_and_returned(tmp_path: Path) -> None:
    heard: list[str] = []
    code = "print('one\\rtwo'); print('three', end='')"
    out = run_program(
        (sys.executable, "-c", code), limit_s=20, log=tmp_path / "log", on_line=heard.append
    )
    assert out.splitlines() == ["one", "two", "three"]
    assert heard == ["one", "two"]


def _sleepers() -> list[str]:
    found = []
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                line = (entry / "cmdline").read_bytes()
            except OSError:
                continue
            if line == b"sleep\x001000.25\x00":
                found.append(entry.name)
    return found


# state files


def test_roster_round_trip(tmp_path: Path) -> None:
    entrance = Entrance(node="n1", address="127.0.0.1", port=2222, host_key="ssh-ed25519 AAAA")
    roster = Roster(
        provider="virtualbox",
        box="debian/bookworm64",
        box_seal="",
        memory_mb=512,
        subnet="192.168.56",
        driver="virtualbox",
        why="under VirtualBox",
        pace=1.0,
        entrances={"n1": entrance},
        peers={"n1": "192.168.56.11"},
    )
    file = tmp_path / "roster.json"
    assert read_roster(file) is None
    write_roster(file, roster)
    assert read_roster(file) == roster
    assert roster.matches(replace(roster, entrances={}, peers={}))
    assert not roster.matches(replace(roster, memory_mb=1024))
    file.write_text('{"provider": "libvirt"}')
    assert read_roster(file) is None


def test_machines_are_locked_by_one_process(tmp_path: Path) -> None:
    with (
        lock_machines(tmp_path),
        pytest.raises(SetupError, match=f"in use by the process {os.getpid()}"),
        lock_machines(tmp_path),
    ):
        pass
    with lock_machines(tmp_path):
        pass


def test_key_is_generated_once_and_private(tmp_path: Path) -> None:
    file = tmp_path / "client_key"
    made = load_or_create_key(file)
    assert file.stat().st_mode & 0o777 == 0o600
    assert load_or_create_key(file) == made
    file.write_text("no key")
    with pytest.raises(SetupError, match=r"cannot be used.*rm "):
        load_or_create_key(file)


def test_nothing_to_destroy_without_machines(tmp_path: Path) -> None:
    fleet = Fleet(asked(tmp_path))
    assert fleet.states() == []
    assert fleet.roster() is None
    assert not fleet.destroy()


# the wall clock of a node

LAYER = st.builds(
    Skew,
    offset_ns=st.integers(-(10**15), 10**15),
    rate_ppb=st.integers(-900_000_000, 10**9),
    strobe_ns=st.just(0) | st.integers(10**6, 10**10),
)


@given(layers=st.lists(st.tuples(LAYER, st.integers(0, 10**12))), now_ns=st.integers(0, 10**13))
def test_agent_and_controller_compute_the_same_skew(
    layers: list[tuple[Skew, int]], now_ns: int
) -> None:
    rows = [
        {
            "base_ns": base_ns,
            "offset_ns": skew.offset_ns,
            "rate_ppb": skew.rate_ppb,
            "strobe_ns": skew.strobe_ns,
        }
        for skew, base_ns in layers
    ]
    expected = bent_by_layers(now_ns, [BasedSkew(skew, base_ns) for skew, base_ns in layers])
    assert wall_clock.skewed_ns(rows, now_ns) == expected


@given(st.integers(-wall_clock.KERNEL_RATE_PPB, wall_clock.KERNEL_RATE_PPB))
def test_kernel_rate_is_within_limits(rate_ppb: int) -> None:
    tick_us, frequency = wall_clock.kernel_rate(rate_ppb)
    assert 9_000 <= tick_us <= 11_000
    assert abs(frequency) <= 500 * 65_536
    reached_ppb = (tick_us - 10_000) * 100_000 + frequency * 1000 / 65_536
    assert abs(reached_ppb - rate_ppb) < 1


def test_stepper_is_used_only_if_needed() -> None:
    plain = {"base_ns": 0, "offset_ns": S, "rate_ppb": 0, "strobe_ns": 0}
    assert not wall_clock.needs_stepper([plain, {**plain, "rate_ppb": 100_000_000}])
    assert wall_clock.needs_stepper([{**plain, "rate_ppb": -100_000_001}])
    assert wall_clock.needs_stepper([plain, {**plain, "strobe_ns": 1000}])
