"""The tutorial's code works as it is printed, after a plain `pip install`."""

import re
from pathlib import Path

import pytest
from output_samples import read_samples, require_sample

from splitbrain.cli.main import run_command

BLOCK = re.compile(r"Put this into `([^`]+)`[^\n]*:\n\n```python\n(.*?)```", re.DOTALL)


@pytest.fixture
def page(repository: Path) -> str:
    return (repository / "docs/start/tutorial.md").read_text()


def test_the_commands_of_the_tutorial_exist(repository: Path) -> None:
    text = (repository / "docs/start/tutorial.md").read_text() + (
        repository / "README.md"
    ).read_text()
    blocks = re.findall(r"^```\w*\n(.*?)^```", text, re.MULTILINE | re.DOTALL)
    said = set(re.findall(r"^splitbrain (\w+)", "\n".join(blocks), re.MULTILINE))
    assert said >= {"run", "check", "list", "doctor", "cleanup"}
    for command in said:
        assert run_command([command, "--help"]) == 0


@pytest.mark.wheel
@pytest.mark.embedded
def test_the_tutorial_needs_neither_go_nor_extras(plain_project, page: str) -> None:
    plain_project.run("python", "-c", "import matplotlib", status=1)
    diagnoses = plain_project.run("splitbrain", "doctor").stdout
    assert "This is enough for the tutorial" in diagnoses
    assert re.search(r"porcupine +DEGRADED", diagnoses)
    ((name, code),) = BLOCK.findall(page)
    command = re.findall(r"^pytest .*", page, re.MULTILINE)[0].split()
    passing, failing, _ = read_samples("docs/start/tutorial.md")

    (plain_project.folder / name).write_text(code)
    require_sample(passing, plain_project.run(*command).stdout)

    (plain_project.folder / name).write_text(code.replace("nodes=3", 'nodes=3, bug="stale-read"'))
    simulated = plain_project.run(
        *command, "--cluster=sim", status=1
    )  # its events keep their order
    require_sample(failing, simulated.stdout)
    assert (plain_project.folder / "store/index.html").is_file()


@pytest.mark.thorough
def test_the_sample_report_has_the_parts_of_a_real_one(repository, tmp_path, capsys) -> None:
    text = (repository / "docs/concepts/how-a-run-works.md").read_text()
    command, sample = re.findall(r"```\w*\n(.*?)```", text, re.DOTALL)[:2]
    run_command([*command.split()[1:], "--cluster=sim", "--time-limit=8", f"--store={tmp_path}"])
    parts = re.compile(r"^ VALID .*|checked for.*|^  throughput|✓ \w+|took hold|^page", re.M)
    assert len(parts.findall(sample)) == 8
    assert parts.findall(sample) == parts.findall(capsys.readouterr().out)
