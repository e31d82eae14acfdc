"""Installing a package leaves its service neither started nor enabled, however it is interrupted.

The real apt-get and dpkg work on a temporary folder as their root, and change nothing else.
"""

import os
import shutil
import signal
import subprocess
from importlib import resources
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.cluster import packages
from splitbrain.cluster.agent.processes import has_mark, running
from splitbrain.cluster.embedded.cluster import Embedded

pytestmark = [
    pytest.mark.linux,
    pytest.mark.thorough,
    pytest.mark.skipif(shutil.which("apt-get") is None, reason="this is no Debian"),
]

SCRIPT = str(resources.files("splitbrain.cluster") / packages.SCRIPT)
HOSTS_POLICY = '#!/bin/sh\n[ "$1" != forbidden ] || exit 101\n'
POSTINST = """#!/bin/sh
cd "$DPKG_ROOT"
ln -sf /lib/systemd/system/demo.service etc/systemd/system/multi-user.target.wants/
ln -sf /lib/systemd/system/demo@.service etc/systemd/system/multi-user.target.wants/demo@1.service
touch begun
timeout --foreground 60 sh -c 'while [ -e hold ]; do sleep 0.02; done'
[ ! -e fail ] || exit 1
if [ ! -x usr/sbin/policy-rc.d ] || usr/sbin/policy-rc.d demo start; then touch started; fi
"""


class Machine:
    """A root folder with one enabled service, and the file of a package that brings another."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.policy = root / "usr/sbin/policy-rc.d"
        self.state = root / "var/lib/splitbrain-packages"
        self.wants = root / "etc/systemd/system/multi-user.target.wants"
        self.command = ("sh", SCRIPT, "--files", str(root / "debs"), "demo")
        folders = (
            "run usr/sbin debs etc/apt/apt.conf.d var/log/apt var/lib/apt var/lib/dpkg/updates"
        )
        for folder in (*folders.split(), "var/cache/apt/archives/partial", self.wants):
            (root / folder).mkdir(parents=True)
        (self.wants / "theirs.service").symlink_to("/lib/systemd/system/theirs.service")
        dpkg = f"{shutil.which('dpkg')} --root={root} --log={root}/dpkg.log"
        files = {
            "var/lib/dpkg/status": "",
            "apt.conf": f'Dir "{root}"; Dir::State::status "{root}/var/lib/dpkg/status";'
            f'Dir::Bin::dpkg "{root}/bin/dpkg";',
            "bin/dpkg": f'#!/bin/sh\nexec {dpkg} --force-script-chrootless,not-root,bad-path "$@"',
            "bin/id": "#!/bin/sh\necho 0",
            "demo/DEBIAN/control": "Package: demo\nVersion: 1\nArchitecture: all\n"
            "Maintainer: nobody\nDescription: has a service\n",
            "demo/DEBIAN/postinst": POSTINST,
            "demo/lib/systemd/system/demo.service": "",
            "demo/lib/systemd/system/demo@.service": "",
        }
        for name, text in files.items():
            self.write(name, text)
        (root / "demo/DEBIAN").chmod(0o755)
        build = ("dpkg-deb", "-Znone", "--build", root / "demo", root / "debs/demo.deb")
        subprocess.run(build, check=True, capture_output=True)

    def write(self, name: str | Path, text: str) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)
        (self.root / name).chmod(0o755)

    def interrupt(self, number: int, wait_until) -> None:
        """Signal the script's group while the package is being set up."""
        (self.root / "hold").touch()
        with subprocess.Popen(self.command, start_new_session=True) as script:
            wait_until((self.root / "begun").exists, "the package is being set up")
            os.killpg(script.pid, number)

    def assert_is_tidy(self, policy: str | None) -> None:
        assert packages.missing_here(["demo"]) == ()
        assert not (self.root / "started").exists()
        assert [link.name for link in self.wants.iterdir()] == ["theirs.service"]
        policies = {file.name: file.read_text() for file in self.policy.parent.iterdir()}
        assert policies == ({} if policy is None else {"policy-rc.d": policy})
        assert not self.state.exists()


@pytest.fixture
def machine(tmp_path, monkeypatch):
    made = Machine(tmp_path)
    monkeypatch.setenv("DPKG_ROOT", str(tmp_path))
    monkeypatch.setenv("APT_CONFIG", str(tmp_path / "apt.conf"))
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.setattr(packages, "_UNFINISHED", made.state)
    monkeypatch.setattr(packages, "is_inside", lambda: False)
    yield made
    (tmp_path / "hold").unlink(missing_ok=True)


@pytest.mark.parametrize("policy", [None, HOSTS_POLICY], ids=["no policy", "own policy"])
def test_the_service_is_neither_started_nor_enabled(machine, policy):
    if policy is not None:
        machine.write(machine.policy, policy)
    subprocess.run(machine.command, check=True)
    machine.assert_is_tidy(policy)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_the_installation_outlives_its_caller(machine, number, wait_until):
    machine.interrupt(number, wait_until)
    packages.finish_installation(print)  # it leaves alone an installation that goes on
    assert machine.policy.exists()
    (machine.root / "hold").unlink()
    wait_until(lambda: not machine.state.exists(), "the installation ends")
    machine.assert_is_tidy(None)


@pytest.mark.parametrize("finisher", ["run", "cleanup"])
def test_a_killed_installation_harms_no_other_service_and_is_finished(
    machine, finisher, wait_until, monkeypatch
):
    machine.write(machine.policy, HOSTS_POLICY)
    machine.interrupt(signal.SIGKILL, wait_until)

    def list_installers():
        mark = f"APT_CONFIG={machine.root}/apt.conf".encode()
        return [process for process in running() if has_mark(process.pid, mark)]

    def kill_installers():
        installers = list_installers()
        for number in (signal.SIGSTOP, signal.SIGKILL):  # so that none reacts to another's death
            for process in installers:
                process.send_signal(number)
        return not installers

    wait_until(kill_installers, "the script, apt-get and dpkg are dead")
    (machine.root / "hold").unlink()
    statuses = [
        subprocess.call((machine.policy, name, "start")) for name in ("theirs", "forbidden")
    ]
    assert statuses == [0, 101]

    if finisher == "run":
        subprocess.run(("dpkg", "--configure", "-a"), check=True)  # as apt-get advises the user
        Embedded(node_count=1).require_packages(())
    else:
        monkeypatch.setattr("splitbrain.cli.doctor._local_cluster_kinds", dict)
        monkeypatch.setattr("splitbrain.cli.doctor.end_held_hosts", lambda _: ())
        monkeypatch.setattr("splitbrain.cli.doctor.ensure_root", lambda: None)
        assert run_command(["cleanup"]) == 0
    machine.assert_is_tidy(HOSTS_POLICY)


def test_a_package_that_failed_is_disabled_when_it_is_installed_again(machine):
    (machine.root / "fail").touch()
    failed = subprocess.run(machine.command, check=False, capture_output=True, text=True)
    assert "apt-get cannot install demo" in failed.stderr
    assert not machine.policy.exists()

    (machine.root / "fail").unlink()
    subprocess.run(machine.command, check=True)
    machine.assert_is_tidy(None)
