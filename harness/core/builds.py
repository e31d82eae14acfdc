"""Builds: the versions of a system between which an upgrade moves its nodes."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import PurePath
from typing import Any

import msgspec

from splitbrain.core.value import canonical


class Build(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The programs and options of a node. What is left out stays as it was when the run began."""

    release: str | None = None
    """A version to fetch."""
    home: str | None = None
    """The path of the programs, if there is no `release`."""
    options: Mapping[str, Any] = {}
    # If set, only the nodes of this role get the build. A role may run another system, such as a
    # database behind the tested service. The fields above then refer to that other system.
    role: str | None = None
    """The only role that it is for. If that role has a `system`, it is a build of that system."""

    @property
    def has_programs(self) -> bool:
        return self.release is not None or self.home is not None

    @property
    def is_empty(self) -> bool:
        """Whether it changes nothing, and so stands for the build that the run began with."""
        return not self.has_programs and not self.options


@dataclass(frozen=True, slots=True)
class Move:
    """The change of a node from one build to another, each with all its settings filled in."""

    old: Build
    new: Build

    @property
    def changes_programs(self) -> bool:
        return self.old.home != self.new.home

    @property
    def changes_options(self) -> bool:
        return self.old.options != self.new.options


class BuildEvidence(msgspec.Struct, frozen=True, kw_only=True):
    """What a node showed of a move. Its aspects are "programs" and "options"."""

    changed: Mapping[str, str] = {}
    """For each aspect that was seen to change, a file, argument or version that shows it."""
    unchanged: tuple[str, ...] = ()
    """The aspects that were to change, and were not seen to."""
    stale: str | None = None
    """A file of the old build that the node still runs, although the new build replaces it."""


def name_build(build: Build, other: Build) -> str:
    """Return a label for `build` made of the settings in which it differs from `other`.

    Examples are "3.7.5" for a release, "v2" for a home, and "cache=true" for an option.
    """
    words = []
    if build.home != other.home:
        words.append(_name_programs(build, other))

    for name in sorted({*build.options, *other.options}):
        value = build.options.get(name, "default")
        if value != other.options.get(name, "default"):
            text = value if isinstance(value, str) else canonical(value)
            words.append(f"{name}={text}")
    return " ".join(words)


def _name_programs(build: Build, other: Build) -> str:
    if build.release is not None:
        return build.release
    if build.home is None:
        return "the installed build"

    # Use the last component in which the two paths differ. For example, the homes v1/bin/server and
    # v2/bin/server are called v1 and v2.
    parts = list(PurePath(build.home).parts)
    other_parts = list(PurePath(other.home or "").parts)
    while len(parts) > 1 and parts[-1:] == other_parts[-1:]:
        parts.pop()
        other_parts.pop()
    return parts[-1]
