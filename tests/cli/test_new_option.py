"""A new option of the plan works once it has a field and a flag, as CONTRIBUTING.md describes.

The test runs this file as a program, which adds the lines of that recipe to the two modules while
it imports them. It therefore imports nothing of splitbrain before that.
"""

import contextlib
import io
import json
import os
import re
import subprocess
import sys
from importlib.machinery import SourceFileLoader
from pathlib import Path

import pytest

RUN = "run --cluster sim --nodes 1 --time-limit 1 --nemesis none --seed 1 --json"


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_a_field_and_a_flag_are_enough(repository: Path, tmp_path: Path) -> None:
    argv = (sys.executable, __file__, repository / "CONTRIBUTING.md")
    done = subprocess.run(argv, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr


def follow_recipe(page: Path) -> None:
    recipe = page.read_text().partition("## Add an option of `run`")[2]
    field, flag = re.findall(r"^\| \d\. .*\| `(.*)` \|$", recipe, re.MULTILINE)[:2]
    additions = {
        "splitbrain.core.run": ("    seed: int = 0\n", f"    {field}\n"),
        "splitbrain.cli.run": ("@PLUGIN_TIMEOUT\n", f"{flag}\n"),
    }
    unchanged_code = SourceFileLoader.get_code

    def get_code(loader, name):
        if name not in additions:
            return unchanged_code(loader, name)
        line, added = additions[name]
        return loader.source_to_code(loader.get_source(name).replace(line, line + added), name)

    SourceFileLoader.get_code = get_code


def use_the_option() -> None:
    from splitbrain.cli.from_python import run_with
    from splitbrain.cli.main import run_command
    from splitbrain.cli.trust import needing_trust

    def output(line: str) -> str:
        text = io.StringIO()
        with contextlib.redirect_stdout(text), contextlib.redirect_stderr(text):
            run_command(line.split())
        return text.getvalue()

    def stored(line: str, store: str) -> int:
        output(f"{line} --store {store}")
        return json.loads(Path(store, "latest/plan.json").read_text())["batch_size"]

    group = output("run --help").partition("Load and checks:")[2].partition("Faults:")[0]
    assert "--batch" in group
    assert "is not a whole number from 1 to 100" in output(f"{RUN} --batch 101")
    assert stored(RUN, "default") == 1
    assert stored(f"{RUN} --batch 7", "flag") == 7

    os.environ["SPLITBRAIN_BATCH"] = "8"
    assert stored(RUN, "variable") == 8
    assert stored("run --json --replay flag/latest", "replayed") == 7

    _, (result,) = run_with({"replay": "flag/latest", "batch_size": 9, "store": "python"})
    assert result.plan.batch_size == 9
    assert not [*needing_trust([result.plan])]


if __name__ == "__main__":
    follow_recipe(Path(sys.argv[1]))
    use_the_option()
