"""Bank: a read of all accounts finds the full total, and no account overdrawn.

A read returns the balances of all accounts as a map, as in Jepsen's bank test. A wrong total shows
that the read mixed two states, or that half of a transfer was lost. A transfer lost as a whole
leaves the total unchanged, so the last reads are also compared with the sum of the transfers,
account by account: each account is a counter, and each transfer changes two of them.

For example, an account opens with 10. Before a read begins, it has received 5, and a transfer of 3
to another account has timed out. The read must then find a balance from 12 to 15.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import ClassVar

import numpy as np

from splitbrain.checkers.data_types.counter.reads import compute_bounds
from splitbrain.checkers.data_types.counter.tally import Changes, Reads, Tally
from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import (
    Description,
    Violations,
    build_vacuous_verdict,
    build_verdict,
)
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.checkers.shared.positions import KeyWindows, compute_positions
from splitbrain.checkers.shared.shapes import NUMBERS, Shape
from splitbrain.core.columns import Booleans, Column, Integers
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical, from_canonical, quoted_value
from splitbrain.core.verdict import Verdict

READS_COMPARED = 1000
"""Only this many reads, the last ones, are compared with the transfers. A transfer that was lost
earlier in the history is still missing from them."""

SUM_LIMIT = 2**61
"""Sums below this limit fit into 64 bits."""

Balances = Mapping[str, int]

_ESCAPE = re.compile(r'"~+(?=[-0-9\[{]|true|false|null)')
"""Matches the tildes with which the import of EDN escapes a map's key such as the string "8", to
tell it from the number 8. They are removed, so that reads and transfers name accounts alike."""


class NotTransfersError(ValueError):
    """Reads cannot be compared with the transfers, for example because one is malformed."""


@dataclass(frozen=True, kw_only=True)
class Bank(HistoryChecker):
    """Checker for `read` and `transfer` of a bank without keys."""

    opening: Balances | None = None
    """Initial balance of each account. Default: the result of the first read."""
    total_amount: int | None = None
    """Total of all accounts, if it is not the sum of `opening`."""
    negative_balances: bool = False
    """Whether accounts may be overdrawn."""

    name = "bank"
    functions = frozenset({"read", "transfer"})
    shapes: ClassVar = {"read": Shape(result=NUMBERS)}
    unchecked = f"stale reads with the right total, before the last {READS_COMPARED} reads"

    def __post_init__(self) -> None:
        if self.opening is not None and set(map(type, self.opening.values())) != {int}:
            raise UsageError("bank: the opening balance of each account must be a whole number")

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        rows = np.flatnonzero(history.is_f("read") & history.took_effect)
        if not len(rows):
            return build_vacuous_verdict(evidence, "no account was read")

        balances = _BalanceReads.of(history, rows, self.opening, self.total_amount)
        total = balances.total
        has_other_sum = balances.mark_reads(lambda held: sum(held.values()) != total)
        has_wrong_total = balances.is_valid & has_other_sum
        is_negative = balances.mark_reads(lambda held: min(held.values(), default=0) < 0)
        overdrawn = balances.is_valid & is_negative & (not self.negative_balances)

        # Compare the last reads that have the right total with the transfers.
        last_reads = np.flatnonzero(balances.is_valid & ~has_wrong_total)[-READS_COMPARED:]
        notes = []
        try:
            impossible = _find_impossible_balances(history, balances, last_reads)
        except NotTransfersError as error:
            impossible = []
            notes.append(f"lost transfers were not checked: {error}")
        malformed = np.flatnonzero(~balances.is_valid & ~balances.has_fraction)

        findings = [
            Violations("wrong-accounts", malformed, balances.describe_accounts),
            Violations("wrong-total", np.flatnonzero(has_wrong_total), balances.describe_total),
            Violations("overdrawn", np.flatnonzero(overdrawn), balances.describe_overdrawn),
            Violations("out-of-bounds", impossible, balances.describe_impossible),
        ]
        reasons = [
            f"{Phrases().describe(history[row])}: balances must be whole numbers, for example in "
            "cents"
            for row in rows[balances.has_fraction][:1].tolist()
        ]
        return build_verdict(findings, {"reads": len(rows), "total": total}, reasons, notes)


@dataclass(frozen=True, slots=True)
class _Impossible:
    """An account whose balance in a read contradicts the transfers.

    low, high: the possible balances.
    """

    read: int
    account: str
    low: int
    high: int


@dataclass(frozen=True, slots=True, kw_only=True)
class _BalanceReads:
    """The balances that reads found. Methods identify a read by its index in `row`."""

    history: History
    row: Integers
    """Row of each read in the history, sorted by invocation."""
    code: Integers
    """Index of each read's result in `results`."""
    results: Sequence[Balances | None]
    """Distinct results; None for one that is not a map of whole numbers."""
    is_valid: Booleans
    """The read returned whole numbers and no unknown account. A missing account has balance 0."""
    has_fraction: Booleans
    """The read returned a fraction among its numbers."""
    opening: Balances
    total: int
    is_opening_certain: bool
    """Whether `opening` is certain, which it is not if a transfer may have preceded the first read.
    """

    @classmethod
    def of(
        cls, history: History, rows: Integers, opening: Balances | None, total: int | None
    ) -> _BalanceReads:
        # Parse each distinct result once. `dictionary` has them as JSON texts, and `items` has each
        # read's index into it, or a negative number for null. Null gets an extra last entry.
        coded = history.result.take(rows).codes()
        code = np.where(coded.items < 0, len(coded.dictionary), coded.items).astype(np.int64)
        values = [*(from_canonical(_ESCAPE.sub('"', text)) for text in coded.dictionary), None]
        results = [_parse_balances(value) for value in values]
        is_opening_certain = opening is not None
        if opening is None:
            opening, is_opening_certain = _infer_opening_balances(history, rows, code, results)
        is_valid = [held is not None and held.keys() <= opening.keys() for held in results]
        return cls(
            history=history,
            row=rows,
            code=code,
            results=results,
            is_valid=np.array(is_valid)[code],
            has_fraction=np.array([*map(_has_fraction, values)])[code],
            opening=opening,
            total=sum(opening.values()) if total is None else total,
            is_opening_certain=is_opening_certain,
        )

    def mark_reads(self, test: Callable[[Balances], bool]) -> Booleans:
        """Return a mask of the reads that returned well-formed balances which pass the test."""
        return np.array([held is not None and test(held) for held in self.results])[self.code]

    def get_balances(self, read: int) -> Balances:
        return self.results[self.code[read]] or {}

    def describe_accounts(self, number: int) -> Description:
        """Describe a read that returned no whole numbers, or an unknown account."""
        read = self._read(number)
        if self.results[self.code[number]] is None:
            return f"{Phrases().describe(read)}, and not a whole number for each account", [read]
        others = ", ".join(sorted(self.get_balances(number).keys() - self.opening.keys()))
        accounts = ", ".join(self.opening) or "none"
        return f"{Phrases().name(read)} found the unknown account {others}, not {accounts}", [read]

    def describe_total(self, number: int) -> Description:
        read = self._read(number)
        total = sum(self.get_balances(number).values())
        text = f"{Phrases().name(read)} found the total {total} instead of {self.total}"
        return text, [read]

    def describe_overdrawn(self, number: int) -> Description:
        read = self._read(number)
        least, name = min((held, name) for name, held in self.get_balances(number).items())
        return f"{Phrases().name(read)} found {least} in account {name}", [read]

    def describe_impossible(self, item: _Impossible) -> Description:
        read = self._read(item.read)
        held = self.get_balances(item.read).get(item.account, 0)
        text = (
            f"{Phrases().name(read)} found {held} in account {item.account}; the transfers before "
            f"and during it allow {item.low} to {item.high}"
        )
        return text, [read]

    def _read(self, number: int) -> Operation:
        return self.history[int(self.row[number])]


def _infer_opening_balances(
    history: History, rows: Integers, code: Integers, results: Sequence[Balances | None]
) -> tuple[Balances, bool]:
    """Return the balances of the first well-formed read, and whether it preceded all transfers.

    rows: the rows of the reads. Read n returned `results[code[n]]`.
    """
    well_formed_reads = (read for read in range(len(code)) if results[code[read]] is not None)
    first_read = next(well_formed_reads, 0)
    is_transfer = history.is_f("transfer") & history.may_take_effect

    # An account with balance 0 may be missing from the first read and appear after a transfer.
    accounts_read = {name for balances in results for name in balances or ()}
    accounts = accounts_read.intersection(_list_accounts(history, np.flatnonzero(is_transfer)))
    opening = dict.fromkeys(sorted(accounts), 0)
    opening.update(results[code[first_read]] or {})

    first_transfer_index = history.invoke_index[is_transfer].min(initial=np.iinfo(np.int64).max)
    return opening, bool(history.complete_index[rows[first_read]] < first_transfer_index)


def _parse_balances(value: Value) -> Balances | None:
    """Return the balances that a read found, None for any other result."""
    if isinstance(value, list):  # by position, as in Jepsen's test of CockroachDB
        value = {str(account): held for account, held in enumerate(value)}
    if isinstance(value, dict) and set(map(type, value.values())) <= {int}:
        return {name: held for name, held in value.items() if type(held) is int}
    return None


def _has_fraction(value: Value) -> bool:
    """Return whether a read found numbers, with a fraction among them."""
    items = [*value.values()] if isinstance(value, dict) else value
    kinds = set(map(type, items)) if isinstance(items, list) else set()
    return float in kinds and kinds <= {int, float}


def _list_accounts(history: History, transfers: Integers) -> Iterator[str]:
    for text in history.argument.take(transfers).codes().dictionary:
        value = from_canonical(text)
        if isinstance(value, dict):
            yield from (_account_name(value[end]) for end in ("from", "to") if end in value)


def _find_impossible_balances(
    history: History, balances: _BalanceReads, last_reads: Integers
) -> list[_Impossible]:
    """Return for each account the first of these reads that contradicts the transfers, if any.

    Raises: NotTransfersError.
    """
    if not len(last_reads):
        return []
    if not balances.is_opening_certain:
        raise NotTransfersError("the initial balances are unknown")

    # A bank read becomes one counter read for each account. The pair of a read and an account has
    # the index `read * len(names) + account` in `tally.reads`.
    names = [*balances.opening]
    gains = _compute_gains(balances, last_reads)
    tally = _build_counters(history, names, balances.row[last_reads], gains)

    # Find the lowest and highest value that each counter read may have. Neither exception applies
    # to a bank: no counter may be reset (`is_volatile`), and no read is kept from narrowing the
    # bounds of later ones (`is_checked_alone`).
    all_false = np.zeros(len(tally.reads.row), np.bool_)
    limits = compute_bounds(tally, is_volatile=all_false, is_checked_alone=all_false)
    wrong_pairs = np.flatnonzero(limits.are_exceeded_by(tally.reads.value))
    _, first_of_account = np.unique(tally.reads.key[wrong_pairs], return_index=True)

    impossible = []
    for pair in wrong_pairs[first_of_account].tolist():
        read, account = divmod(pair, len(names))
        name = names[account]

        # Convert the bounds of the counter back to balances. Its 0 stands for the opening balance
        # plus the early transfers, those that had succeeded before any of these reads began.
        early_gain = int(gains[read, account] - tally.reads.value[pair])
        start = balances.opening[name] + early_gain
        low = start + int(limits.low[pair])
        high = start + int(limits.high[pair])
        impossible.append(_Impossible(int(last_reads[read]), name, low, high))
    return impossible


def _compute_gains(balances: _BalanceReads, reads: Integers) -> Integers:
    """Return a matrix, by read and account, of the balance minus the opening balance.

    Raises: NotTransfersError.
    """
    # Use Python's integers until it is known that 64 bits are enough.
    names = [*balances.opening]
    opening = np.array([*balances.opening.values()], object)
    held = [[balances.get_balances(read).get(name, 0) for name in names] for read in reads.tolist()]
    gains = np.array(held, object) - opening
    if gains.size and max(gains.max(), -gains.min()) >= SUM_LIMIT:
        raise NotTransfersError(f"an account changed by {SUM_LIMIT} or more")
    return np.array(gains, np.int64)


def _build_counters(
    history: History, names: Sequence[str], read_rows: Integers, gains: Integers
) -> Tally:
    """Translate transfers and reads into input for the checker of counters, one per account.

    A transfer is *early* if it had succeeded before the first of these reads began. The counters
    start at 0 after the early transfers, which are therefore subtracted from what was read.

    gains: the result of `_compute_gains`.

    Raises: NotTransfersError.
    """
    # By row, when each operation began and ended, as positions in the order of all events.
    begun, ended = compute_positions(history)
    transfers = np.flatnonzero(history.is_f("transfer") & history.may_take_effect)
    sender, recipient, amount = _parse_transfers(history.argument.take(transfers), names)
    if np.abs(amount.astype(np.float64)).sum() >= SUM_LIMIT:
        raise NotTransfersError(f"the sum of all transfers exceeds {SUM_LIMIT}")
    is_early = history.took_effect[transfers] & (ended[transfers] < begun[read_rows].min())
    early_gain = np.zeros(len(names), np.int64)
    np.add.at(early_gain, recipient[is_early], amount[is_early])
    np.subtract.at(early_gain, sender[is_early], amount[is_early])

    # Each remaining transfer becomes two changes, and each read one read of every account. The
    # checker needs a separate range of times for each account, which starts at `windows.first`.
    change_row = np.tile(transfers[~is_early], 2)
    account = np.concatenate([sender[~is_early], recipient[~is_early]])
    pair_row = np.repeat(read_rows, len(names))
    pair_account = np.tile(np.arange(len(names)), len(read_rows))
    windows = KeyWindows.for_single_key(begun, ended)
    return Tally(
        windows=windows,
        changes=Changes(
            row=change_row,
            key=account,
            amount=np.concatenate([-amount[~is_early], amount[~is_early]]),
            took_effect=history.took_effect[change_row],
            begun=windows.begun[change_row] + windows.first(account),
            ended=windows.ended[change_row] + windows.first(account),
        ),
        reads=Reads(
            row=pair_row,
            key=pair_account,
            value=(gains - early_gain).reshape(-1),
            begun=windows.begun[pair_row] + windows.first(pair_account),
            ended=windows.ended[pair_row] + windows.first(pair_account),
        ),
    )


def _parse_transfers(column: Column, names: Sequence[str]) -> tuple[Integers, Integers, Integers]:
    """Return the sender, recipient and amount of each transfer. Raises: NotTransfersError."""
    index_by_account = {name: index for index, name in enumerate(names)}
    coded = column.codes()
    table = [_parse_transfer(from_canonical(text), index_by_account) for text in coded.dictionary]
    if (coded.items < 0).any():
        raise _make_transfer_error(None)
    transfers = np.array(table, np.int64).reshape(-1, 3)[coded.items]
    return transfers[:, 0], transfers[:, 1], transfers[:, 2]


def _parse_transfer(value: Value, index_by_account: Mapping[str, int]) -> tuple[int, int, int]:
    match value:
        case {"from": sender, "to": recipient, "amount": int(amount)}:
            source = index_by_account.get(_account_name(sender))
            target = index_by_account.get(_account_name(recipient))
            if source is not None and target is not None and abs(amount) < SUM_LIMIT:
                return source, target, amount
    raise _make_transfer_error(value)


def _make_transfer_error(value: Value) -> NotTransfersError:
    message = f"a transfer must have from, to and amount, and known accounts: {quoted_value(value)}"
    return NotTransfersError(message)


def _account_name(account: Value) -> str:
    """Return the name of an account as in the results of reads, whose keys are strings."""
    # `_ESCAPE` matches JSON text, so a string gets an opening quote that is then cut off again.
    return _ESCAPE.sub('"', f'"{account}')[1:] if isinstance(account, str) else canonical(account)
