"""How much hunts on embedded hosts test: hunting.py SYSTEM PROGRAM ...

Each program is the `splitbrain` of an installation, by default this one. They hunt one after the
other, since a hunt uses all processors. Only runs with a verdict count, valid or invalid.
"""

import argparse
import json
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

COLUMNS = (
    *("program", "version of the system", "faults a minute", "kinds of fault"),
    *("operations a minute", "runs with a verdict", "failures"),
)


def row_of(summary: dict) -> tuple[object, ...]:
    """Return the figures in what `hunt --json` printed."""
    minutes, counts = summary["elapsed_s"] / 60, summary["counts"]
    return (
        summary["version"],
        f"{sum(summary['faults'].values()) / minutes:.1f}",
        len(summary["faults"]),
        f"{summary['operations'] / minutes:,.0f}",
        f"{counts['valid'] + counts['invalid']} of {summary['runs']}",
        ", ".join(one["finding"] or one["anomaly"] for one in summary["failures"]),
    )


def main() -> None:
    """Print a table with a row for each hunt."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--for", dest="minutes", type=float, default=3, help="minutes [3]")
    parser.add_argument("--seed", type=int, default=0, help="seed of the first run [0]")
    parser.add_argument("--with", dest="options", default="", help="further options of `hunt`")
    parser.add_argument("--store", type=Path, help="keep the runs in this new directory")
    parser.add_argument("system")
    parser.add_argument("programs", nargs="*", metavar="PROGRAM")
    given = parser.parse_args()
    programs = given.programs or [str(Path(sys.executable).with_name("splitbrain"))]
    words = ["hunt", "--system", given.system, "--cluster", "embedded", "--seed", str(given.seed)]
    words += [
        "--for",
        f"{60 * given.minutes:g}s",
        "--no-shrink",
        "--json",
        *shlex.split(given.options),
    ]
    print(f"| {' | '.join(COLUMNS)} |\n|{'---|' * len(COLUMNS)}", flush=True)
    with tempfile.TemporaryDirectory(prefix="splitbrain-benchmark-") as folder:
        for number, program in enumerate(programs):
            command = [program, *words, "--store", Path(given.store or folder, str(number))]
            output = subprocess.run(command, stdout=subprocess.PIPE, check=False).stdout
            if not output:
                sys.exit(f"{program} made no hunt")
            print(f"| {program} | {' | '.join(map(str, row_of(json.loads(output))))} |", flush=True)


if __name__ == "__main__":
    main()
