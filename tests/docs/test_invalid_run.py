"""The commands of docs/guides/invalid-run.md lead from a lost write to the file that lacks it."""

import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.formats.checking.check import show_path

PAGE = (Path(__file__).parents[2] / "docs/guides/invalid-run.md").read_text()


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
@pytest.mark.timeout(600)
def test_the_walk_from_a_lost_write_to_its_file(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}:{os.environ['PATH']}")
    run, names, ask, read_file, end = re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL)

    def output(*lines: str) -> str:
        argv = ("sh", "-c", "\n".join(lines))
        done = subprocess.run(argv, cwd=tmp_path, input=b"", stdout=subprocess.PIPE, check=False)
        return done.stdout.decode()

    try:
        assert "acknowledged writes were lost" in output(run)
        lost = show_path((tmp_path / "store/latest").resolve()).verdicts["set"].anomalies[0]
        key, read = lost.operations[0].key, lost.operations[-1]
        element = re.findall(r"misses (\d+)", lost.explanation)[0]
        assert re.findall(r"(\w+)=", names) == ["NODE", "KEY", "ELEMENT"]
        names = f"NODE={read.node} KEY={shlex.quote(json.dumps(key))} ELEMENT={element}"
        assert output(names, ask) == "0\n"
        in_file = output(names, read_file).split()
        assert element not in in_file
        assert {*map(int, in_file)} == {*read.result}
    finally:
        ended = output(names, read_file.splitlines()[0], end).splitlines()
    assert ended[0].startswith("ended the held hosts of")
    assert b"SADD" in (tmp_path / ended[-1]).read_bytes()
