"""Performs the requests of Python code, such as the pytest fixture, and returns their results.

Embedded hosts are in a private network, which a process must enter before it imports the user's
modules. For most callers that is too late. Their requests are performed in a child process
(`parallel/helper`), and the results of its runs are read from the store.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click
import msgspec

from splitbrain import catalog
from splitbrain.cli.keywords import check_keywords, options_by_name
from splitbrain.cli.output import Collected
from splitbrain.cli.project_settings import with_project_settings
from splitbrain.cli.request import Request
from splitbrain.cli.run import RunRequest, run
from splitbrain.cluster.embedded.network_namespace import is_program_private
from splitbrain.core.script import Script
from splitbrain.engine.controller.script.live_test import SCRIPT, follow_test
from splitbrain.parallel.clusters.preloaded import MODULES, MODULES_OF_TESTS
from splitbrain.parallel.helper.caller import call_in_child
from splitbrain.runs.deadline import interrupting_runs_when
from splitbrain.user_code.references import passing
from splitbrain.util.own_folder import OwnFolder

if TYPE_CHECKING:
    from splitbrain.cli.recheck import RecheckRequest
    from splitbrain.engine.store.summary_file import HuntSummary
    from splitbrain.shrinking.recheck import Recheck


def run_with(
    arguments: Mapping[str, object],
    folders: Sequence[Path] = (),
    steps_folder: Path | None = None,
    test: str = "",
) -> tuple[int, Collected]:
    """Do what `splitbrain run` does, and return its exit code and the result of each run.

    folders: where the project's settings file may be.
    steps_folder: the folder through which a test sends its steps to the run.
    test: pytest's id of the calling test.
    Raises: UsageError for arguments that cannot be used, HarnessError when there is no result.
    """
    has_steps = steps_folder is not None
    with _making_request(RunRequest, run, arguments, folders, test, has_steps=has_steps) as request:
        return _call_for(request.find_cluster(), partial(_perform, request, steps_folder))


def hunt_with(
    arguments: Mapping[str, object], folders: Sequence[Path] = (), test: str = ""
) -> tuple[HuntSummary, Path | None]:
    """Do what `splitbrain hunt` does, and return its summary and the file that has it.

    arguments: must name the cluster. Raises: HarnessError.
    """
    from splitbrain.cli.hunt import HuntRequest, hunt  # noqa: PLC0415 - a run needs no hunts
    from splitbrain.engine.store.summary_file import HuntSummary  # noqa: PLC0415

    with _making_request(HuntRequest, hunt, arguments, folders, test) as request:
        _, collected = _call_for(str(request.cluster), partial(_perform, request))
    return msgspec.convert(collected.summary, HuntSummary, str_keys=True), collected.summary_path


def recheck_with(request: RecheckRequest) -> Recheck:
    """Perform the runs of a request. Raises: HarnessError if its plan cannot be used."""
    return _call_for(request.plan.cluster, request.perform)


def needs_own_program(cluster: str) -> bool:
    """Return whether runs on a cluster need a child process.

    They do if they may need a namespace, or restart the program inside one, unless this process has
    already entered a private network.
    """
    if is_program_private():
        return False
    kind = catalog.cluster_kind(cluster)
    return kind.network == "private" or kind.become_root is not None


def _call_for[T](cluster: str, function: Callable[[], T]) -> T:
    """Call a function in a process that can use a cluster."""
    if needs_own_program(cluster):
        return call_in_child(function, (__name__, *MODULES, *MODULES_OF_TESTS))
    return function()


@contextmanager
def _making_request[SomeRequest: Request](
    kind: type[SomeRequest],
    command: click.Command,
    arguments: Mapping[str, object],
    folders: Sequence[Path],
    test: str,
    *,
    has_steps: bool = False,
) -> Iterator[SomeRequest]:
    """Yield the request for some keywords. Its names of objects are valid until the block ends."""
    arguments = with_project_settings(
        str(command.name), options_by_name(command), arguments, folders, has_steps=has_steps
    )
    with passing() as name_of:
        values, given = check_keywords(command, arguments, name_of)
        yield kind.from_values(command, values | {"as_json": True}, given=given, test=test)


def _perform(request: Request, steps_folder: Path | None = None) -> tuple[int, Collected]:
    """Perform a request in this process. steps_folder: None unless the test sends steps."""
    collected = Collected()
    if steps_folder is None:
        return request.perform(collected), collected

    with closing(OwnFolder(steps_folder)) as files:
        script = msgspec.json.decode(files.read(SCRIPT), type=Script)
    request = replace(request, planned={**request.planned, "script": script})
    with follow_test(steps_folder) as live_test, interrupting_runs_when(live_test.is_gone):
        return request.perform(collected), collected
