"""Finding and installing missing Debian packages."""

import os
import shutil
import subprocess

import pytest

from splitbrain.cluster.packages import (
    SCRIPT,
    install_on,
    missing_here,
    missing_of,
    missing_on,
    run_script,
)
from splitbrain.core.errors import ContractError, SetupError
from splitbrain.core.host import Completed

ABSENT = "splitbrain-has-no-such-package"


class Machine:
    """A host with fixed dpkg output that records its commands."""

    def __init__(self, node, installed, status=0):
        self.node, self.installed, self.status = node, installed, status
        self.files, self.installs = {}, []

    def run(self, argv, *, stdin=b"", timeout_s=30.0, check=True):
        out, status = b"", 0
        if argv[0] == "dpkg-query":
            rows = [f"{name} installed" for name in argv[4:] if name in self.installed]
            out, status = "\n".join(rows).encode(), int(len(rows) < len(argv) - 4)
        elif argv[0] == "sh":
            self.installs.append(argv[2:])
            out, status = b"packages: said\n", self.status
        elif argv[0] == "rm":
            self.files.clear()
        return Completed(argv=tuple(argv), exit_status=status, stdout=out, stderr=b"", duration_s=0)

    def put(self, data, path, *, mode=0o644):
        self.files[path] = data


def test_partly_installed_package_is_missing():
    listing = "tar installed\nredis-server config-files\n"
    assert missing_of(("tar", "redis-server", "etcd-server"), listing) == (
        "redis-server",
        "etcd-server",
    )


def test_missing_packages_of_this_machine():
    if shutil.which("dpkg-query") is None:
        pytest.skip("this is no Debian")
    assert missing_here(("tar", ABSENT)) == (ABSENT,)
    assert missing_here(()) == ()


def test_packages_are_installed_only_where_missing():
    whole, lacking = Machine("n1", {"a", "b"}), Machine("n2", {"a"})
    hosts = {"n1": whole, "n2": lacking}
    assert missing_on(hosts, ("a", "b")) == {"n2": ("b",)}
    install_on(hosts, ("a", "b"), download=False)
    assert whole.installs == []
    assert lacking.installs == [("b",)]
    assert lacking.files == {}


class Rocky(Machine):
    """A host without dpkg."""

    def run(self, argv, **_):
        return Completed(argv=tuple(argv), exit_status=127, stdout=b"", stderr=b"", duration_s=0)


def test_debian_names_do_not_count_as_missing_on_other_distributions(caplog):
    assert missing_on({"n1": Rocky("n1", set())}, ("default-jre-headless",)) == {}
    assert "n1 has no dpkg" in caplog.text


def test_failed_installation_names_the_host():
    with pytest.raises(SetupError, match="n1: packages: said"):
        install_on({"n1": Machine("n1", set(), status=1)}, ("a",), download=False)


@pytest.mark.linux
def test_script_reports_installed_packages_and_rejects_options():
    lines = []
    run_script(SCRIPT, ("tar",), lines.append)
    assert lines == ["packages: all there"]
    with pytest.raises(SetupError, match="no name of a package"):
        run_script(SCRIPT, ("--purge",), lines.append)


ENTRY = "Package: {}\nVersion: 1\nArchitecture: all\n{}\n".format


@pytest.fixture
def private_apt(tmp_path, monkeypatch):
    """The real apt-get in a folder where their-db is installed and our-db conflicts with it.

    It changes nothing: its dpkg only appends its arguments to the file that is returned.
    """
    if shutil.which("apt-get") is None:
        pytest.skip("this is no Debian")
    for folder in ("bin", "archives/partial", "etc/apt/apt.conf.d", "var/log/apt", "var/lib/apt"):
        (tmp_path / folder).mkdir(parents=True)
    for folder in ("run", "usr/sbin"):
        (tmp_path / folder).mkdir(parents=True)
    monkeypatch.setenv("DPKG_ROOT", str(tmp_path))
    apt = f"APT_CONFIG={tmp_path}/config {shutil.which('apt-get')} --with-source Packages"
    files = {
        "status": ENTRY("their-db", "Status: install ok installed"),
        "Packages": ENTRY("our-db", "Conflicts: their-db\nFilename: our.deb\nSize: 1"),
        "config": f'Dir "{tmp_path}"; Dir::Cache "{tmp_path}"; Debug::NoLocking "true";'
        f'Dir::State::status "{tmp_path}/status"; Dir::Bin::dpkg "{tmp_path}/bin/dpkg";',
        "bin/apt-get": f'#!/bin/sh\ncase "$*" in *update) ;; *) {apt} "$@" ;; esac',
        "bin/dpkg": f'#!/bin/sh\necho "$*" >>{tmp_path}/dpkg-calls',
        "bin/id": "#!/bin/sh\necho 1000",
        "bin/sudo": '#!/bin/sh\n[ "$1" != env ] || exec "$@"',
    }
    for name, text in files.items():
        (tmp_path / name).write_text(f"{text}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    return tmp_path / "dpkg-calls"


@pytest.mark.usefixtures("private_apt")
@pytest.mark.parametrize("wanted", ["our-db", "their-db-"])  # to apt the second means: remove it
def test_no_package_is_removed(wanted):
    with pytest.raises(SetupError, match=f"installing {wanted} would remove their-db, so nothing"):
        run_script(SCRIPT, (wanted,), print)


def test_asking_for_the_size_installs_nothing(private_apt, tmp_path):
    """apt needs no consent for packages that are all named, and their services would start."""
    (tmp_path / "lone/DEBIAN").mkdir(parents=True)
    (tmp_path / "lone/DEBIAN").chmod(0o755)
    fields = "Installed-Size: 7\nMaintainer: nobody\nDescription: needs no other package"
    (tmp_path / "lone/DEBIAN/control").write_text(ENTRY("lone-db", fields))
    subprocess.run(("dpkg-deb", "--build", "lone", "lone-db.deb"), check=True, capture_output=True)

    lines = []
    run_script(SCRIPT, ("--files", str(tmp_path), "lone-db"), lines.append)
    assert "installs lone-db, 7168 B with what they need" in lines[0]
    assert private_apt.read_text().count("--unpack") == 1


def test_system_packages_must_be_package_names():
    from splitbrain.catalog.system_adapter import SystemAdapter

    class Named:
        name, facts, packages = "x", {}, ("-o=x",)

        def install(self, host, topology): ...
        def daemons(self, node, topology): ...
        def client(self, vocabulary, topology): ...

    with pytest.raises(ContractError, match="names of Debian packages"):
        SystemAdapter(Named(), "x")


@pytest.mark.thorough
@pytest.mark.skipif(shutil.which("shellcheck") is None, reason="apt-get install shellcheck")
def test_script_passes_shellcheck():
    from importlib import resources

    for name in (SCRIPT, "system_packages.sh"):
        with resources.as_file(resources.files("splitbrain.cluster") / name) as path:
            subprocess.run(["shellcheck", "--severity=warning", str(path)], check=True)
