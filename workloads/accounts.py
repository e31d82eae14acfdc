"""Transfers between accounts that are read one at a time; the total must stay constant.

A bank is a small group of accounts. All clients use the same bank for a while, and then move on to
the next. Money never leaves its bank.
"""

from collections.abc import Sequence
from typing import Annotated

import msgspec

from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import READ, Function, Kind, Vocabulary
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Floor, Load
from splitbrain.generators.base import Numbered
from splitbrain.workloads.keyed import KeyedWorkload, Positive, at_rate
from splitbrain.workloads.shared.standard_checkers import make_final_state_checker

TRANSFER = Function(
    name="transfer",
    argument=Kind.PAIR,
    result=Kind.VALUE,
    writes=True,
    may_be_refused=True,
    keys=(0,),  # the first element of the argument is a key too: the target account
)


def make_account_key(bank: int, index: int) -> str:
    """Return the key of an account."""
    return f"account/{bank}.{index}"


class AccountsParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the accounts workload.

    transfers, reads: relative weights.
    """

    accounts: Annotated[int, msgspec.Meta(ge=2)] = 5
    """Accounts per bank."""
    ops_per_bank: Positive = 200
    """Operations before the next bank is used."""
    transfers: Positive = 3
    reads: Positive = 1


class Accounts(KeyedWorkload[AccountsParameters]):
    """Transfers between accounts; at the end each bank must hold its opening total."""

    name = "accounts"
    vocabulary = Vocabulary.of(READ, TRANSFER)
    parameters = AccountsParameters
    checker = "splitbrain.checkers.data_types.accounts:Accounts"
    checker_parameters = ("accounts",)
    drawable_parameters = {
        "accounts": (2, 20),
        "ops_per_bank": (20, 1000),
        "reads": (3,),
    }
    # The fewest operations that must succeed during faults and after them. The numbers are low,
    # because an operation on an unreachable account blocks its worker until the timeout.
    floor = Floor(during=3, after=1)

    def operations(self, load: Load, parameters: AccountsParameters, rng: Keyed) -> Generator:
        bank_rng = rng.child("bank")
        accounts = parameters.accounts

        def make_operation(number: int) -> Invocation:
            bank = (number - 1) // parameters.ops_per_bank
            operation_rng = bank_rng.child(number)
            # The last argument of each draw is a label that makes it independent, not a bound.
            source = operation_rng.integer(accounts, 0)
            key = make_account_key(bank, source)
            total_weight = parameters.transfers + parameters.reads
            if operation_rng.integer(total_weight, 1) < parameters.reads:
                return Invocation("read", key)

            distance = 1 + operation_rng.integer(accounts - 1, 2)  # so the target is not the source
            target_key = make_account_key(bank, (source + distance) % accounts)
            amount = 1 + operation_rng.integer(20, 3)
            return Invocation("transfer", key, [target_key, amount])

        return at_rate(Numbered(make_operation), load, rng)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Return a read of every account of every bank, also of those that only received money."""
        # The key "account/3.1" belongs to the bank with the prefix "account/3".
        banks = dict.fromkeys(str(key).partition(".")[0] for key in keys)
        indexes = range(self.read_parameters(load).accounts)
        return super().final(load, [f"{bank}.{index}" for bank in banks for index in indexes])

    def make_final_checker(self, load: Load) -> Checker | None:
        return make_final_state_checker("account")
