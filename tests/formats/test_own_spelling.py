"""A user's own checker gets the operations as the file spells them."""

import json
from pathlib import Path

import pytest

from splitbrain.engine.verdicts.options import CheckOptions
from splitbrain.formats.checking.check import check_path

CHECKER = """
from splitbrain.core.evidence import Need
from splitbrain.core.verdict import valid

class Names:
    name = "names"
    needs = frozenset({Need.HISTORY})

    def check(self, evidence):
        return valid(seen=[[item.f, item.result] for item in evidence.history])
"""


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("copies", [1, 500])
def test_only_built_in_checkers_get_the_usual_names(tmp_path: Path, copies: int) -> None:
    steps = [("invoke", "SET", 1), ("ok", "SET", 7), ("invoke", "get", None), ("ok", "get", 1)]
    events = [{"process": 0, "type": kind, "f": f, "value": value} for kind, f, value in steps]
    file = tmp_path / "history.jsonl"
    file.write_text("".join(f"{json.dumps(event)}\n" for event in events * copies))
    (tmp_path / "names.py").write_text(CHECKER)
    own = check_path(file, CheckOptions(checkers=(f"{tmp_path}/names.py:Names",)))
    assert own.verdicts["names"].stats["seen"] == [["SET", 7], ["read", 1]] * copies
    assert check_path(file, CheckOptions()).verdicts["linearizable"].valid
