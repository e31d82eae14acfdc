"""Compile the small programs of `testdata/programs`, and find their lines."""

import subprocess
from pathlib import Path

from splitbrain.cluster.clock_libraries import C_STANDARD

COUNTER = Path(__file__).parents[1] / "testdata/programs/counter.c"


def compiled(folder: Path, *flags: str, source: Path = COUNTER) -> Path:
    program = folder / "".join((source.stem, *flags)).replace("=", "")
    subprocess.run(["cc", C_STANDARD, "-O2", "-pthread", *flags, "-o", program, source], check=True)
    return program


def split_off_debug(program: Path) -> Path:
    """Strip a program, and return the file that has its debug information now."""
    debug = program.with_name("program.debug")
    subprocess.run(["objcopy", "--only-keep-debug", program, debug], check=True)
    subprocess.run(["objcopy", "--strip-all", f"--add-gnu-debuglink={debug}", program], check=True)
    return debug


def line_of(text: str, source: Path = COUNTER) -> int:
    """Return the number of the only line that has a text."""
    (number,) = (n for n, line in enumerate(source.read_text().splitlines(), 1) if text in line)
    return number
