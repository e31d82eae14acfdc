"""Accounts read one at a time: transfers lose no money, and no account is overdrawn.

A transfer takes effect in two steps, at one account and then at the other. So totals are checked
only in the last reads, after the system has settled. There it does not matter whether transfers
with an unknown outcome took effect.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction

from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import SHOWN, anomaly, final_phase
from splitbrain.checkers.shared.numbers import parse_number
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Verdict, invalid, unknown, valid

_ROUNDING_TOLERANCE = Fraction(1, 10**9)
"""Allowed rounding error of a total that is not a whole number, relative to the opening total."""


@dataclass(frozen=True)
class Accounts(HistoryChecker):
    """Checker for banks whose accounts are the keys `account/BANK.INDEX`.

    The fact `opening_balance` is the initial balance of each account.
    """

    accounts: int = 5
    """Number of accounts in each bank."""

    name = "accounts"
    relies_on_final_reads = True
    needs = frozenset({Need.HISTORY, Need.PHASES})
    functions = frozenset({"read", "transfer"})

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        """Check each bank's final total, and every read for a negative balance."""
        reads = [o for o in history if o.f == "read" and o.took_effect]
        malformed = [read for read in reads if parse_number(read.result) is None]
        reads = [read for read in reads if parse_number(read.result) is not None]

        # The last read of each account in the final phase, by bank. `final[0]` is the index in the
        # journal at which that phase began.
        banks: dict[str, dict[str, Operation]] = {_bank_of(o): {} for o in history}
        final = final_phase(evidence)
        for read in reads:
            if final and read.invoke_index > final[0]:
                banks[_bank_of(read)][str(read.key)] = read
        fully_read = {
            bank: last_reads
            for bank, last_reads in banks.items()
            if len(last_reads) == self.accounts
        }

        reasons = _reasons_to_skip_totals(evidence)
        anomalies = [
            anomaly("overdrawn", f"{read.key!r} had the negative balance {read.result!r}", [read])
            for read in reads
            if _balance(read) < 0
        ]
        if not reasons:
            opening_total = self.accounts * Fraction(str(Facts(evidence.facts).opening_balance))
            anomalies += _wrong_totals(fully_read, opening_total)
        # A result that is not a number is an anomaly only if other reads returned numbers. If none
        # did, the client may not return balances at all, so the verdict is unknown.
        if reads:
            anomalies += [
                anomaly("wrong-accounts", _describe_malformed_read(read), [read])
                for read in malformed
            ]
        elif malformed:
            reasons.insert(0, _describe_malformed_read(malformed[0]))

        stats: dict[str, Value] = {"banks": len(banks), "added_up": len(fully_read)}
        if anomalies:
            return invalid(anomalies[:SHOWN], **stats, found=len(anomalies))
        if len(fully_read) < len(banks) or not banks:
            reasons.append(f"{len(banks) - len(fully_read)} banks were not read completely")
        return unknown(*reasons, **stats) if reasons else valid(**stats)


def _reasons_to_skip_totals(evidence: Evidence) -> list[str]:
    """Return the reasons for which totals cannot be checked."""
    reasons = []
    facts = Facts(evidence.facts)
    if type(facts.opening_balance) not in (int, float):
        reasons.append("the fact opening_balance, the initial balance of accounts, is missing")
    persisted = facts.persisted_kinds
    if persisted is not None and "account" not in persisted:
        reasons.append("accounts lose their balance when their node crashes")
    final = final_phase(evidence)
    if final is None or final[1].settled is not True:
        reasons.append("the system had not settled when accounts were read")
    return reasons


def _bank_of(operation: Operation) -> str:
    return str(operation.key).partition(".")[0]


def _describe_malformed_read(read: Operation) -> str:
    return f"a read of {read.key!r} returned {read.result!r}, which is not a number"


def _balance(read: Operation) -> Fraction:
    return Fraction(parse_number(read.result) or 0)


def _wrong_totals(
    banks: Mapping[str, Mapping[str, Operation]], opening: Fraction
) -> Sequence[Anomaly]:
    """Return an anomaly for each bank whose last reads do not add up to its opening total."""
    anomalies = []
    for bank, last_reads in banks.items():
        total = sum(map(_balance, last_reads.values()), Fraction(0))
        is_whole_number = total.denominator == 1
        tolerance = 0 if is_whole_number else abs(opening) * _ROUNDING_TOLERANCE
        if abs(total - opening) > tolerance:
            text = (
                f"the accounts {bank}.* had {_format_amount(opening)} at the beginning and have "
                f"{_format_amount(total)} at the end"
            )
            anomalies.append(anomaly("wrong-total", text, last_reads.values()))
    return anomalies


def _format_amount(amount: Fraction) -> str:
    return str(amount.numerator if amount.denominator == 1 else float(amount))
