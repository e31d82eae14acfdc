"""What docs/guides/many-machines.md says to type is understood by the programs that it names."""

import re
import shlex
from pathlib import Path

import click
from distributed.cli.dask_scheduler import main as scheduler
from distributed.cli.dask_worker import main as worker

from splitbrain.cli.hunt import hunt

PAGE = (Path(__file__).parents[2] / "docs/guides/many-machines.md").read_text()
SLURM_JOB = (Path(__file__).parents[2] / "examples/snippets/hunt.sbatch").read_text()
PROGRAMS = {"dask scheduler": scheduler, "dask worker": worker, "splitbrain hunt": hunt}


def blocks(language: str) -> list[str]:
    found = re.findall(r"^```(\w*)\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
    return [text for named, text in found if named == language]


def understand(words: list[str]) -> click.Context:
    """Let a program read its words as it does when it begins."""
    return PROGRAMS[" ".join(words[:2])].make_context(words[1], words[2:])


def test_command_lines_in_the_documentation_are_valid() -> None:
    lines = [line for block in [*blocks(""), SLURM_JOB] for line in block.splitlines()]
    lines = [line.removeprefix("srun ").removesuffix(" &") for line in lines]
    lines = [line.replace("$SLURM_CPUS_PER_TASK", "32") for line in lines]
    typed = [line for line in lines if line.startswith(tuple(PROGRAMS))]
    assert len(typed) == 7
    for line in typed:
        understand(shlex.split(line, comments=True))
