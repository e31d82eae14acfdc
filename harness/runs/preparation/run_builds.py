"""Creates the system of a plan with the programs and options of another build.

A *build* is a version of the system to which a run upgrades. It names a published `release` or a
`home` (a local directory with the programs), and may change options. Whatever it leaves out stays
as it was at the start of the run.

A role may run another system, such as the database behind the user's service. These systems are
called *parts*. A build for such a role changes only that part.
"""

from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from msgspec import structs

from splitbrain import catalog
from splitbrain.core.builds import Build
from splitbrain.core.errors import ERRORS_AND_EXITS, UsageError
from splitbrain.core.host import Topology
from splitbrain.core.roles import require_role
from splitbrain.core.run import Plan
from splitbrain.core.system import System
from splitbrain.core.value import Value
from splitbrain.engine.controller.faults.upgrade import have_same_commands
from splitbrain.releases.cache import release_path
from splitbrain.runs.preparation.local_files import (
    require_release_source,
    use_home,
    with_fetched_release,
)
from splitbrain.user_code.role_systems import WithRoleSystems, own_system, parts_of


class RunBuilds:
    """Resolves the builds of one run, which may use only programs that the hosts already have.

    plan: the run's plan. If it names a release, `plan.home` must already be that release's path.
    homes: the directories of the other builds that were given to the hosts.
    """

    def __init__(self, plan: Plan, system: System, homes: Collection[str] = ()) -> None:
        self._plan = plan
        self._system = system
        self._paths_on_hosts = [
            Path(path).resolve() for path in (*plan.files(), *system.mounts, *homes)
        ]
        self._release_by_home: dict[tuple[str | None, str | None], str | None] = {}
        """A cache for `find_release`, by role and home."""

    def complete(self, build: Build) -> Build:
        """Return a build with its home and all options filled in.

        Raises: UsageError if the hosts were not given its programs.
        """
        plan, system = find_system_for_build(self._plan, self._system, build)
        defaults = catalog.system_defaults(plan.system).items()
        options: dict[str, Value] = {
            name: value for name, value in defaults if isinstance(value, str | int | float)
        }
        options |= {**plan.options, **build.options}

        if build.release is not None:
            home = release_path(require_release_source(system), build.release)
        elif build.home is not None:
            home = Path(build.home).resolve()
        else:
            return structs.replace(build, release=plan.release, home=plan.home, options=options)

        if not any(home.resolve().is_relative_to(path) for path in self._paths_on_hosts):
            name = build.release or build.home
            message = f"the nodes must get {name} before they start"
            raise UsageError(message, advice=f'pass upgrade_to="{name}" to splitbrain.start')
        return structs.replace(build, home=str(home), options=options)

    def create_system(self, build: Build) -> System:
        """Return a new instance of the run's system that uses a build.

        A build for a part replaces only that part. Any other build replaces the main system, and
        keeps all parts.
        """
        system = self.create_owner(build)

        # `WithRoleSystems` wraps a main system together with its parts; `own_system` unwraps it.
        parts = parts_of(self._system)
        if build.role is not None and build.role in parts:
            return WithRoleSystems(own_system(self._system), {**parts, build.role: system})
        return WithRoleSystems(own_system(system), parts) if parts else system

    def create_owner(self, build: Build) -> System:
        """Return a new instance of the system or the part that a build is for, with that build."""
        plan, _ = find_system_for_build(self._plan, self._system, build)
        system = catalog.system(plan.system, {**plan.options, **build.options}, seed=plan.seed)
        use_home(system, self.complete(build).home)
        return system

    def find_release(self, build: Build) -> str | None:
        """Return the release that a build names, or else the one that its programs tell."""
        complete = self.complete(build)
        key = build.role, complete.home
        if complete.release is None and key not in self._release_by_home:
            self._release_by_home[key] = _ask_release(self._plan, self.create_owner(build))
        return complete.release or self._release_by_home[key]

    def changes_commands(self, build: Build, node: str, topology: Topology) -> bool:
        """Return whether a build starts a node's daemons otherwise than the first build does."""
        # The system may be unable to list its daemons before the hosts exist.
        with suppress(*ERRORS_AND_EXITS):
            old = self.create_system(Build(role=build.role)).daemons(node, topology)
            return not have_same_commands(old, self.create_system(build).daemons(node, topology))
        return True


def _ask_release(plan: Plan, system: System) -> str | None:
    """Return the release of a system's programs, if they are on this machine and tell it."""
    # Without a home, only hosts in this machine's own namespaces run the programs that it has.
    shares_programs = catalog.cluster_kind(plan.cluster).network == "private"
    home = getattr(system, "home", None)
    if home is not None or shares_programs:
        with suppress(*ERRORS_AND_EXITS):  # they may be missing, or for another processor
            return system.find_release(home)
    return None


def find_system_for_build(plan: Plan, system: System, build: Build) -> tuple[Plan, System]:
    """Return the plan and the system that a build applies to.

    Usually these are the arguments themselves. If the build is for a part, return that part, and a
    plan with the part's initial options and release.
    """
    parts = parts_of(system)
    if build.role is None or build.role not in parts:
        return plan, system

    role = require_role(build.role, system.roles)
    plan = replace(plan, system=str(role.system), options=role.options, home=None, release=None)
    return with_fetched_release(plan, parts[build.role]), parts[build.role]
