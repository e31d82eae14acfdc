"""Checks many paths, one after the other or in parallel.

Several files may also be one history, with a log for each client. Checked separately, they would
show false anomalies, such as reads of values that nobody wrote. So such files are merged.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from splitbrain.core.errors import UsageError
from splitbrain.core.run import RunResult
from splitbrain.engine.verdicts.options import CheckOptions
from splitbrain.formats.checking.check import check_path
from splitbrain.formats.read import read_logs_of_clients
from splitbrain.formats.time_order import CoarseTimesError
from splitbrain.util.resource_limits import within

_NUMBER = re.compile(r"\d+")


def check_paths(
    paths: Sequence[Path],
    options: CheckOptions,
    *,
    workers: int | None = None,
    dask: str | None = None,
    merge: bool | None = None,
) -> Iterator[tuple[Path, Callable[[], RunResult]]]:
    """Check paths, and yield each with a function that returns its result or raises its error.

    merge: whether the paths are files of one history, each the log of a client; None: they are if
        their names differ only in numbers, their processes differ, and each event has a time.
        Merged files yield one result, under the first path.
    workers: number of processes; None: only this one.
    dask: address of a Dask scheduler whose workers are used; the files are sent there, and files
        written next to them are sent back.

    Raises: UsageError when the cluster cannot be used.
    """
    if merge:
        yield paths[0], partial(check_path, paths[0], _with_other_files(paths, options))
        return

    may_be_client_logs = merge is None and _have_names_of_clients(paths)
    merged_check = _make_merged_check(paths, options) if may_be_client_logs else None
    if merged_check is not None:
        yield paths[0], merged_check
        return

    # Check each path separately. With this flag, the report of a file that is not valid says how to
    # merge the files after all.
    options = replace(options, may_be_one_client_log=may_be_client_logs)
    if dask is not None or workers is not None:
        from splitbrain.parallel import check_on_workers  # noqa: PLC0415 - most checks need none

        if dask is not None:
            yield from check_on_workers.of_dask(paths, options, dask)
        else:
            yield from check_on_workers.of_this_machine(paths, options, workers)
    else:
        for path in paths:
            yield path, partial(check_path, path, options)


def _have_names_of_clients(paths: Sequence[Path]) -> bool:
    """Return whether files are named like parts of one history: `client-0.jsonl client-1.jsonl`."""
    names = {path.parent / _NUMBER.sub("#", path.name) for path in paths}
    return len(set(paths)) > 1 and len(names) == 1 and all(path.is_file() for path in paths)


def _with_other_files(paths: Sequence[Path], options: CheckOptions) -> CheckOptions:
    return replace(options, more_files=tuple(paths[1:]))


def _make_merged_check(
    paths: Sequence[Path], options: CheckOptions
) -> Callable[[], RunResult] | None:
    """Return a check of files that are parts of one history, judging by their processes and times.

    Return None if they are separate histories. To find out, the files are read here, within the
    user's resource limits. The check gets the result, so that it need not read them again.
    """
    imported = None
    try:
        with within(options.limits, paths[0]):
            # With `is_certain=False`, the result is None if a process occurs in two files, or if an
            # event has no time.
            imported = read_logs_of_clients(
                paths,
                failed_cas=options.failed_cas,
                is_certain=False,
                for_own_code=options.has_user_code,
            )
        if imported is None:
            return None
    except CoarseTimesError:
        # The times are too coarse to order the events. `imported` stays None, so `check_path` reads
        # the files again, and refuses them together with this reason.
        pass
    except UsageError:
        return None  # each file is then refused with its own reason
    return partial(check_path, paths[0], _with_other_files(paths, options), imported)
