"""Transfers between the accounts of a bank; a read of all accounts must return the same total."""

from collections.abc import Sequence
from typing import Literal

import msgspec

from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import BANK, OPENING_BALANCES
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Load
from splitbrain.generators.base import Numbered
from splitbrain.workloads.keyed import KeyedWorkload, Positive, at_rate, read_at_every_node


class BankParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the bank workload.

    transfers, reads: relative weights.
    """

    transfers: Positive = 1
    reads: Positive = 1
    max_transfer: Positive = 5
    """The largest amount of one transfer."""
    negative_balances: bool = False
    """Whether accounts may be overdrawn."""
    consistency: Literal["snapshot-isolation"] = "snapshot-isolation"
    """The level that a constant total requires."""


class Bank(KeyedWorkload[BankParameters]):
    """Transfers between the eight accounts of one bank, and reads of all balances at once."""

    name = "bank"
    vocabulary = BANK
    parameters = BankParameters
    # The parameter that names the consistency level which the workload checks.
    level_parameter = "consistency"
    # The values that hunts may try besides the defaults. These are choices, not ranges.
    drawable_parameters = {
        "reads": (5,),
        "transfers": (5,),
        "max_transfer": (1, 50),
    }

    def operations(self, load: Load, parameters: BankParameters, rng: Keyed) -> Generator:
        transfers_rng = rng.child("transfers")

        def make_operation(number: int) -> Invocation:
            operation_rng = transfers_rng.child(number - 1)
            # The last argument of each draw is a label that makes it independent, not a bound.
            draw = operation_rng.integer(parameters.transfers + parameters.reads, 0)
            if draw >= parameters.transfers:
                return Invocation("read")

            accounts = [*OPENING_BALANCES]
            sender = accounts.pop(operation_rng.integer(len(accounts), 1))
            amount = 1 + operation_rng.integer(parameters.max_transfer, 2)
            receiver = operation_rng.choice(accounts, 3)
            argument: Value = {"from": sender, "to": receiver, "amount": amount}
            return Invocation("transfer", None, argument)

        # `Numbered` calls the function with 1, 2, 3 and so on.
        return at_rate(Numbered(make_operation), load, rng)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        return read_at_every_node(load, [Invocation("read")])

    def judges(self, parameters: BankParameters) -> Sequence[Checker]:
        from splitbrain.checkers.transactions.bank import Bank as Judge  # noqa: PLC0415 - slow import

        return [Judge(opening=OPENING_BALANCES, negative_balances=parameters.negative_balances)]
