"""Test that the copy of a log has all that a run wrote, once, whatever happens to its files."""

import random
import shutil
from itertools import count

import pytest
from scaling import scaled

from splitbrain.cluster.agent.log_copy import LogCopy, Part, is_log


def lines_of(copy: LogCopy) -> list[str]:
    text = "".join(part.path.read_bytes()[part.old :].decode() for part in copy.parts)
    return sorted(text.splitlines())


def append(path, text: str) -> None:
    with path.open("a") as file:
        file.write(text)


@pytest.fixture
def begun(tmp_path):
    """Begins to copy the files of a pattern below `tmp_path`."""
    copies, numbers = [], count()

    def begin(pattern: str, folder=None) -> LogCopy:
        is_new, folder = folder is None, folder or tmp_path / f"copy{next(numbers)}"
        folder.mkdir(exist_ok=True)
        copies.append(LogCopy(str(tmp_path / pattern), folder))
        if is_new:
            copies[-1].skip_existing()
        return copies[-1]

    yield begin
    for copy in copies:
        copy.close()


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("pattern", ["db.log", "db.log*"])
def test_each_line_of_the_run_is_copied_once(tmp_path, begun, pattern):
    for seed in range(scaled(200)):
        rng, folder, written = random.Random(seed), tmp_path / str(seed), []
        folder.mkdir()
        log = folder / "db.log"
        log.write_text("from an earlier run\n" * rng.choice([1, 100]))
        (folder / "db.log.0").write_text("from the day before\n")
        copy = begun(f"{seed}/{pattern}")
        for step in range(1, 12):
            written.append(f"line {step} {'x' * rng.randrange(300)}")
            append(log, f"{written[-1]}\n")
            event = rng.choice(["none", "rename", "copytruncate", "empty", "delete", "reboot"])
            if event == "rename":  # without a look: several rotations may come between two
                log.rename(folder / f"db.log.{step}")
            elif event == "copytruncate":
                shutil.copy(log, folder / f"db.log.{step}")
                log.write_text("")
                copy.look(is_last=True)
            elif event != "none":
                copy.look(is_last=True)
            if event == "empty":
                log.write_text("")
            elif event == "delete":
                written.append(f"last words {step}")
                append(log, f"{written[-1]}\n")
                log.unlink()
            elif event == "reboot":
                copy.close()
                copy = begun(f"{seed}/{pattern}", copy.parts[0].path.parent)
        copy.look(is_last=True)
        assert (lines_of(copy), copy.losses, copy.errors) == (sorted(written), [], []), seed
        copy.close()


def test_a_pattern_finds_new_files_in_new_folders_but_no_others(tmp_path, begun):
    copy = begun("logs/**/tsan.*")
    (tmp_path / "logs/deep").mkdir(parents=True)
    for name in ("tsan.7", "deep/tsan.8", "asan.9", "tsan.6.gz"):
        (tmp_path / "logs" / name).write_text(f"{name}\n")
    (tmp_path / "logs/tsan.link").symlink_to(tmp_path / "logs/asan.9")
    copy.look()
    assert lines_of(copy) == ["deep/tsan.8", "tsan.7"]
    assert is_log("/var/log/db.log.1", ["/var/log/db.log"])
    assert not is_log("/var/log/db.log.lock", ["/var/log/db.log"])


def test_a_log_that_a_power_cut_shortened_is_not_copied_twice(tmp_path, begun):
    copy, log = begun("db.log"), tmp_path / "db.log"
    log.write_text("synced\nunsynced\n")
    copy.look()
    log.write_text("synced\n")
    again = begun("db.log", copy.parts[0].path.parent)
    again.look()
    append(log, "booted\n")
    again.look()
    assert lines_of(again) == ["booted", "synced", "unsynced"]


def test_what_cannot_be_copied_is_named(tmp_path, begun, monkeypatch):
    def full(*_):
        raise OSError(28, "No space left on device")

    copy, log = begun("db.log"), tmp_path / "db.log"
    log.write_text("panic: boom\n")
    with monkeypatch.context() as patched:
        patched.setattr(Part, "extend", full)
        copy.look()
    assert "No space left" in copy.errors[0]
    log.write_text("")
    copy.look()
    assert copy.losses == [f"{log} was emptied before 12 bytes were copied"]
    folder = begun("copy0")
    folder.look()
    assert "is no regular file" in folder.errors[0]
