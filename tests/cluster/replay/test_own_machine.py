"""The machines of invalid runs stay in the cache, and travel in a file. Here they are stand-ins."""

import os
import shutil
import tarfile
from pathlib import Path

import msgspec
import pyarrow as pa
import pytest

from splitbrain.cli.main import run_command
from splitbrain.cluster.replay.image import KEPT, KEPT_FOR_RUNS, Image, image_named, saved_state
from splitbrain.cluster.replay.own_machine import OwnMachine, Step, protect_machine
from splitbrain.core.errors import UsageError
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.runs.emulator.machine_export import export_machine, import_machine

MEMORY = b"kernel" + bytes((2 << 20) - 6)


@pytest.fixture(autouse=True)
def _own_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr("splitbrain.cluster.replay.image.require_room", lambda _: None)


def run_with_machine(store: Path, number: int) -> Path:
    image = image_named(f"image-{number}", lambda path: Image(path, 2))
    os.utime(image.path / "complete", (number, number))
    image.contents.write_text("Debian: redis 7\nPython: click 8\n")
    image.kernel.write_bytes(b"kernel")
    state = saved_state(image, "set up")
    state.path.mkdir()
    state.saved.memory.write_bytes(MEMORY)
    state.saved.devices.write_text(str(number))
    state.keep()
    run = RunDirectory(store / f"run-{number}")
    run.write("seal", b"of this user")
    steps = [Step(state.path.name, b"plan")]
    OwnMachine(
        image=image.name,
        fingerprint=state.fingerprint,
        steps=steps,
        qemu="QEMU 7",
        files=["/srv/mydb"],
        secrets=[],
    ).write(run)
    return run.path


def has_machine(run: Path) -> bool:
    return OwnMachine.of(run).first_state() is not None


def test_machines_of_invalid_runs_outlast_others_and_go_with_a_word(tmp_path, capsys):
    runs = []
    for number in range(1 + KEPT + KEPT_FOR_RUNS):
        runs.append(run_with_machine(tmp_path, number))
        if number != 1:
            protect_machine(runs[-1])
    assert [has_machine(run) for run in runs[:3]] == [True, False, True]
    assert not capsys.readouterr().err
    run_with_machine(tmp_path, 100)
    assert not has_machine(runs[0])
    assert f"removed the emulated machine of {str(runs[0])!r}" in capsys.readouterr().err


def test_a_machine_that_was_made_again_is_another_one(tmp_path):
    run = run_with_machine(tmp_path, 1)
    OwnMachine.of(run).first_state().saved.devices.write_text("other keys")
    with pytest.raises(UsageError, match="is not in the cache"):
        export_machine(run, tmp_path / "failure.tar")


def test_a_machine_arrives_whole_in_an_empty_cache(tmp_path):
    file = tmp_path / "failure.tar"
    about = export_machine(run_with_machine(tmp_path, 1), file)
    assert about.startswith(f"{file}: 0 MB")
    assert "- /srv/mydb\n" in about
    shutil.rmtree(tmp_path / "cache")
    run = import_machine(file)
    state = OwnMachine.of(run).first_state()
    assert (state.saved.memory.read_bytes(), state.image.memory_mb) == (MEMORY, 2)
    assert not (run / "seal").exists()


def test_a_machine_with_a_secret_is_not_exported(tmp_path):
    run = run_with_machine(tmp_path, 1)
    msgspec.structs.replace(OwnMachine.of(run), secrets=["/srv/mydb/.env"]).write(RunDirectory(run))
    with pytest.raises(UsageError, match=r"may be secret: /srv/mydb/\.env"):
        export_machine(run, tmp_path / "failure.tar")
    assert not (tmp_path / "failure.tar").exists()


def test_files_are_refused_without_trust_or_if_they_are_cut(tmp_path, capsys):
    file = tmp_path / "failure.tar"
    export_machine(run_with_machine(tmp_path, 1), file)
    whole = file.read_bytes()
    for content, flags, why in (
        (whole, [], "add --trust"),
        (whole[: len(whole) // 2], ["--trust"], "damaged or incomplete"),
        (b"a history", ["--trust"], "is neither a run nor"),
    ):
        file.write_bytes(content)
        assert run_command(["run", "--replay", str(file), *flags]) == 254
        assert why in capsys.readouterr().err
    assert not [*tmp_path.glob("cache/splitbrain/replay/imported-*")]


def test_a_file_with_a_damaged_record_does_not_stay_in_the_cache(tmp_path):
    (tmp_path / "record").write_text("{}")
    file = tmp_path / "failure.tar"
    with pa.CompressedOutputStream(str(file), "zstd") as out, tarfile.open(None, "w|", out) as tar:
        tar.add(tmp_path / "record", "run/machine.json")
    with pytest.raises(UsageError, match="damaged or incomplete"):
        import_machine(file)
    assert not [*tmp_path.glob("cache/**/machine.json")]
