"""How long `splitbrain check` takes from a file to a verdict, and how much memory it needs.

    python benchmarks/verdicts.py [--scale SHARE] [--repeats N] [--program PATH ...] [CASE ...]

Each check is a whole process, with compiled modules as after an installation. Prints the median of
its processor time with the range, and its peak memory. Several programs, such as two installed
versions, take turns. Porcupine's search gets the operations of the same register file, already
paired and numbered, within limits of time and memory. Files as other programs write them also get
the ratio of their time to that of the same history in plain JSON lines.
"""

import argparse
import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from multiprocessing import get_context
from pathlib import Path
from statistics import median

import history_files
import msgspec

PORCUPINE_LIMIT_S, PORCUPINE_MEMORY_MB = 60, 3000
SMALL = 200
"""The size of a history that is checked first, so that all modules are compiled."""


@dataclass(frozen=True, slots=True)
class Case:
    """A file and how it is checked."""

    write: Callable[[Path, int], None]
    size: int
    suffix: str = ".jsonl"
    consistency: str | None = None
    is_compared: bool = False
    """Porcupine gets it as well."""
    is_broken: bool = False
    baseline: str | None = None
    """The case that has the same history in plain JSON lines."""


CASES = {
    "registers-small": Case(history_files.registers, 10_000, is_compared=True),
    "registers-medium": Case(history_files.registers, 100_000, is_compared=True),
    "registers": Case(history_files.registers, 1_000_000, is_compared=True),
    "registers-edn": Case(history_files.registers, 1_000_000, ".edn"),
    "registers-parquet": Case(history_files.registers, 1_000_000, ".parquet"),
    "registers-csv": Case(history_files.register_table, 50_000, ".csv"),
    "extra-fields": Case(history_files.logged_registers, 1_000_000, baseline="registers"),
    "csv-events": Case(history_files.register_events, 1_000_000, ".csv", baseline="registers"),
    "csv-dates": Case(history_files.wide_register_table, 1_000_000, ".csv", baseline="registers"),
    "cas": Case(history_files.compare_and_sets, 1_000_000),
    "csv-cas": Case(history_files.compare_and_set_events, 1_000_000, ".csv", baseline="cas"),
    "appends": Case(history_files.appends, 1_000_000),
    "appends-edn": Case(history_files.appends, 1_000_000, ".edn"),
    "appends-parquet": Case(history_files.appends, 1_000_000, ".parquet"),
    "log": Case(history_files.log, 1_000_000),
    "bank-small": Case(history_files.bank, 30_000, is_broken=True),
    "bank": Case(history_files.bank, 300_000, is_broken=True),
    "plume-read-committed": Case(history_files.plume, 100_000, ".txt", "read-committed"),
    "plume-read-atomic": Case(history_files.plume, 100_000, ".txt", "read-atomic"),
    "plume-causal": Case(history_files.plume, 100_000, ".txt", "causal"),
    "awdit-read-committed": Case(history_files.awdit, 100_000, ".txt", "read-committed"),
}


@dataclass(frozen=True, slots=True)
class Usage:
    """What one process took, and what it printed."""

    seconds: float
    memory_mb: float
    status: int
    output: bytes


def main() -> None:
    """Measure the cases."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="*", metavar="CASE", help=f"of {', '.join(CASES)}")
    parser.add_argument("--scale", type=float, default=1.0, help="a factor for all sizes")
    parser.add_argument("--repeats", type=int, default=3)
    parser.add_argument("--program", action="append", help="a program `splitbrain` to measure")
    options = parser.parse_args()
    if unknown := set(options.cases) - CASES.keys():
        parser.error(f"there is no case {min(unknown)}; the cases are {', '.join(CASES)}")
    programs = options.program or [str(Path(sys.executable).with_name("splitbrain"))]
    with tempfile.TemporaryDirectory(prefix="splitbrain-bench-") as folder:
        os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
        os.environ["PYTHONPYCACHEPREFIX"] = str(Path(folder, "compiled"))
        medians: dict[tuple[str, str], float] = {}
        for name in _add_baselines(options.cases or list(CASES)):
            case = CASES[name]
            size = max(SMALL, round(case.size * options.scale))
            _checks(programs, case, _apart(_file, case, SMALL, Path(folder)))
            path = _apart(_file, case, size, Path(folder))
            print(f"{name}: {size:,} operations, {path.stat().st_size / 1e6:.1f} MB", flush=True)
            rounds = [_checks(programs, case, path) for _ in range(options.repeats)]
            for program, usages in zip(programs, zip(*rounds, strict=True), strict=True):
                medians[name, program] = median(usage.seconds for usage in usages)
                figures = _figures(usages)
                if case.baseline:
                    ratio = medians[name, program] / medians[case.baseline, program]
                    figures += f"  {ratio:.2f} times {case.baseline}"
                print(f"  {figures}  {program}", flush=True)
            if case.is_compared and name in (options.cases or CASES):
                print(f"  {_porcupine(path)}", flush=True)


def _add_baselines(names: Sequence[str]) -> list[str]:
    """Return the names of these cases, each after that of its baseline."""
    ordered = []
    for name in names:
        ordered += [CASES[name].baseline or name, name]
    return list(dict.fromkeys(ordered))


def _apart[T](function: Callable[..., T], *arguments: object) -> T:
    """Call a function in another process: the peak memory of this one counts for its children."""
    with ProcessPoolExecutor(1, mp_context=get_context("spawn")) as pool:
        return pool.submit(function, *arguments).result()


def _file(case: Case, size: int, folder: Path) -> Path:
    """Return the file of a case; write it unless an earlier case has."""
    from splitbrain.formats.export import write_history  # noqa: PLC0415 - see `_apart`
    from splitbrain.formats.read import read_history  # noqa: PLC0415 - see `_apart`

    path = folder / f"{case.write.__name__}-{size}{case.suffix}"
    if not path.exists():
        if case.suffix in (".edn", ".parquet"):
            write_history(
                read_history(_file(Case(case.write, size), size, folder)).history, path, {}
            )
        else:
            case.write(path, size)
    return path


def _checks(programs: Sequence[str], case: Case, path: Path) -> list[Usage]:
    level = ("--consistency", case.consistency) if case.consistency else ()
    usages = [_usage((program, "check", str(path), *level)) for program in programs]
    for usage in usages:
        if usage.status != case.is_broken:
            sys.exit(f"{path.name} did not get the expected verdict:\n{usage.output.decode()}")
    return usages


def _usage(command: Sequence[str], given: Path = Path(os.devnull)) -> Usage:
    with given.open("rb") as file, tempfile.TemporaryFile() as output:
        process = subprocess.Popen(command, stdin=file, stdout=output)
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
        output.seek(0)
        seconds, memory_mb = usage.ru_utime + usage.ru_stime, usage.ru_maxrss * 1024 / 1e6
        return Usage(seconds, memory_mb, process.returncode, output.read())


def _figures(usages: Sequence[Usage]) -> str:
    seconds = [usage.seconds for usage in usages]
    spread = f"({min(seconds):.2f} to {max(seconds):.2f})"
    return f"{median(seconds):6.2f} s {spread:16} {max(u.memory_mb for u in usages):6,.0f} MB"


def _porcupine(path: Path) -> str:
    """Return the figures of one run of Porcupine, and its answers."""
    request = path.with_suffix(".request")
    usage = _usage((_apart(_write_request, path, request),), request)
    lines = [msgspec.json.decode(line) for line in usage.output.splitlines()]
    answers = {f"{line['answer']} {line.get('reason', '')}" for line in lines if "answer" in line}
    return f"{_figures([usage])}  Porcupine: {', '.join(sorted(map(str.strip, answers)))}"


def _write_request(path: Path, request: Path) -> str:
    """Write the history in a file as a request to Porcupine; return the program that reads it."""
    from checker_rows.linearizable import porcupine_request  # noqa: PLC0415 - see `_apart`

    from splitbrain.checkers.registers.porcupine.helper import ensure_helper  # noqa: PLC0415
    from splitbrain.formats.read import read_history  # noqa: PLC0415

    asked = porcupine_request(read_history(path).history, PORCUPINE_LIMIT_S, PORCUPINE_MEMORY_MB)
    request.write_bytes(msgspec.json.encode(asked))
    return str(ensure_helper())


if __name__ == "__main__":
    main()
