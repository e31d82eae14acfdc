"""Transactions whose micro-operations are called `:read` and `:write`."""

import pytest

from splitbrain.formats.export import write_history
from splitbrain.formats.read import read_history

EVENTS = [("invoke", "[[:write 1 2] [:read 1]]"), ("ok", "[[:write 1 2] [:read 1 2]]")]


@pytest.mark.parametrize(
    ("name", "line"),
    [("h.edn", "{{:process 0, :type :{}, :f :txn, :value {}}}\n"), ("h.txt", "0\t:{}\t:txn\t{}\n")],
)
def test_the_names_lose_their_colon_and_get_it_back(tmp_path, name, line):
    path = tmp_path / name
    path.write_text("".join(line.format(*event) for event in EVENTS))
    history = read_history(path).history
    assert history[0].argument == [["write", 1, 2], ["read", 1, None]]
    assert history[0].result == [["write", 1, 2], ["read", 1, 2]]

    write_history(history, tmp_path / "exported.edn", {})
    assert EVENTS[1][1] in (tmp_path / "exported.edn").read_text()
