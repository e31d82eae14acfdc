"""Corrupting files while their owner changes them; needs no root."""

import pytest

from splitbrain.cluster.agent import daemon_records, paths
from splitbrain.cluster.agent.faults import corruption
from splitbrain.cluster.agent.tool import RefusedError

ASKED = {"what": "bitflip", "files": "*", "daemon": None, "bits": 1, "seed": 1}


@pytest.fixture
def data(tmp_path, monkeypatch):
    """The only data folder, with one file that stays and many that are deleted once listed."""
    folder = tmp_path / "data"
    (folder / "old").mkdir(parents=True)
    (folder / "stays").write_bytes(b"data")
    for number in range(20):
        (folder / "old" / str(number)).write_bytes(b"data")
    monkeypatch.setattr(corruption, "RECORD", tmp_path / "corrupted.jsonl")
    monkeypatch.setattr(daemon_records, "data_folders", lambda _daemon: [str(folder)])
    return folder


def vanish(data):
    for path in (data / "old").iterdir():
        path.unlink()


@pytest.mark.parametrize(("module", "moment"), [(corruption, "_size"), (paths, "append_json")])
def test_deleted_file_is_not_chosen(data, monkeypatch, module, moment):
    """Databases delete old logs."""
    act = getattr(module, moment)

    def act_late(*arguments):
        vanish(data)
        return act(*arguments)

    monkeypatch.setattr(module, moment, act_late)
    assert corruption.corrupt(ASKED)["file"] == str(data / "stays")
    assert (data / "stays").read_bytes() != b"data"


def test_no_remaining_file_is_an_error(data, monkeypatch):
    (data / "stays").unlink()
    monkeypatch.setattr(paths, "append_json", lambda _file, _event: vanish(data))
    with pytest.raises(RefusedError, match="no file with anything in it matches"):
        corruption.corrupt(ASKED)


def test_by_size_a_large_file_is_chosen_before_many_small_or_sparse_ones(data):
    (data / "large").write_bytes(b"x" * 1_000_000)
    with (data / "sparse").open("wb") as file:
        file.truncate(1_000_000_000)
    asked = [{**ASKED, "seed": seed} for seed in range(10)]
    chosen = {corruption.corrupt({**one, "by_size": True})["file"] for one in asked}
    assert chosen == {str(data / "large")}
    assert len({corruption.corrupt(one)["file"] for one in asked}) > 1
