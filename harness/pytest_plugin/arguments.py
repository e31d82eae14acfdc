"""The keyword arguments of the pytest fixture's methods, for editors and type checkers.

Each argument is an option of `splitbrain run` or `splitbrain hunt`, and None selects the option's
default. Some options have two spellings, such as `nemesis` and `nemeses`, or `rate` and `rate_hz`.
A test checks that these classes agree with the options of the commands.
"""

from collections.abc import Callable, Collection, Mapping
from os import PathLike
from typing import TYPE_CHECKING, Any, TypedDict

from splitbrain.core.names import did_you_mean

if TYPE_CHECKING:
    from splitbrain import Checker, Nemesis, Objectives, Schedule, System, Workload


type File = str | PathLike[str]
type Plugin[T] = File | Callable[..., object] | T
"""A name as on the command line, a class, or an instance."""
type Several[T] = T | Collection[T]
type Settings = Mapping[str, object] | Several[str]


class _Common(TypedDict, total=False):
    """The options that runs and hunts share."""

    system: Plugin[System] | None
    nemesis: Several[Plugin[Nemesis]] | Mapping[Any, str | None] | None
    nemeses: Several[Plugin[Nemesis]] | Mapping[Any, str | None] | None
    checker: Several[Plugin[Checker]] | None
    checkers: Several[Plugin[Checker]] | None
    option: Settings | None
    options: Settings | None
    parameter: Settings | None
    parameters: Settings | None
    objective: Objectives | Settings | None
    objectives: Objectives | Settings | None
    cluster: Plugin[str] | None
    commands: File | None
    home: File | None
    store: File | None
    summary: File | None
    junit: File | None
    mount: Several[File] | None
    mounts: Several[File] | None
    disk: str | None
    release: str | None
    upgrade_to: Several[File] | Mapping[str, object] | None
    nodes: int | None
    node_count: int | None
    seed: int | None
    time_limit: float | None
    time_limit_s: float | None
    rate: float | None
    rate_hz: float | None
    plugin_timeout: float | None
    plugin_timeout_s: float | None
    attach: bool | None
    trust: bool | None
    yes: bool | None


class _Distribution(TypedDict, total=False):
    """The options that spread several runs over workers."""

    workers: int | None
    dask: str | None


class StartArguments(_Common, total=False):
    """The options of `splitbrain run` that apply when a test chooses the faults itself."""

    workload: Plugin[Workload] | None
    bug: str | None
    integer_values: bool | None
    concurrency: int | str | None
    client_processes: int | None
    keep_data: int | None
    operation_timeout: float | None
    operation_timeout_s: float | None
    messages: bool | None
    debug: bool | None


class RunArguments(StartArguments, _Distribution, total=False):
    """The options of `splitbrain run`."""

    schedule: Schedule | File | None
    resolved: File | None
    replay: File | None
    finding: str | None
    drawing: str | None
    require: str | None
    test_count: int | None
    repetitions: int | None
    interval: float | None
    interval_s: float | None
    keep_for: float | str | None
    new_machine: bool | None
    stop_on_violation: bool | None
    keep: bool | None


class HuntArguments(_Common, _Distribution, total=False):
    """The options of `splitbrain hunt`."""

    workload: Several[Plugin[Workload]] | None
    goal: Several[str] | None
    goals: Several[str] | None
    accepted: File | None
    branches: int | None
    keep_valid: int | None
    known: bool | None
    fail_fast: bool | None
    no_shrink: bool | None
    coverage: bool | None


def find_start_problem(arguments: Mapping[str, object]) -> str | None:
    """Return why `start` cannot take one of these arguments; None if it takes all."""
    for name in arguments:
        if name in StartArguments.__optional_keys__:
            continue
        if name in RunArguments.__optional_keys__:
            return f"start() makes one run with the faults of its block: use run() for {name}="
        accepted = ["load", "expect", "configure", "stopped", "after_crash"]
        accepted += sorted(StartArguments.__optional_keys__)
        return f"start() has no argument {name!r}; {did_you_mean(name, accepted)}"
    return None
