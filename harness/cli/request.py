"""A request: what a caller asks of `run` or `hunt`, with all values checked.

The command line makes one of its arguments, and Python code of its keywords (`keywords.py`). What
performs the request does not know which. A request can be pickled, and so be performed in another
process (`from_python.py`).
"""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import Any, Self

import click

from splitbrain.cli import settings
from splitbrain.cli.output import OWN_PROCESS, Collected


@dataclass(frozen=True, kw_only=True)
class Request:
    """The options that `run` and `hunt` share, and what is known about their caller."""

    cluster: str | None
    workers: int | None
    dask: str | None
    store: Path
    summary: Path | None
    junit: Path | None
    trust: bool
    verbose: bool
    as_json: bool
    yes: bool = False
    planned: Mapping[str, Any]
    """The options that have no field here, and go into the plan; see `plan_options`."""

    given: Mapping[str, object]
    """The values that are no built-in defaults, by their flags, such as "--test-count"."""
    sources: Mapping[str, str] = field(default_factory=dict)
    """Of these, the flags that were not typed: each with "the environment" or the settings file."""
    has_own_process: bool = False
    """Whether the command has its process to itself, and so may fork."""
    test: str = ""
    """pytest's id of the calling test."""

    @classmethod
    def from_values(cls, command: click.Command, values: Mapping[str, Any], **known: Any) -> Self:  # noqa: ANN401
        """Return the request for the checked values of a command's options. known: more fields."""
        own = {item.name for item in fields(cls)}
        plan_fields = {name: flag.field for name, flag in settings.plan_flags(command).items()}
        planned = {plan_fields.get(name, name): values[name] for name in values if name not in own}
        return cls(planned=planned, **{name: values[name] for name in own & values.keys()}, **known)

    @classmethod
    def from_command_line(cls, context: click.Context) -> Self:
        """Return the request for the arguments that click has parsed."""
        given = {
            option.opts[0]: context.params.get(str(option.name))
            for option in context.command.params
            if context.get_parameter_source(str(option.name)) is not click.ParameterSource.DEFAULT
        }
        return cls.from_values(
            context.command,
            context.params,
            given=given,
            sources=settings.find_sources(context),
            has_own_process=context.obj is OWN_PROCESS,
        )

    def perform(self, collected: Collected | None = None) -> int:
        """Do what is asked, and return the exit code. collected: gets what `--json` would print."""
        from splitbrain.user_code.calls import with_timeout  # noqa: PLC0415 - slow to import

        if self.yes:
            os.environ["SPLITBRAIN_YES"] = "1"
        # The limit applies to the whole command, which loads plug-ins before it has a plan.
        with with_timeout(self.planned["plugin_timeout_s"]):
            return self._perform(collected)

    def _perform(self, collected: Collected | None) -> int:
        raise NotImplementedError
