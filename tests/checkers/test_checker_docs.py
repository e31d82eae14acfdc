"""Check that the example histories in docs/checkers are judged as the pages say."""

import json
import re
import shlex
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.core.anomalies import ANOMALIES, UNRANKED

PAGES = sorted((Path(__file__).parents[2] / "docs/reference/checkers").glob("*.md"))
EXAMPLE = re.compile(
    r"```csv\n(.*?)```\n\n`splitbrain check (.*?)FILE\.csv` reports `([\w-]+)`", re.DOTALL
)
EXAMPLES = [
    pytest.param(*found, id=f"{page.stem}-{found[2]}")
    for page in PAGES
    for found in EXAMPLE.findall(page.read_text())
]


def test_every_history_in_the_pages_is_checked() -> None:
    assert len(EXAMPLES) == sum(page.read_text().count("```csv") for page in PAGES)
    assert len(EXAMPLES) > 5


def test_every_ranked_anomaly_is_in_the_index() -> None:
    index = (PAGES[0].parents[1] / "anomalies.md").read_text()
    ranked = [name for name, kind in ANOMALIES.items() if kind.severity is not UNRANKED]
    assert [name for name in ranked if f"`{name}`" not in index] == []


@pytest.mark.thorough(after=3)
@pytest.mark.parametrize(("history", "options", "anomaly"), EXAMPLES)
def test_example_is_judged_as_its_page_says(
    history: str, options: str, anomaly: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "history.csv"
    path.write_text(history)
    status = run_command(["check", "--json", *shlex.split(options), str(path)])
    told = json.loads(capsys.readouterr().out)
    names = [
        found["name"] for checker in told["checkers"].values() for found in checker["anomalies"]
    ]
    assert (status, anomaly in names) == (1, True), told
