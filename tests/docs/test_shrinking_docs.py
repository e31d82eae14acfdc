"""What docs/guides/shrinking.md shows is what the commands say."""

import re
from pathlib import Path

import pytest
from output_samples import read_samples, require_sample

from splitbrain.cli.main import run_command
from splitbrain.core.effects import Effect
from splitbrain.core.findings import NeededFault, Needs, Tally

PAGE = (Path(__file__).parents[2] / "docs/guides/shrinking.md").read_text()


def blocks(kind: str) -> list[str]:
    return re.findall(rf"```{kind}\n(.*?)```", PAGE, re.DOTALL)


def test_the_minimal_history_of_the_page(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    Path("stale.jsonl").write_text(blocks("json")[0])
    assert run_command(["check", "stale.jsonl", "--minimize"]) == 1
    (sample,) = (block for block in blocks("text") if block.startswith("minimal history"))
    assert sample in capsys.readouterr().out
    assert Path("stale.minimal.linearizable.jsonl").is_file()


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_the_diagram_of_the_page(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("COLUMNS", "110")
    assert run_command(["run", "--bug", "forgotten-vote", "--cluster", "sim", "--seed", "1"]) == 1
    assert run_command(["shrink", "store/latest"]) == 1
    capsys.readouterr()
    assert run_command(["show", "--diagram"]) == 0
    drawn = capsys.readouterr().out.splitlines()
    lines = blocks("text")[-1].splitlines()
    assert [line for line in drawn if line in lines] == lines


@pytest.mark.parametrize(
    ("page", "fault"),
    [
        ("shrinking", NeededFault("pause", Effect.PAUSES_PROCESS, target="the leader")),
        (
            "races",
            NeededFault("thread-pause", Effect.PAUSES_THREADS, place="store.go:31 in Store.get"),
        ),
    ],
)
def test_what_a_failure_needs_is_worded_as_on_the_page(page, fault):
    needs = Needs((fault,), Tally(4, 4), Tally(0, 4))
    require_sample(read_samples(f"docs/guides/{page}.md")[0], str(needs))
