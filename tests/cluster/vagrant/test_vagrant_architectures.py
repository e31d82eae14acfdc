"""How the box is built, and for which processor, on a Mac imitated by scripts."""

import os
import platform
from pathlib import Path

import pytest

from splitbrain.cluster.vagrant.acceleration import find_acceleration, qemu_program
from splitbrain.cluster.vagrant.box import cached_box, check_build_tools, copy_files, ensure_box
from splitbrain.core.errors import SetupError

ENGINE = """case $1 in
    create) echo some ;;
    start) [ -z "${BROKEN:-}" ] || { echo "box: $BROKEN" >&2; exit 1; } ;;
    cp) case $2 in some:*) echo "$2" >"$3" ;; esac ;;
esac"""


@pytest.fixture(autouse=True)
def program(tmp_path, monkeypatch):
    """Apple Silicon, on which Docker is stopped and Podman runs."""
    monkeypatch.delenv("SPLITBRAIN_ARCH", raising=False)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setattr(platform, "system", lambda: "Darwin")
    monkeypatch.setattr(platform, "machine", lambda: "arm64")

    def write(name: str, code: str) -> None:
        (tmp_path / name).write_text(f'#!/bin/sh\necho "{name} $*" >>{tmp_path}/calls\n{code}\n')
        (tmp_path / name).chmod(0o755)

    write("uname", "echo Darwin")
    write("find", "echo ssh-rsa KEY")
    write("docker", "exit 1")
    write("podman", ENGINE)
    return write


def build(folder: Path) -> Path:
    return ensure_box(folder / "my cache", copy_files(folder / "my files"), folder / "log", print)


def test_box_is_built_by_the_engine_that_answers(tmp_path):
    assert check_build_tools() == []
    box = build(tmp_path)
    assert box.read_text() == "some:/tmp/built.box\n"
    assert "virtualbox" in cached_box(box.parent, "bookworm", "virtualbox").read_text()
    calls = (tmp_path / "calls").read_text()
    assert "podman create --platform linux/arm64 " in calls
    assert calls.endswith("podman rm --force some\n")


def test_failed_build_leaves_no_box_and_no_container(tmp_path, monkeypatch):
    monkeypatch.setenv("BROKEN", "no space left")
    with pytest.raises(SetupError, match="no space left"):
        build(tmp_path)
    assert not [*(tmp_path / "my cache").iterdir()]
    assert (tmp_path / "calls").read_text().endswith("podman rm --force some\n")


def test_engine_must_run(program, tmp_path):
    program("podman", "exit 1")
    assert [advice for _, advice in check_build_tools()] == ["start Docker"]
    with pytest.raises(SetupError, match="start Docker or Podman"):
        build(tmp_path)


def test_other_processor_has_its_own_box_and_is_emulated(tmp_path, monkeypatch):
    own = cached_box(tmp_path, "bookworm")
    monkeypatch.setenv("SPLITBRAIN_ARCH", "amd64")
    assert cached_box(tmp_path, "bookworm") != own
    assert qemu_program() == "qemu-system-x86_64"
    assert find_acceleration(tmp_path / "known", None).why == "emulated, since they are x86_64"


def test_python_under_rosetta_gets_the_box_for_arm(tmp_path, monkeypatch):
    own = cached_box(tmp_path, "bookworm")
    monkeypatch.setattr(platform, "machine", lambda: "x86_64")
    monkeypatch.setattr(platform, "version", lambda: "root:xnu-11215.1.10~2/RELEASE_ARM64_T6000")
    assert cached_box(tmp_path, "bookworm") == own
