"""Fetching releases: from a mirror, for other processors, and what a failed tool reports."""

import hashlib
import io
import json
import shutil
import socket
import tarfile
import zipfile
from pathlib import Path
from types import SimpleNamespace

import pytest
from fake_go import fake_go

from splitbrain.cluster.copied_files import copy_to_hosts
from splitbrain.core.errors import SetupError, UsageError
from splitbrain.releases import maven
from splitbrain.releases.architecture import architecture
from splitbrain.releases.build_tool import run_tool
from splitbrain.releases.cache import fetch_release, release_path
from splitbrain.releases.conda import CondaPackage
from splitbrain.releases.go_module import GoModule

MYDB = CondaPackage("mydb")


@pytest.fixture(autouse=True)
def own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("CONDA_CHANNEL_ALIAS", "CONDARC", "SPLITBRAIN_ARCH"):
        monkeypatch.delenv(name, raising=False)


@pytest.fixture
def mirror(tmp_path: Path) -> str:
    """Return the URL of a mirror of conda-forge, whose only program says what it is for."""
    for subdir in ("linux-64", "linux-aarch64", "noarch"):
        folder = tmp_path / "mirror/conda-forge" / subdir
        folder.mkdir(parents=True)
        index = {"name": "mydb", "version": "1.0", "build": "0", "build_number": 0}
        index |= {"subdir": subdir, "depends": ["__glibc >=2.17"]}
        files = {"bin/mydb": subdir, "info/files": "bin/mydb", "info/index.json": json.dumps(index)}
        package = folder / "mydb-1.0-0.tar.bz2"
        with tarfile.open(package, "w:bz2") as archive:
            for name, text in files.items():
                member = tarfile.TarInfo(name)
                member.size = len(text)
                archive.addfile(member, io.BytesIO(text.encode()))
        index["sha256"] = hashlib.sha256(package.read_bytes()).hexdigest()
        packages = {} if subdir == "noarch" else {package.name: index}
        (folder / "repodata.json").write_text(json.dumps({"packages": packages}))
    return (tmp_path / "mirror").as_uri()


@pytest.mark.filterwarnings("error::DeprecationWarning")
def test_each_processor_gets_its_own_programs(mirror: str, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("CONDA_CHANNEL_ALIAS", mirror)
    for name, subdir in (("x86_64", "linux-64"), ("arm64", "linux-aarch64")):
        monkeypatch.setenv("SPLITBRAIN_ARCH", name)
        fetch_release(MYDB, "1.0")
        assert (release_path(MYDB, "1.0") / "bin/mydb").read_text() == subdir
    host = SimpleNamespace(run=lambda _: SimpleNamespace(stdout=b"x86_64\n"))
    with pytest.raises(SetupError, match="processor of n1 is x86_64; set SPLITBRAIN_ARCH=x86_64"):
        copy_to_hosts({"n1": host}, [str(release_path(MYDB, "1.0"))])


def test_an_unknown_processor_is_refused(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("SPLITBRAIN_ARCH", "../z80")
    with pytest.raises(UsageError, match="must be x86_64 or aarch64"):
        architecture()


def test_the_mirror_of_condarc_is_used(mirror: str, tmp_path: Path):
    (tmp_path / ".condarc").write_text(f"# channel_alias: old\nchannel_alias: '{mirror}/' # new\n")
    assert MYDB.versions() == ["1.0"]


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_go_builds_for_the_hosts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    folder, module = tmp_path / "proxy/example.test/mydb/@v", "module example.test/mydb\n"
    folder.mkdir(parents=True)
    (folder / "list").write_text("v1.0.0\n")
    (folder / "v1.0.0.info").write_text('{"Version": "v1.0.0"}')
    (folder / "v1.0.0.mod").write_text(module)
    with zipfile.ZipFile(folder / "v1.0.0.zip", "w") as archive:
        archive.writestr("example.test/mydb@v1.0.0/go.mod", module)
        archive.writestr("example.test/mydb@v1.0.0/main.go", "package main\nfunc main() {}\n")
    monkeypatch.setenv("GOPROXY", (tmp_path / "proxy").as_uri())
    monkeypatch.setenv("GOSUMDB", "off")
    monkeypatch.setenv("SPLITBRAIN_ARCH", "aarch64")
    source = GoModule("mydb", "example.test/mydb")
    fetch_release(source, "1.0.0")
    header = (release_path(source, "1.0.0") / "bin/mydb").read_bytes()
    assert (header[:4], header[18]) == (b"\x7fELF", 183)  # EM_AARCH64


def test_maven_checks_files_and_renews_its_list(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    def listing(argv, **_):
        assert {"--strict-checksums", "--update-snapshots"} <= {*argv}
        folder = tmp_path / "cache/splitbrain/maven/my/db"
        folder.mkdir(parents=True)
        (folder / "maven-metadata-former.xml").write_text("<version>1</version>")
        (folder / "maven-metadata-new.xml").write_text("<version>1</version><version>2</version>")
        raise SetupError("no versions available within the range")

    monkeypatch.setattr(maven, "run_tool", listing)
    assert maven.MavenProject("my", "db", "kafka.xml").versions() == ["1", "2"]


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.linux
@pytest.mark.skipif(shutil.which("mvn") is None, reason="Maven is not installed")
def test_maven_says_why_it_cannot_reach_its_repository(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setenv("MAVEN_OPTS", f"-Duser.home={tmp_path}")
    (tmp_path / ".m2").mkdir()
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{closed_port.getsockname()[1]}"
        mirror = f"<mirror><id>down</id><mirrorOf>*</mirrorOf><url>{url}</url></mirror>"
        settings = f"<settings><mirrors>{mirror}</mirrors></settings>"
        (tmp_path / ".m2/settings.xml").write_text(settings)
        with pytest.raises(SetupError, match="Connection refused"):
            maven.MavenProject("my", "db", "kafka.xml").versions()


@pytest.mark.parametrize(
    ("stdout", "stderr", "reason"),
    [
        ("[ERROR] No such artifact\n[ERROR] Re-run Maven\n", "\x1b[0m\x1b[0m", "No such artifact"),
        ("[ERROR] No jar -> [Help 1]\n[ERROR] \n[ERROR] Re-run Maven\n", "", "No jar"),
        ("[ERROR] No jar:\n[ERROR] \trefused\n[ERROR] -> [Help 1]\n", "", "No jar: refused"),
        ("", "go: downloading github.com/pkg/errors v0.9.1\ngo: too old\n", "go: too old"),
        ("JAVA_HOME is not defined\n", "", "JAVA_HOME is not defined"),
        ("", "", "it ended with status 1"),
    ],
)
def test_a_failed_tool_reports_its_reason(stdout: str, stderr: str, reason: str):
    script = 'printf %s "$1"; printf %s "$2" >&2; exit 1'
    with pytest.raises(SetupError) as raised:
        run_tool(("sh", "-c", script, "tool", stdout, stderr), missing="")
    assert str(raised.value) == f"sh failed: {reason}"


def test_the_go_beside_python_is_used_although_it_is_not_on_the_path(tmp_path, monkeypatch):
    fake_go(tmp_path, "go1.27.0", "echo example.test/mydb v7.7.7")
    monkeypatch.setattr("sys.executable", str(tmp_path / "python"))
    monkeypatch.setenv("GOPROXY", "off")
    assert GoModule("mydb", "example.test/mydb").versions() == ["7.7.7"]
