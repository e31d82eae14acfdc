"""Workloads for programs written for Maelstrom, Jepsen's workbench for toy distributed systems.

Only the workloads that differ from our ordinary ones are here. Most differ by using a single object
instead of many keys. In their names, G means grow-only, and PN positive and negative.

In each class, `operations` returns the load and `final` the reads after healing. Most loads are
`Numbered`, which calls a function with 1, 2, 3 and so on for each `Invocation(f, key, argument)`.
`judges` returns the main checkers, by default the one that `checker` names.
"""

from collections.abc import Sequence
from typing import ClassVar, Literal

import msgspec

from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import ADD, BROADCAST, COUNTER, LOG, READ, Function, Kind, Vocabulary
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Floor, Load
from splitbrain.generators import changed, each_worker, limit, once, repeat, until_ok
from splitbrain.generators.base import Numbered
from splitbrain.workloads.final_reads import FINAL_TRIES, final_reads
from splitbrain.workloads.keyed import KeyedWorkload, at_rate, make_key_sets
from splitbrain.workloads.list_append import ListAppend, ListAppendParameters
from splitbrain.workloads.log import LogParameters, Logs
from splitbrain.workloads.shared.standard_checkers import load_checker, make_final_state_checker

_CHECKERS = "splitbrain.checkers"
_FLOOR = Floor(during=1, after=1)
"""One success during faults and one in the final phase are enough for a valid verdict, since
Maelstrom's default rate is only five operations a second."""


class NoParameters(msgspec.Struct, frozen=True):
    """The parameters of a workload that has none."""


class Echo(KeyedWorkload[NoParameters]):
    """Texts that a node must send back."""

    name = "echo"
    vocabulary = Vocabulary.of(
        Function(name="echo", argument=Kind.VALUE, result=Kind.VALUE), keyed=False
    )
    parameters = NoParameters
    needs_contention = False  # a run can be valid even if no operations overlap
    checker = f"{_CHECKERS}.data_types.echo:Echo"
    floor = _FLOOR

    def operations(self, load: Load, parameters: NoParameters, rng: Keyed) -> Generator:
        return at_rate(Numbered(lambda n: Invocation("echo", None, f"Please echo {n}")), load, rng)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        return final_reads(load, [Invocation("echo", None, "Please echo 0")])


class ConvergingParameters(msgspec.Struct, frozen=True):
    """Parameters of workloads whose nodes need only agree in the end."""

    consistency: Literal["linearizable", "eventual"] = "eventual"


class GSet(KeyedWorkload[ConvergingParameters]):
    """Additions to one set and reads of it; at the end every client reads it."""

    name = "g-set"
    vocabulary = Vocabulary.of(ADD, READ, keyed=False)
    parameters = ConvergingParameters
    needs_contention = False  # nodes need only agree in the end
    checker = f"{_CHECKERS}.data_types.set:Set"
    # The parameter `consistency` is passed to the checker, and is the level that the run tests.
    checker_parameters = ("consistency",)
    level_parameter = "consistency"
    floor = _FLOOR
    data_type = "set"
    """For the checker `final-state`."""
    further_checkers: ClassVar[Sequence[str]] = (f"{_CHECKERS}.data_types.propagation:Propagation",)

    def change(self, number: int, rng: Keyed) -> Invocation:
        """Return an operation that changes the object: here an `add` or a `broadcast`."""
        first_function = next(iter(self.vocabulary.functions))
        return Invocation(first_function, None, number)

    def operations(self, load: Load, parameters: ConvergingParameters, rng: Keyed) -> Generator:
        def make_operation(number: int) -> Invocation:
            is_read = rng.child("f").integer(2, number)  # 0 or 1; `number` labels the draw
            return Invocation("read") if is_read else self.change(number, rng.child(number))

        return at_rate(Numbered(make_operation), load, rng)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        # Each client tries to read until it succeeds, at most `FINAL_TRIES` times.
        return each_worker(until_ok(limit(repeat(once("read")), FINAL_TRIES)))

    def judges(self, parameters: ConvergingParameters) -> Sequence[Checker]:
        return [*super().judges(parameters), *map(load_checker, self.further_checkers)]

    def make_final_checker(self, load: Load) -> Checker | None:
        if self.level(load) != "eventual":
            return None
        # Report only nodes that disagree. The main checker finds values that are wrong everywhere.
        return make_final_state_checker(self.data_type, only_divergence=True)


class Broadcast(GSet):
    """Messages that must reach every node, and reads of those that a node has."""

    name = "broadcast"
    vocabulary = Vocabulary.of(BROADCAST, READ, keyed=False)


# A counter is not a set: it inherits only the mix of reads and changes, and the final checks.
class GCounter(GSet):
    """Increments of one counter and reads of it; at the end every client reads it."""

    name = "g-counter"
    vocabulary = Vocabulary.of(*COUNTER, keyed=False)
    checker = f"{_CHECKERS}.data_types.counter:Counter"
    data_type = "counter"
    further_checkers = ()

    def change(self, number: int, rng: Keyed) -> Invocation:
        return Invocation("increment", None, 1 + rng.integer(4))


class PnCounter(GCounter):
    """Increments, decrements and reads of one counter; at the end every client reads it."""

    name = "pn-counter"

    def change(self, number: int, rng: Keyed) -> Invocation:
        f = rng.child("f").choice(("increment", "decrement"))
        return Invocation(f, None, 1 + rng.integer(4))


class Kafka(Logs):
    """Logs that every client uses at the same time, and queries for their committed offsets."""

    vocabulary = Vocabulary.of(*LOG, Function(name="committed", result=Kind.VALUE))
    optional = frozenset({"committed"})

    def operations(self, load: Load, parameters: LogParameters, rng: Keyed) -> Generator:
        log_count = parameters.concurrent_keys or 4
        send_weight = parameters.sends
        # `load.functions` has the operations that the system supports.
        has_queries = load.functions is None or "committed" in load.functions
        # The load uses one group of `log_count` logs at a time. `log_groups.of(number)` returns the
        # index of the group that the operation with this number uses.
        log_groups = make_key_sets(rng, log_count * parameters.ops_per_key)

        def make_operation(number: int) -> Invocation:
            operation_rng = rng.child(number)
            first_log = log_groups.of(number) * log_count
            # The last argument of each draw is a label that makes it independent, not a bound.
            key = f"log/{first_log + operation_rng.integer(log_count, 0)}"
            if operation_rng.integer(send_weight + parameters.polls, 1) < send_weight:
                return Invocation("send", key, number)
            if has_queries and operation_rng.integer(6, 2) == 0:  # one in six
                return Invocation("committed", key)
            return Invocation("poll", key)

        return at_rate(Numbered(make_operation), load, rng)


class TxnRwRegister(ListAppend):
    """Transactions that write and read registers; each value is written once."""

    name = "txn-rw-register"
    data_type = "rw-register"

    def operations(self, load: Load, parameters: ListAppendParameters, rng: Keyed) -> Generator:
        return changed(_turn_appends_into_writes, super().operations(load, parameters, rng))

    def judges(self, parameters: ListAppendParameters) -> Sequence[Checker]:
        # With `adya`, read committed requires neither session order nor monotonic reads, as in
        # Adya's definition and in Jepsen's checker Elle.
        options = {"consistency": parameters.consistency, "adya": True}
        return [load_checker(f"{_CHECKERS}.transactions.rw_register:RwRegister", options)]


def _turn_appends_into_writes(txn: Invocation) -> Invocation:
    appends = msgspec.convert(txn.argument, list[tuple[str, int, int | None]])
    steps: list[Value] = [["r" if f == "r" else "w", key, value] for f, key, value in appends]
    return msgspec.structs.replace(txn, argument=steps)
