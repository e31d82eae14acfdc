"""A user's copy of examples/vagrant, with the installed wheel and its own Vagrantfile."""

import os
import shlex
from pathlib import Path

import pytest

from splitbrain.core.fault_history import fault_lives
from splitbrain.engine.store.run_directory import load_run

pytestmark = [pytest.mark.vagrant, pytest.mark.timeout(3600)]

MACHINES = ("db1", "db2", "db3")
VAGRANT = ("splitbrain", "cluster", "vagrant")
HUNT = ("splitbrain", "hunt", "--cluster", "vagrant:.", "--workload", "register", "--no-shrink")
EVERY_FAULT = (
    *("partition", "packets", "reset", "dns", "kill", "stop", "pause", "restart", "stress"),
    *("clock", "reboot", "power", "disk", "file-crash", "file-power", "corruption"),
)
"""The others act through what a system or its client declares."""
MOST_HUNTS = len(EVERY_FAULT)

# Its files lie beside the system's /data/kv, and have names that begin like it.
NEIGHBOUR = r"""set -e
mkdir -p /data/kv.backup
for file in /data/kv.backup/entries /data/kv.old; do head -c 65536 /dev/urandom >$file; done
sha256sum /data/kv.backup/entries /data/kv.old /usr/local/bin/kv-server >/root/hashes
: >/root/failures
cat >/root/neighbour.py <<PROGRAM
import os, time
while True:
    try:
        with open("/data/kv.journal", "a") as journal:
            journal.write("alive\n")
    except OSError as error:
        with open("/root/failures", "a") as failures:
            print(error, file=failures)
        os.sync()
    time.sleep(0.2)
PROGRAM
cat >/etc/systemd/system/neighbour.service <<UNIT
[Service]
ExecStart=/usr/bin/python3 /root/neighbour.py
[Install]
WantedBy=multi-user.target
UNIT
systemctl enable --now neighbour
"""
# A power cut may leave zeros at the end of the journal.
IS_UNHARMED = r"""set -ex
sha256sum --check /root/hashes
systemctl is-active neighbour
diff /dev/null /root/failures
[ "$(tr -d '\0' </data/kv.journal | sort -u)" = alive ]
[ ! -e /data/kv ]
"""
UNDECLARED = '''
from dataclasses import replace

from kv import Kv


class Undeclared(Kv):
    """The hunt has to find out where the data are."""

    def daemons(self, node, topology):
        return [replace(spec, data_dirs=()) for spec in super().daemons(node, topology)]
'''


@pytest.fixture
def project(example, state_folder, tmp_path, monkeypatch):
    """The copy, with a box in a home of Vagrant's own. Its machines are destroyed in the end."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    if not (Path.home() / ".vagrant.d/plugins.json").exists() and "VAGRANT_HOME" not in os.environ:
        monkeypatch.setenv("VAGRANT_HOME", str(tmp_path / "home"))
    copy = example("vagrant")
    copy.run("splitbrain", "cluster", "add-box")
    yield copy
    copy.run(*VAGRANT, "destroy", "--force")
    assert not list(tmp_path.glob("state/splitbrain/vagrantfiles/*/place"))


def faults_that_took_hold(store: Path) -> set[str]:
    kinds = set()
    for run in {result.parent.resolve() for result in store.glob("*/*/result.json")}:
        lives = fault_lives(load_run(run).evidence.faults or ())
        kinds |= {life.kind for life in lives if life.took_hold}
    return kinds


@pytest.mark.slow("CI has a suite on our machines, and attached hunts on embedded hosts")
def test_a_hunt_finds_the_bug_of_the_provisioned_service(project):
    bug = ("--attach", "--system", "kv.py", "--option", "port=7000", "--nemesis", "isolate.py")
    # Emulated machines serve about five operations a second. Asking for more delays each fault.
    short = ("--nodes", "3", "--rate", "4", "--seed", "1", "--fail-fast")
    hunt = project.run(
        *HUNT, *bug, *short, "--for", "20m", "--checker", "no_old_values.py", status=1
    )
    assert "stale-read" in hunt.stdout
    assert faults_that_took_hold(project.folder / "store") == {"isolate"}


@pytest.mark.slow("CI has a suite on our machines, and attached hunts on embedded hosts")
def test_the_suite_passes_twice_on_the_same_machines(project):
    vagrantfile = (project.folder / "Vagrantfile").read_bytes()
    assert "3 passed" in project.run("pytest").stdout
    project.run(*VAGRANT, "ssh", "db2", "-c", "touch mine && sync")
    project.run(*VAGRANT, "halt", "db2")
    assert "3 passed" in project.run("pytest").stdout
    project.run(*VAGRANT, "ssh", "db2", "-c", "test -e mine -a ! -e /opt/kv -a ! -e /data/kv")
    assert (project.folder / "Vagrantfile").read_bytes() == vagrantfile
    assert faults_that_took_hold(project.folder / "store") == {"isolate", "kill", "power"}


@pytest.mark.slow("CI shows on hosts that only a daemon's own files are damaged and removed")
def test_a_hunt_with_every_fault_spares_a_neighbour(project):
    project.run(*VAGRANT, "up")
    for machine in MACHINES:
        project.run(*VAGRANT, "ssh", machine, "--", shlex.join(("sudo", "sh", "-c", NEIGHBOUR)))
    (project.folder / "undeclared.py").write_text(UNDECLARED)
    missing = set(EVERY_FAULT)
    for _ in range(MOST_HUNTS):  # each goes on with the kinds that earlier ones had no time for
        # A disk fault hits all who write in a directory, so it needs a declared one.
        system = "kv.py" if missing == {"disk"} else "undeclared.py:Undeclared"
        given = ("--system", system, "--nemesis", ",".join(sorted(missing)))
        limits = ("--nodes", "3", "--rate", "5", "--for", f"{20 * len(missing)}s")
        hunt = project.run(*HUNT, *given, *limits, status=None)
        assert hunt.returncode in (0, 1, 2), hunt.stdout + hunt.stderr  # corruption may break kv
        missing -= faults_that_took_hold(project.folder / "store")
        if not missing:
            break
    for machine in MACHINES:
        project.run(*VAGRANT, "ssh", machine, "--", shlex.join(("sudo", "sh", "-c", IS_UNHARMED)))
    assert not missing, hunt.stdout
