"""What `--cluster replay` needs, and which options it refuses."""

from pathlib import Path
from subprocess import CompletedProcess

import pytest

from splitbrain.cli.main import run_command
from splitbrain.cluster.replay import kernel, preflight
from splitbrain.cluster.replay.cluster import Replay
from splitbrain.core.errors import SetupError


@pytest.fixture
def bare(monkeypatch: pytest.MonkeyPatch) -> None:
    """Pretend that QEMU and kmod are not installed."""
    lacks = {"qemu-system-x86", "kmod"}.__contains__
    monkeypatch.setattr(preflight, "_unsuitable", lambda: None)
    monkeypatch.setattr(preflight, "_scarce", list)
    monkeypatch.setattr(kernel, "is_available", lambda: True)
    monkeypatch.setattr(preflight, "has_program", lambda _: False)
    monkeypatch.setattr(preflight, "missing_of", lambda names, _: [*filter(lacks, names)])
    monkeypatch.setattr(preflight, "run_script", lambda *_: None)  # as without root and sudo


@pytest.mark.usefixtures("bare")
def test_missing_packages_have_a_fix(capsys: pytest.CaptureFixture[str]):
    verdict, missing = preflight.status()
    assert verdict == "MISSING"
    assert [what for what, _ in missing] == ["the package qemu-system-x86", "the package kmod"]
    assert all(
        f"apt-get install --no-install-recommends {what.split()[-1]}" in advice
        for what, advice in missing
    )
    assert run_command(["doctor", "--cluster", "replay"]) == 1
    assert "replay  MISSING" in capsys.readouterr().out


@pytest.mark.usefixtures("bare")
def test_run_without_qemu_says_what_to_install(tmp_path: Path, capsys: pytest.CaptureFixture[str]):
    assert run_command(["run", "--cluster", "replay", "--store", str(tmp_path / "store")]) == 255
    message = "splitbrain: --cluster replay needs the Debian packages qemu-system-x86, kmod; "
    advice = "as root: RUNLEVEL=1 apt-get install --no-install-recommends qemu-system-x86 kmod"
    assert capsys.readouterr().err.splitlines() == [message + advice]
    assert not (tmp_path / "store").exists()


@pytest.mark.usefixtures("bare")
def test_missing_packages_are_installed(monkeypatch: pytest.MonkeyPatch):
    asked = []

    def install(_script, arguments, _say):
        asked.append(arguments)
        monkeypatch.setattr(preflight, "missing_of", lambda *_: ())

    monkeypatch.setattr(preflight, "run_script", install)
    Replay().precheck()
    Replay().precheck()
    assert asked == [("--no-unpacking", "qemu-system-x86", "kmod")]


def test_machines_without_debian_packages_are_named(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(preflight, "has_program", lambda _: False)
    assert preflight.status()[0] == "MISSING"
    asked = []
    monkeypatch.setattr(preflight, "run_script", lambda _, names, __: asked.extend(names))
    preflight.fix(print)
    assert asked == []
    with pytest.raises(SetupError, match="--cluster replay needs "):
        preflight.require_programs()


@pytest.mark.linux
def test_a_missing_kernel_is_reported_before_a_run(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(kernel, "is_available", lambda: False)
    monkeypatch.setattr(preflight, "_is_debian", lambda: True)
    verdict, missing = preflight.status()
    assert (verdict, "apt-get update" in dict(missing).values()) == ("MISSING", True)
    monkeypatch.setattr(preflight, "_is_debian", lambda: False)
    with pytest.raises(SetupError, match="which this distribution does not have; use a Debian"):
        preflight.require_programs()


@pytest.mark.parametrize("modules", ["lib/modules/6.1", "usr/lib/modules/6.12"])
def test_the_modules_of_debian_12_and_13_are_found(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, modules: str
):
    def unpack(root: Path) -> None:
        for name in (modules, "boot/vmlinuz-6"):
            (root / name).mkdir(parents=True)

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setattr(kernel, "_download", unpack)
    monkeypatch.setattr(kernel, "try_tool", lambda *_, **__: CompletedProcess((), 0))
    assert kernel.ensure_kernel()[1].resolve() == tmp_path / "splitbrain/replay/kernel" / modules


def test_little_room_is_reported(monkeypatch: pytest.MonkeyPatch, tmp_path: Path):
    monkeypatch.setattr(preflight, "_free_mb", lambda _: 64)
    assert any("64 MB are free" in what for what, _ in preflight._scarce())
    with pytest.raises(SetupError, match=r"64 MB are free; delete files"):
        preflight.require_room(tmp_path)


def test_options_that_need_the_running_journal_are_refused(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capsys: pytest.CaptureFixture[str]
):
    monkeypatch.setattr(preflight, "require_programs", lambda *_: None)
    line = ["run", "--cluster", "replay", "--stop-on-violation", "--store", str(tmp_path / "store")]
    assert run_command(line) == 254
    assert "too late for --stop-on-violation; leave it out" in capsys.readouterr().err
    assert not (tmp_path / "store").exists()


@pytest.mark.parametrize(("system", "is_slow"), [("rabbitmq", True), ("redis", False)])
def test_slow_systems_are_announced_before_the_machine_is_made(
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    system: str,
    is_slow: bool,
):
    def make_no_image(*_: object, **__: object) -> None:
        raise SetupError("no machine is made")

    monkeypatch.setattr(preflight, "require_programs", lambda *_: None)
    monkeypatch.setattr(Replay, "require_packages", lambda *_: None)
    monkeypatch.setattr("splitbrain.runs.emulator.emulated.ensure_image", make_no_image)
    run_command(["run", "--cluster", "replay", "--system", system, "--store", str(tmp_path)])
    captured = capsys.readouterr()
    output = " ".join((captured.out + captured.err).split())
    assert "no machine is made" in output
    assert ("its first run takes" in output) == is_slow
