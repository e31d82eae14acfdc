"""Commands in reports can be pasted, whatever a path holds."""

import os
import shlex
import subprocess
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest
from markdown_it import MarkdownIt

from splitbrain.cli.main import run_command
from splitbrain.engine.report.commands import command_to_repeat

ODD = "my runs `<b>x</b>` $(date)"


@pytest.mark.parametrize("name", [ODD, "it's\n$(date)\\", "\x1b[2J é\u202e1", "-x", "\udcff"])
def test_a_shell_reads_the_path_back(name):
    command = command_to_repeat(Path(name), is_run=False)
    assert command.isprintable()
    script = f'splitbrain() {{ printf %s "$2"; }}; {command}'
    read = os.fsdecode(subprocess.check_output(["bash", "-c", script]))
    assert Path(read) == Path(name)
    assert not read.startswith("-")


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_ci_files_repeat_stored_runs_and_others(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    words = "run --cluster sim --bug stale-read --seed 1 --test-count 5 --workers 1"
    run_command([*words.split(), "--store", ODD, "--summary", "s.md", "--junit", "j.xml"])
    inline = MarkdownIt().parseInline
    lines = [line for line in Path("s.md").read_text().splitlines() if "splitbrain run" in line]
    spans = [inline(line)[0].children for line in lines]
    assert all([token.type for token in span] == ["code_inline"] for span in spans)
    commands = [span[0].content for span in spans]
    assert commands == [item.text.splitlines()[-1] for item in ET.parse("j.xml").iter("failure")]
    stored, other = shlex.split(commands[0]), shlex.split(commands[-1])
    assert Path(stored[-1], "plan.json").is_file()
    assert "--replay" not in other
    assert run_command(other[1:]) == 1
