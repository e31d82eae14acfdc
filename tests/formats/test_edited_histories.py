"""A history that was pasted or edited by hand gets a message that names the slip."""

import pytest

from splitbrain.core.errors import MalformedHistoryError
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.formats.read import read_history

CALL = '{"process": 0, "type": "invoke", "f": "write", "value": "a // b"}'
DONE = CALL.replace("invoke", "ok")


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("h.jsonl", f"```json\n{CALL}\n{DONE}\n```\n", ":1: this is a Markdown code fence"),
        ("h.jsonl", f"{CALL}\n{DONE}\n```\n", ":3: this is a Markdown code fence"),
        ("h.md", "~~~\n{:process 0 :type :invoke :f :read}\n~~~\n", ":1: this is a Markdown"),
        ("h.jsonl", f"{CALL} // slow\n{DONE}\n", ":1: JSON does not allow comments"),
        ("h.jsonl", f"{CALL}\n# slow\n{DONE}\n", ":2: JSON does not allow comments"),
        ("h.json", f"[\n/* slow */\n{CALL},\n{DONE}]", ":2: JSON does not allow comments"),
        ("h.jsonl", f"{CALL}\r{DONE}\r", ":1: the lines end with a carriage return"),
        ("h.jsonl", f"{CALL}\n{DONE[:-1]},}}\n{CALL}\n", ":2: invalid JSON"),
        (
            "h.csv",
            "process,f,result,start,end\n0,write,,1,2\n1,read,7,3,4",
            "write without a value",
        ),
        ("h.csv", "process,f,result,start,end\n0,PUT,ok,1,2\n1,GET,7,3,4", "without a value"),
    ],
)
def test_the_error_names_the_slip(tmp_path, name, text, message):
    (tmp_path / name).write_bytes(text.encode())
    with pytest.raises(MalformedHistoryError, match=message):
        read_history(tmp_path / name)


def test_a_misspelt_write_is_not_denied(tmp_path):
    file = tmp_path / "h.csv"
    file.write_text("process,f,value,start,end\n0,wirte,10,1,2\n0,write,11,3,4\n1,read,10,5,6\n")
    verdict = check_path(file, CheckOptions()).verdicts["linearizable"]
    assert "unless wirte wrote it" in verdict.anomalies[0].explanation
    assert "did you mean write?" in verdict.reasons[0]
