"""Stops waiting for an included database that a test has set up in its own way.

The problem: an included database's `after_start` and `unsettled`, its *probes*, expect the layout
that splitbrain installs. A test without a workload may set a password, move a port, or bring
another version of the driver. The probes then never succeed, although all is well. But they cannot
simply be left out: most tests rely on them to form the cluster.

The method: such a run watches what the probes are waiting for, their *obstacles*. It gives up, with
a note and without an error, once one of these has lasted for a while:

    obstacle                        it may last
    an error in the probe's code    not at all
    a refused login                 `REFUSAL_S`
    a closed port or feature        `CLOSED_S`, if the layout is in doubt
    any other, without a change     `STALL_S` if the layout is in doubt, else the recovery bound

A layout is *in doubt* if the test has changed it since the probes last succeeded, or if they fail
although no fault has come since then. Before their first success, the layout that splitbrain has
installed ends a wait only by a much longer stall. After giving up, each later wait asks once.
"""

import math
import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Literal

from splitbrain.core.errors import HarnessError, InterruptedRunError
from splitbrain.core.host import Topology
from splitbrain.core.plugin import implemented
from splitbrain.core.system import System
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.script.node_setup import NodeSetup
from splitbrain.user_code.calls import is_users
from splitbrain.user_code.role_systems import own_system, parts_of
from splitbrain.user_code.tracebacks import error_text
from splitbrain.util.polling import watching_obstacles

REFUSAL_S = 0.5
CLOSED_S = 2.0
STALL_S = 15.0
"""Sentinel, for one, may need ten seconds to discover its replicas."""

_DATABASES = "splitbrain.system_under_test.databases."
_CODE_ERROR = re.compile(r"\b(?:Type|Attribute|Import|Name|NotImplemented|Configuration)Error\b")
_REFUSED_LOGIN = re.compile(
    r"(?i)authenticat|authoriz|noauth|noperm|password|access.(?:denied|refused)|pg_hba|\b401\b"
)
_CLOSED = re.compile(r"(?i)connection ?refused|not enabled|ServiceUnavailable")

ProbeName = Literal["after_start", "unsettled"]
Probe = Callable[[Topology], str | None]


class GaveUpError(HarnessError):
    """A probe will not succeed. The message has its last obstacle."""

    is_explained = True
    """False if the system itself may be stuck, which deserves a warning."""


@dataclass(kw_only=True)
class OptionalProbes:
    """The probes of one run. They are optional only if it has no workload."""

    has_workload: bool
    setup: NodeSetup
    now_s: Callable[[], float]
    get_bound_s: Callable[[], float]
    count_fault_events: Callable[[], int]
    note: Callable[[Literal["info", "warning"], str], None]
    has_given_up: bool = False
    _last_success: tuple[int, int] | None = None
    """How many edits and fault events there had been when the system last had settled."""

    def is_optional(self, system: System, name: ProbeName) -> bool:
        """Return whether a probe is wholly that of included databases, in a run without load."""
        modules = [
            getattr(getattr(it, name), "__module__", "") for it in _list_owners(system, name)
        ]
        are_included = bool(modules) and all(str(it).startswith(_DATABASES) for it in modules)
        return are_included and not self.has_workload

    def watch(self, system: System, name: ProbeName) -> Probe:
        """Return a method for the calls of one wait. If it is optional, it raises `GaveUpError`."""
        method: Probe = getattr(system, name)
        if not self.is_optional(system, name):
            return method

        patience = self._choose_patience(is_subclass=any(map(is_users, _list_owners(system, name))))

        def probe(topology: Topology) -> str | None:
            try:
                reason = patience.call(method, topology)
            except GaveUpError as error:
                self._give_up(error)
                raise
            if reason is None and name == "unsettled":
                self.has_given_up = False
                self._last_success = self.setup.edits, self.count_fault_events()
            return reason

        return probe

    def _give_up(self, error: GaveUpError) -> None:
        """Note why, once. Warn of a stall at the start; the final phase warns of a later one."""
        text = f"splitbrain stopped waiting for the system to settle: {error}"
        if self.has_given_up:
            error.is_explained = True
        elif error.is_explained or self._last_success is not None:
            self.note("info", text)
        else:
            advice = "to skip that wait, override `after_start` and `unsettled` in a subclass"
            self.note("warning", f"{text}; {advice}")
        self.has_given_up = True

    def _choose_patience(self, *, is_subclass: bool) -> _Patience:
        if self.has_given_up:
            return _Patience(self.now_s, refusal_s=0, closed_s=0, stall_s=0)

        # Slow daemons, and slow machines, also take longer to form a cluster.
        start_s = self.setup.slowest_start_s
        stall_s = max(STALL_S, 2 * start_s)
        if self._last_success is None:
            if not (is_subclass or self.setup.edits):
                return _Patience(self.now_s, stall_s=3 * stall_s)
        else:
            edits, fault_events = self._last_success
            if edits == self.setup.edits and fault_events < self.count_fault_events():
                return _Patience(self.now_s, refusal_s=REFUSAL_S, stall_s=self.get_bound_s())

        return _Patience(
            self.now_s,
            refusal_s=max(REFUSAL_S, start_s / 2),
            closed_s=max(CLOSED_S, start_s),
            stall_s=stall_s,
        )


def _list_owners(system: System, name: ProbeName) -> list[System]:
    """Return those of a system and its roles that have a probe."""
    systems = (own_system(system), *parts_of(system).values())
    return [it for it in systems if implemented(getattr(it, name))]


@dataclass
class _Patience:
    """How long each sort of obstacle may last in one wait."""

    now_s: Callable[[], float]
    refusal_s: float = math.inf
    closed_s: float = math.inf
    stall_s: float = math.inf
    _first_seen_s: dict[str, float] = field(default_factory=dict)
    """By the text of each obstacle, without its numbers."""

    def call(self, method: Probe, topology: Topology) -> str | None:
        """Call a probe once. Raises: GaveUpError, and whatever else may yet pass."""
        try:
            with watching_obstacles(self._note):
                reason = method(topology)
        except GaveUpError, InterruptedRunError:
            raise
        except Exception as error:
            self._note(error_text(error))
            raise
        if reason is not None:
            self._note(reason)
        return reason

    def _note(self, obstacle: str) -> None:
        now_s = self.now_s()
        lasted_s = now_s - self._first_seen_s.setdefault(re.sub(r"\d+", "", obstacle), now_s)
        if _CODE_ERROR.search(obstacle):
            raise GaveUpError(f"the driver's version does not fit: {one_line(obstacle)}")
        is_refused = lasted_s >= self.refusal_s and _REFUSED_LOGIN.search(obstacle)
        if is_refused or (lasted_s >= self.closed_s and _CLOSED.search(obstacle)):
            raise GaveUpError(one_line(obstacle))
        if now_s - max(self._first_seen_s.values()) >= self.stall_s:
            error = GaveUpError(one_line(obstacle))
            error.is_explained = False
            raise error
