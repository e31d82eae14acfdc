"""Adapts a user's system: what it must define, and what it gets from a known protocol.

`user_code/adapter.py` does the checks that all plug-ins share, and calls the hooks defined here. A
known protocol is a built-in client, such as that for PostgreSQL, which a user's system can reuse.
"""

import math
import re
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.catalog.builtins import MAELSTROM_WORKLOADS, WORKLOADS
from splitbrain.core.added_names import describe_ignored_name, find_release
from splitbrain.core.errors import ContractError
from splitbrain.core.plugin import is_harness_module, list_user_defined_names
from splitbrain.core.system import System
from splitbrain.core.value import Value
from splitbrain.user_code.adapter import AdapterWithFacts
from splitbrain.user_code.near_misses import misspelt_members, names_used_by
from splitbrain.user_code.references import declared_name, with_named_systems

_DAEMON_SPEC_FIELDS = {
    "log_files": "logs",
    "logs": "logs",
    "data_dirs": "data_dirs",
    "grace_s": "grace_s",
}
"""Members that one might expect of a system, each with the field of `DaemonSpec` to use."""


class SystemAdapter(AdapterWithFacts, System):
    """A user's system."""

    # The valid keys of `facts` besides the promises that `System` declares. The name of a workload
    # is a valid key too. A key that only resembles one of these causes a warning.
    _known_facts = (
        *WORKLOADS,
        *MAELSTROM_WORKLOADS,
        "opening_balance",
        "persisted",
        "offset_reset",
    )

    def __init__(self, plugin: object, source: str) -> None:
        super().__init__(plugin, source)
        self._warn_of_daemon_fields(type(plugin))
        self._warn_of_client(self.client_class)
        self._require_valid_limits(source)
        self._require_valid_roles(source)

    def _require_valid_limits(self, source: str) -> None:
        facts = self.facts
        limits: dict[str, Any] = {
            name: facts[name] for name in ("recovery_bound_s", "failover_s") if name in facts
        }
        if self.settle_limit_s is not None:
            limits["settle_limit_s"] = self.settle_limit_s

        for name, limit_s in limits.items():
            if type(limit_s) not in (int, float) or not 0 < limit_s < math.inf:
                message = f"{source}: {name!r} must be a number of seconds, not {limit_s!r}"
                raise ContractError(message)

    def _require_valid_roles(self, source: str) -> None:
        for name, role in self.roles.items():
            has_nodes = type(role.count) is int and role.count >= 1
            is_one_word = re.fullmatch(r"[\w-]+", str(name))
            if not (has_nodes and is_one_word):
                problem = f"the role {name!r} needs a name of one word, and a count from 1 on"
                raise ContractError(f"{source}: {problem}")

    def _warn_of_daemon_fields(self, system_class: type) -> None:
        """Warn of unused attributes of the user's class that belong in a `DaemonSpec`."""
        builtin_bases = [cls for cls in system_class.__mro__ if is_harness_module(cls.__module__)]
        for name, field in _DAEMON_SPEC_FIELDS.items():
            is_user_defined = hasattr(system_class, name) and not any(
                hasattr(cls, name) for cls in builtin_bases
            )
            if is_user_defined and name not in names_used_by(system_class):
                self._warn(f"{name!r} is not used: did you mean DaemonSpec({field}=...)?")

    def _warn_of_client(self, client_class: object) -> None:
        """Warn of members of the user's client class that seem misspelt, or mean something else."""
        if not isinstance(client_class, type):
            return
        for base in client_class.__mro__:
            for name, default in vars(base).items():
                is_added = is_harness_module(base.__module__) and find_release(base.__name__, name)
                if is_added and not isinstance(getattr(client_class, name), type(default)):
                    problem = f"it is not a {type(default).__name__}"
                    self._warn(f"client's {describe_ignored_name(base.__name__, name, problem)}")

        for name, meant in misspelt_members(client_class, {}):
            # Warn only if both are methods or neither is. For example, a boolean attribute `closed`
            # is not a misspelling of the method `close`.
            if callable(getattr(client_class, name)) == callable(getattr(client_class, meant)):
                self._warn(f"client has {name!r}: did you mean {meant!r}?")

    def _all_facts(self) -> Mapping[str, Value]:
        """Return the facts, with the `lock_lease_s` that a known protocol may have set."""
        lease = {} if self.lock_lease_s is None else {"lock_lease_s": self.lock_lease_s}
        return {**lease, **super()._all_facts()}

    def _also_required(self, given: Mapping[str, Any]) -> Sequence[str]:
        """Return which of `daemons` and `client` a system with the given members must add.

        Either one may be enough: some workloads bring their clients, and containers or the systems
        of roles bring their daemons. But a system that installs something must also start it.
        """
        if "daemons" in given or ("roles" in given and "install" not in given):
            return ()
        if given.keys() & {"client", "client_class"}:
            return ("daemons",) if "install" in given else ()
        return ("daemons", "client")

    def _completed(self, members: dict[str, Any]) -> dict[str, Any]:
        """Return the user's members in the form that the harness uses.

        Workloads, checkers and systems of roles that were given as classes are replaced by their
        names. If the client is a known protocol, its defaults are added.
        """
        if "default_workload" in members:
            members["default_workload"] = declared_name(members["default_workload"], "workload")
        if "checkers" in members:
            numbered = enumerate(members["checkers"], 1)
            members["checkers"] = tuple(
                declared_name(checker, f"checker-{number}") for number, checker in numbered
            )
        if "roles" in members:
            members["roles"] = with_named_systems(members["roles"])

        # `members` omits everything that the user has set to None. Restore an explicit
        # `max_value_bytes = None`, or the known protocol would fill in its own limit below.
        if "max_value_bytes" in list_user_defined_names(self):
            members.setdefault("max_value_bytes", None)

        # The client of a known protocol fills in what the system can do, where the user has not.
        client = getattr(self.__wrapped__, "client", None)
        complete_abilities = getattr(client, "complete_abilities", None)
        return complete_abilities(members, self.facts) if complete_abilities else members
