"""A node's side of restoring an image."""

import os

import msgspec
import pytest

from splitbrain.cluster.agent.files import ownership, restoring
from splitbrain.cluster.agent.tool import RefusedError
from splitbrain.core.crash_states import NodeImage, StoredFile, pack

pytestmark = pytest.mark.linux


@pytest.fixture
def data(tmp_path, monkeypatch):
    monkeypatch.setattr(restoring, "_CONTENTS", tmp_path / "contents")
    monkeypatch.setattr(restoring, "_STAMPS", tmp_path / "stamps")
    monkeypatch.setattr(ownership, "is_lasting", lambda: False)
    (tmp_path / "data").mkdir()
    return (tmp_path / "data").resolve()


def restore(data, files, contents=None):
    """files: by their path within the data directory, the further fields of each."""
    usual = {"kind": "file", "mode": 0o600, "owner": (data.stat().st_uid, data.stat().st_gid)}
    pairs = files.items() if isinstance(files, dict) else files
    stored = tuple(StoredFile(path=f"{data}/{name}", **usual | fields) for name, fields in pairs)
    image = msgspec.to_builtins(NodeImage(stored, contents or {}))
    restoring.restore({"folders": {str(data): "db"}, **image})


def test_what_a_daemon_has_changed_is_written_again_and_nothing_else(data):
    files = {name: {"digest": "d1", "size": 5} for name in ("log", "table")}
    restore(data, files, {"d1": pack([(1, b"ab")])})
    written_ns = (data / "table").stat().st_mtime_ns
    (data / "log").write_bytes(b"other")
    (data / "new").mkdir()

    restore(data, files)
    assert {it.name: it.read_bytes() for it in data.iterdir()} == dict.fromkeys(files, b"\0ab\0\0")
    assert (data / "table").stat().st_mtime_ns == written_ns


def test_times_and_extended_attributes_replace_those_of_the_image_before(data):
    try:
        os.setxattr(data, "user.probe", b"")
    except OSError:
        pytest.skip("this file system has no extended attributes")
    for name, time_ns in (("user.old", 5), ("user.new", 7)):
        about = {"xattrs": ((name, b"\xff"),), "times_ns": (1, time_ns)}
        files = {"d": {"kind": "folder", "mode": 0o700, **about}, "d/f": {"digest": "d1", **about}}
        restore(data, files, {"d1": pack([])})
    for path in (data / "d", data / "d/f"):
        assert [it for it in os.listxattr(path) if it.startswith("user.")] == ["user.new"]
        assert (os.getxattr(path, "user.new"), path.stat().st_mtime_ns) == (b"\xff", 7)


@pytest.mark.parametrize(
    "files",
    [
        {"../beside": {"kind": "folder"}},
        {"link": {"kind": "symlink", "target": ".."}, "link/beside": {"kind": "folder"}},
        [
            ("link", {"kind": "symlink", "target": ".."}),
            ("link", {"kind": "folder", "mode": 0o700}),
            ("link/beside", {"kind": "folder"}),
        ],
    ],
)
def test_an_image_that_leaves_the_data_directory_changes_nothing(data, files):
    (data / "log").touch()
    with pytest.raises(RefusedError, match="in none of the `data_dirs`"):
        restore(data, files)
    assert [it.name for it in data.iterdir()] == ["log"]
    assert not (data.parent / "beside").exists()


def test_a_second_name_of_a_link_changes_no_mode_behind_it(data):
    (beside := data.parent / "beside").touch(0o400)
    link = {"kind": "symlink", "target": str(beside)}
    with pytest.raises(RefusedError, match="in none of the `data_dirs`"):
        restore(data, {"link": link, "same": {"same_as": f"{data}/link"}})
    restore(data, {"link": link, "same": {**link, "same_as": f"{data}/link"}})
    assert (data / "same").is_symlink()
    assert beside.stat().st_mode & 0o777 == 0o400
