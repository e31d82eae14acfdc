"""The box, really built in every way, and booted. Each build takes minutes, so CI has none."""

import os
import platform
from pathlib import Path

import pytest
from cluster.containers.container_engine import running_engine, why_none
from cluster.vagrant import box_machines

from splitbrain.cluster.programs import has_program
from splitbrain.cluster.vagrant.box import cached_box, copy_files
from splitbrain.cluster.vagrant.cluster import Vagrant
from splitbrain.cluster.vagrant.fleet import Fleet
from splitbrain.cluster.vagrant.settings import read_settings
from splitbrain.core.fault_history import fault_lives
from splitbrain.pytest_plugin import Runner
from splitbrain.system_under_test.schedules import fault, schedule

pytestmark = [
    pytest.mark.vagrant,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(
        os.geteuid() != 0 or platform.machine() != "x86_64", reason="needs root on x86-64"
    ),
]

HEALTH = "uname -m; sudo python3 -c 'import os; print(os.getuid())'; sudo dpkg --audit"
# Emulated machines may take long to elect a leader, so no fault waits for one.
FAULTS = schedule(
    fault("cut", "partition", 30.0, 15.0, "one"),
    fault("future", "clock", 55.0, 15.0, "one", shape="jump", offset_s=60),
    fault("crash", "kill", 80.0, 5.0, "one"),
)


def build_command(folder: Path, box: Path) -> tuple[str, ...]:
    return ("sh", str(copy_files(folder / "files") / "box/build.sh"), str(box))


@pytest.fixture(scope="module")
def built_without_apt(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("without-apt")
    build = build_command(folder, folder / "some.box")
    box_machines.run_without_apt(folder, "env", f"SPLITBRAIN_BOX_CACHE={folder}/packages", *build)
    return folder


@pytest.fixture(scope="module")
def image(built_without_apt, tmp_path_factory) -> Path:
    if reason := why_none():
        pytest.skip(reason)
    folder = tmp_path_factory.mktemp("image")
    return box_machines.debian_image(folder, built_without_apt / "packages")


@pytest.fixture(scope="module")
def arm_box(tmp_path_factory):
    """The box for VirtualBox; while it is in use, Vagrant's machines are ARM."""
    if not has_program("qemu-system-aarch64") or not box_machines.FIRMWARE.exists():
        pytest.skip("apt-get install qemu-system-arm qemu-efi-aarch64")
    folder = tmp_path_factory.mktemp("arm")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SPLITBRAIN_ARCH", "aarch64")
        patch.setenv("SPLITBRAIN_BOX_SUITE", box_machines.SUITE)
        patch.setenv("SPLITBRAIN_VAGRANT_STATE", str(folder / "state"))
        settings = read_settings(3)
        box = cached_box(settings.cache, box_machines.SUITE)
        if not box.exists():
            box.parent.mkdir(parents=True, exist_ok=True)
            box_machines.run_with_arm_programs(folder, *build_command(folder, box))
        yield cached_box(settings.cache, box_machines.SUITE, "virtualbox")
        Fleet(settings).destroy()


@pytest.mark.slow("CI builds the box with apt, and boots it")
def test_box_built_without_apt_boots(built_without_apt, tmp_path):
    box = built_without_apt / "some-virtualbox.box"
    assert box_machines.run_in_box(box, "x86_64", tmp_path, HEALTH) == "x86_64\n0\n"


@pytest.mark.slow("CI builds the box with apt, and boots it")
@pytest.mark.parametrize("name", ["docker", "podman"])
def test_box_built_in_a_container_by_an_ordinary_user_boots(name, image, tmp_path):
    """Podman is rootless. Docker's daemon is root, as that of Docker Desktop is."""
    copy_files(tmp_path / "files")
    box_machines.unpack(tmp_path, "uidmap")
    os.link(image, tmp_path / "image.tar")
    script = Path(__file__).with_name("build_as_user.sh")
    with running_engine(name) as engine:
        said = engine.run("sh", str(script), name, str(tmp_path), timeout_s=3000)
    assert f"building with {name}" in said
    box = tmp_path / "some-virtualbox.box"
    assert box.owner() == "nobody"
    os.chown(tmp_path, 0, 0)  # it was that user's home
    assert box_machines.run_in_box(box, "x86_64", tmp_path, HEALTH) == "x86_64\n0\n"


@pytest.mark.slow("CI has the box and its runs on x86-64; ARM can only be emulated")
def test_arm_disk_boots_from_efi_on_hardware_like_that_of_virtualbox(arm_box, tmp_path):
    command = f"test -d /sys/firmware/efi && {HEALTH}"
    assert box_machines.run_in_box(arm_box, "aarch64", tmp_path, command) == "aarch64\n0\n"


@pytest.mark.slow("CI has the box and its runs on x86-64; ARM can only be emulated")
def test_raft_on_arm_is_valid_under_faults(arm_box, tmp_path):
    runner = Runner(cluster="vagrant", store=tmp_path, seed=1)
    run = runner.run(system="raft", schedule=FAULTS, nodes=3, time_limit_s=130)
    assert run.valid, run.explanation
    lives = fault_lives(run.result.evidence.faults)
    assert {life.id for life in lives if life.took_hold} == {"cut", "future", "crash"}


@pytest.mark.slow("CI has the box and its runs on x86-64; ARM can only be emulated")
def test_arm_machines_say_which_faults_they_lack(arm_box):
    cluster = Vagrant(node_count=1)
    with cluster.entered():
        try:
            cluster.up()
            cluster.host("n1").run(("test", "-d", "/sys/firmware/efi"))
            assert "x86-64 only, and this is aarch64" in cluster.threads.cannot_pause()
            assert cluster.data_files.cannot_trap() is None
            assert cluster.disks.cannot_fail() is None
            assert cluster.network.cannot_shape() is None
        finally:
            cluster.down()
