"""Checks many paths in parallel, in processes or on Dask workers."""

import glob
import shutil
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path

from splitbrain.core.run import RunResult
from splitbrain.engine.verdicts.options import CheckOptions
from splitbrain.formats.checking.check import check_path
from splitbrain.parallel.calls import Job, open_executor, run_calls
from splitbrain.user_code.portable_files import Files, files_of, require_relative, write_files

Judged = tuple[Path, Callable[[], RunResult]]
"""A path with a function that returns its result, or raises what `check_path` raises."""


def of_this_machine(
    paths: Sequence[Path], options: CheckOptions, workers: int | None
) -> Iterator[Judged]:
    """Check paths in worker processes."""
    with open_executor(workers=workers) as executor:
        for ended in run_calls(executor, check_path, ((path, options) for path in paths)):
            for job in ended:
                yield job.given[0], job.result


def of_dask(paths: Sequence[Path], options: CheckOptions, dask: str) -> Iterator[Judged]:
    """Check paths on the workers of a Dask scheduler, which get copies of the files."""
    for path in paths:
        require_relative(path)
    unreadable: list[Path] = []

    def inputs() -> Iterator[tuple[Path, Files, CheckOptions]]:
        for path in paths:
            try:
                files = files_of([path])
            except OSError:
                unreadable.append(path)
            else:
                yield path, files, options

    with open_executor(dask=dask, names=(*options.checkers, options.model or "")) as executor:
        for ended in run_calls(executor, check_copy, inputs()):
            for job in ended:
                yield job.given[0], partial(_receive_result, job)
    for path in unreadable:
        yield path, partial(check_path, path, options)  # a local check says why it is unreadable


def check_copy(path: Path, files: Files, options: CheckOptions) -> tuple[RunResult, Files]:
    """Check files that were sent to this worker; return the result and all files written."""
    write_files(files, Path())
    try:
        result = check_path(path, options)
        files_afterwards = files_of([path, *_minimal_histories(path)])
    finally:
        for file in (path, *_minimal_histories(path)):
            if file.is_dir():
                shutil.rmtree(file)
            else:
                file.unlink(missing_ok=True)
    return result, {
        name: data for name, data in files_afterwards.items() if files.get(name) != data
    }


def _minimal_histories(path: Path) -> Sequence[Path]:
    """Return the minimal histories that were written next to a file."""
    return list(path.parent.glob(f"{glob.escape(path.stem)}.minimal.*"))


def _receive_result(job: Job[tuple[RunResult, Files]]) -> RunResult:
    result, written = job.result()
    write_files(written, Path())
    return result
