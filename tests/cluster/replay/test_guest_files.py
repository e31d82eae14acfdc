"""What the emulated machine is made of: its archive of files, its programs, and Debian packages."""

import io
import os
import shutil
import signal
import stat
import struct
import subprocess
from pathlib import Path

import pytest

from splitbrain.cluster.agent.tool import wait_until
from splitbrain.cluster.replay import debian_packages, guest_files
from splitbrain.cluster.replay.archive import Archive
from splitbrain.cluster.replay.debian_packages import with_dependencies
from splitbrain.cluster.replay.machine_code import idle_program, stop_program
from splitbrain.core.errors import SetupError

_ALIVE_LIMIT_S = 20.0
_X86_64 = 62


def _write_archive(path: Path, source: Path) -> None:
    with path.open("wb") as output:
        archive = Archive(output)
        archive.add("etc/deep/settings", stat.S_IFREG | 0o640, b"a=1\n")
        archive.add("etc/deep/settings", stat.S_IFREG | 0o640, b"added twice")
        archive.copy(source, "bin/program")
        archive.copy(source.with_name("link"), "bin/link")
        archive.add("empty", stat.S_IFDIR | 0o755)
        archive.finish()


@pytest.fixture
def source(tmp_path: Path) -> Path:
    """Return an executable file with a link beside it."""
    program = tmp_path / "program"
    program.write_bytes(bytes(range(256)) * 5 + b"odd")
    program.chmod(0o755)
    (tmp_path / "link").symlink_to("program")
    return program


def test_archive_can_be_unpacked(tmp_path: Path, source: Path):
    cpio = ("cpio",) if shutil.which("cpio") else ("busybox", "cpio")
    if shutil.which(cpio[0]) is None:
        pytest.skip("needs cpio or busybox")
    archive, folder = tmp_path / "archive", tmp_path / "unpacked"
    _write_archive(archive, source)
    folder.mkdir()
    with archive.open("rb") as file:
        subprocess.run((*cpio, "-idm"), stdin=file, cwd=folder, check=True, capture_output=True)
    found = {path.relative_to(folder).as_posix() for path in folder.rglob("*")}
    assert found == {"bin", "bin/link", "bin/program", "empty", "etc", "etc/deep"} | {
        "etc/deep/settings"
    }
    settings = folder / "etc/deep/settings"
    assert settings.read_bytes() == b"a=1\n"
    assert stat.S_IMODE(settings.stat().st_mode) == 0o640
    assert (folder / "bin/program").read_bytes() == source.read_bytes()
    assert stat.S_IMODE((folder / "bin/program").stat().st_mode) == 0o755
    assert (folder / "bin/link").readlink() == Path("program")


def test_equal_files_give_equal_archives(tmp_path: Path, source: Path):
    first, second = tmp_path / "first", tmp_path / "second"
    _write_archive(first, source)
    _write_archive(second, source)
    assert first.read_bytes() == second.read_bytes()


@pytest.mark.linux
def test_idle_program_runs_until_a_signal(tmp_path: Path):
    path = tmp_path / "idle"
    path.write_bytes(idle_program())
    path.chmod(0o755)
    with subprocess.Popen((path,)) as process:

        def has_run() -> bool:
            fields = Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
            return int(fields[11]) > 0  # user time, in ticks

        try:
            assert wait_until(has_run, _ALIVE_LIMIT_S, 0.02)
            assert process.poll() is None
        finally:
            process.terminate()
        assert process.wait(_ALIVE_LIMIT_S) == -signal.SIGTERM


@pytest.mark.parametrize("program", [idle_program(), stop_program()], ids=["idle", "stop"])
def test_programs_are_executables_for_x86_64(program: bytes):
    assert program.startswith(b"\x7fELF\x02\x01\x01")
    kind, machine, _, entry, segments = struct.unpack_from("<HHIQQ", program, 16)
    assert (kind, machine) == (2, _X86_64)
    _, flags, offset, address, _, size, _, _ = struct.unpack_from("<IIQQQQQQ", program, segments)
    assert flags == 0b101  # readable and executable
    assert (offset, size) == (0, len(program))
    assert address < entry < address + size


_INSTALLED = (
    # name, version, whether it is essential, Pre-Depends, Depends, Provides, status
    ("base", "1.0", "yes", "", "", "", "installed"),
    (
        "server",
        "7.0",
        "no",
        "tools (>= 2)",
        "libc6:any, none | logger, mail-agent",
        "",
        "installed",
    ),
    ("tools", "2.1", "no", "", "", "", "installed"),
    ("libc6", "2.36", "no", "", "", "", "installed"),
    ("logger", "1", "no", "", "", "", "installed"),
    ("postfix", "3", "no", "", "libc6", "mail-agent, other (= 1)", "installed"),
    ("removed", "1", "no", "", "", "", "config-files"),
    ("unrelated", "1", "no", "", "", "", "installed"),
)


@pytest.fixture
def _packages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        debian_packages, "_output", lambda *_: ["\t".join(row) for row in _INSTALLED]
    )


@pytest.mark.usefixtures("_packages")
def test_packages_come_with_what_they_depend_on():
    needed = ["base", "libc6", "logger", "postfix", "server", "tools"]
    assert with_dependencies(["server"]) == needed
    assert with_dependencies(["tools"]) == ["base", "tools"]


@pytest.mark.parametrize("status", ["triggers-pending", "half-configured", "unpacked"])
def test_a_package_counts_while_apt_works_on_it(monkeypatch: pytest.MonkeyPatch, status: str):
    line = f"libc-bin\t2.36\tyes\t\t\t\t{status}"
    monkeypatch.setattr(debian_packages, "_output", lambda *_: [line])
    assert debian_packages.versions(with_dependencies([])) == ["libc-bin 2.36"]


@pytest.mark.usefixtures("_packages")
@pytest.mark.parametrize("name", ["removed", "unknown"])
def test_packages_that_are_not_installed_are_named(name: str):
    with pytest.raises(SetupError, match=f"{name} is not installed; apt-get install {name}"):
        with_dependencies([name])


def test_files_that_only_some_users_may_read_are_left_out(tmp_path: Path):
    private = tmp_path / "private"
    private.mkdir()
    (private / "file").write_text("")
    private.chmod(0o750)
    assert guest_files._is_public(Path("/etc/passwd"))
    assert not any(map(guest_files._is_public, (private, private / "file", tmp_path / "missing")))


@pytest.mark.thorough
def test_too_many_files_are_refused_before_they_are_copied(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(guest_files, "_files_of_packages", lambda _: ())
    with (tmp_path / "large").open("wb") as file:
        file.truncate(2 << 30)  # a sparse file, which needs no space
    output = io.BytesIO()
    with pytest.raises(SetupError, match=r"takes 1500; use --cluster embedded, or --home"):
        guest_files.write_guest_files(Archive(output), (), [str(tmp_path)], tmp_path)
    assert not output.getvalue()


def test_settings_in_a_folder_that_the_user_cannot_enter_are_left_out(monkeypatch):
    """Debian gives /etc/redis to the user redis alone."""
    hidden, real_stat = "/etc/hidden/server.conf", os.stat

    def refusing_stat(path, **options):
        if str(path) == hidden:
            raise PermissionError(13, "Permission denied", hidden)
        return real_stat(path, **options)

    monkeypatch.setattr(os, "stat", refusing_stat)
    monkeypatch.setattr(guest_files, "files_of", lambda _: ["/etc/", hidden, "/usr/bin/server"])
    monkeypatch.setattr(guest_files, "public_settings", lambda _: ())
    files = {*map(str, guest_files._files_of_packages(["server"]))}
    assert {"/etc", "/usr/bin/server"} <= files
    assert hidden not in files
