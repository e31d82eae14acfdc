"""The base class of workloads: what clients do, in which phases, and what is checked afterwards.

A run has three phases: `setup` before the faults, `main` during them, and `final` after healing.
Each returns a generator of operations. `MemberSpec`, `STRICT` and `PROMISE` tell the plug-in loader
how to validate a member of a user's subclass:

- `strict`, `STRICT`: a member of the wrong type is an error, instead of being ignored.
- `PROMISE`: the member is strict, and is stored among the facts of the run.
- `only_inherited`: the member is read only from plug-ins that inherit from this class.
- `only_own`: the member is ignored if a user's class merely inherits it from a built-in workload.
- `is_guarded=False`: calls of the method get no time limit or check of their own.
- `synonyms`: names that users may give the method by mistake.
"""

from collections.abc import Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Annotated

from splitbrain.core.client import ClientFactory
from splitbrain.core.cluster import Cluster
from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import Vocabulary
from splitbrain.core.plugin import (
    PROMISE,
    STRICT,
    Duration,
    MemberSpec,
    Plugin,
    computed_default,
    hyphenated_name,
)
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.value_sizes.shapes import OpaqueValues, is_declaration
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Drawable, Floor, Load
from splitbrain.generators.limits import time_limit
from splitbrain.generators.processes import Process, processes
from splitbrain.generators.timing import in_bursts
from splitbrain.workloads.final_reads import final_reads

_OPAQUE_VALUES_SPEC = MemberSpec(
    only_own=True, check=('a mapping such as {"write": {"argument": "value"}}', is_declaration)
)


class Workload(Plugin):
    """What clients do, and the checkers that judge it. Write `process` and `checkers`."""

    name: Annotated[str, STRICT] = computed_default(hyphenated_name)
    """The name in reports; by default that of the class, as in `hot-key`."""
    vocabulary: Annotated[Vocabulary, STRICT] = Vocabulary()
    """The operations, as in `Vocabulary.of("read", "write")`; by default all of your own system."""
    optional: Collection[str] = frozenset()
    """The operations that it can do without; `load.functions` has those of the system."""
    # With `max_value_bytes`, a run writes strings instead of numbers. This member says where in the
    # arguments and results of operations the numbers may be replaced.
    opaque_values: Annotated[OpaqueValues, _OPAQUE_VALUES_SPEC] = {}
    """Which numbers may become texts of all sizes: `{"write": {"argument": "value"}, "read":
    {"result": "value"}}`. It is not inherited from a built-in workload."""
    final_read: str = "read"
    """The operation that reads each key once all faults are healed."""
    can_resume: bool = True
    """Whether the load may go on for a moment after the final reads, to prove that all operations
    work again."""
    rate_hz: float = 200.0
    """Operations a second of all clients together, unless the run has a rate."""
    floor: Floor = Floor()
    """How many operations must succeed for a valid verdict."""
    # If this is None, the initial value that the system declares is used.
    initial: Annotated[Value, PROMISE] = None
    """The value of an unwritten key; with None, the system's counts."""
    facts: Annotated[Mapping[str, Value], STRICT] = computed_default(
        lambda workload: {"initial": workload.initial}
    )
    """What checkers must know; by default only `initial`."""
    tolerates_old_data: bool = False
    """Whether new keys are enough to keep runs apart, so that a hunt need not delete the data."""
    needs_contention: bool | None = None
    """If no operations overlap, a run is unknown (True), gets a warning (None), or neither."""
    drawable_parameters: Drawable = {}
    """Values of parameters that hunts may try. No combination may change what is guaranteed."""
    hunt_parameters: Mapping[str, Value] = {}
    """Parameters that every run of a hunt gets, unless the user sets them."""
    level_parameter: Annotated[str | None, MemberSpec(needs="level")] = None
    """The parameter that selects the level of consistency; None if there is only one level."""

    @MemberSpec(strict=True, only_inherited=True, is_guarded=False)
    async def process(self, client: Process) -> None:
        """Do what one client does. It is called again when it returns, until the time is up."""
        raise NotImplementedError

    @MemberSpec(strict=True, synonyms=("judges",))
    def checkers(self, load: Load) -> Sequence[Checker]:
        """Return the checkers of the history; those of the system and of every run are added."""
        raise NotImplementedError

    def level(self, load: Load) -> str | None:
        """Return the level of consistency that a load is checked for; None: the checker chooses."""
        return None

    @MemberSpec(strict=True)
    def setup(self, load: Load) -> Generator | None:
        """Return the operations before the faults begin, or None.

        It is also called before anything starts. Raises: UsageError for invalid parameters.
        """
        return None

    @MemberSpec(strict=True, synonyms=("operations",))
    def main(self, load: Load) -> Generator:
        """Return the operations during the faults; by default those of `process`, at the rate."""
        hz = load.rate_hz or self.rate_hz
        rng = Keyed.of(load.seed, "rate")
        paced = in_bursts(processes(self.process, load), hz, rng, nodes=len(load.nodes))
        return time_limit(paced, load.time_limit_s)

    @MemberSpec(strict=True)
    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Return the operations after healing; by default `final_read` of each key, with retries.

        It may be called more than once. keys: those used, in the order of their first use.
        """
        latest_first = reversed(keys or [None])
        return final_reads(load, (Invocation(self.final_read, key) for key in latest_first))

    # `number` and `number + 1` are values that the run has not used, so the steps may write them.
    # If the method returns None, the run repeats `operation` if it is a read, and otherwise resumes
    # the load.
    @MemberSpec(only_inherited=True, only_own=True)
    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        """Return operations that show that one like this works again, on the same key.

        One client performs them in order, and a healthy system applies each. number: it and the
        next are unused, for new values. None repeats a read, and resumes the load for a write.
        """
        return None

    @MemberSpec(only_inherited=True)
    def clients(self, load: Load, cluster: Cluster) -> AbstractContextManager[ClientFactory]:
        """Provide clients in place of the system's, from when the hosts are up until the run ends.

        They may succeed while the system is down, so the checker `recovery` is left out.
        """
        raise NotImplementedError

    def precheck(self, load: Load, cluster: Cluster) -> None:
        """With `clients`: check the parameters before there are hosts. Raises: UsageError."""

    @MemberSpec(duration=Duration.LONG)
    def before_up(self, cluster: Cluster) -> None:
        """With `clients`: configure the cluster, which is about to come up."""
