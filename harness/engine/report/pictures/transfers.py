"""Where a bank's total went wrong: a right read, a wrong read, and the transfers between them.

If reads return all accounts, their totals tell which are right. If accounts are read one by one,
only the final total is known, so each balance is compared with its account's transfers. A credit
may then arrive after its transfer was acknowledged. A balance that is too low therefore counts as
wrong only in a final read, whereas one that is too high is wrong in any read.

The parameter `account` is the `Account` of the run, not an account of the bank.
"""

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from math import inf
from typing import NamedTuple

import msgspec
import numpy as np

from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.pictures.operation_rows import (
    HEADINGS,
    answered_before,
    on_keys,
    operation_row,
)
from splitbrain.engine.report.pictures.picture import ROWS_SHOWN, Cell, Picture

OPERATIONS_SEARCHED = 2000
"""The most operations that are examined. If more would be needed, there is no picture."""


class _Transfer(NamedTuple):
    operation: Operation
    sender: str
    recipient: str
    amount: int


def total_picture(account: Account, anomaly: Anomaly, glyphs: Glyphs) -> Picture | None:
    """Return what changed between a wrong read of all accounts and the last right one."""
    history = account.evidence.history
    if not _is_of_bank(history, anomaly) or len(anomaly.operations) != 1:
        return None
    wrong_read = anomaly.operations[0]
    began_before_read_ended = history.invoke_index < _get_last_effect_index(wrong_read)
    is_relevant = on_keys(history, wrong_read.key) & began_before_read_ended
    is_read = is_relevant & history.is_f("read") & history.took_effect
    earlier_read_rows = np.flatnonzero(is_read & answered_before(history, wrong_read)).tolist()
    if not earlier_read_rows:
        return None

    # The first read is taken to have the right total.
    right_total = _sum_balances(history[earlier_read_rows[0]])
    after = _read_balances(wrong_read)
    latest_first = (history[row] for row in reversed(earlier_read_rows[-OPERATIONS_SEARCHED:]))
    right_read = next((read for read in latest_first if _sum_balances(read) == right_total), None)
    if right_read is None or sum(after.values()) == right_total:
        return None

    recent = history.take(np.flatnonzero(is_relevant)[-OPERATIONS_SEARCHED:])
    if right_read.invoke_index < recent.invoke_index[0]:  # too much lies between the two reads
        return None

    before = _read_balances(right_read)
    changes = {
        name: f"{name}: {before.get(name, 0)} {glyphs.right} {after.get(name, 0)}"
        for name in before | after
        if before.get(name, 0) != after.get(name, 0)
    }
    rows = _draw_rows(
        account, [*_list_transfers(recent, changes)], right_read, wrong_read, _total_words
    )
    caption = f"only transfers of the accounts that changed: {', '.join(changes.values())}"
    return Picture(headings=HEADINGS, rows=rows, caption=caption)


def balance_picture(account: Account, anomaly: Anomaly, _: Glyphs) -> Picture | None:
    """Return the first read of a single account that its transfers cannot explain."""
    history = account.evidence.history
    opening = Facts(account.evidence.facts).opening_balance
    if not _is_of_bank(history, anomaly) or not isinstance(opening, int):
        return None
    keys = [operation.key for operation in anomaly.operations]
    bank = history.take(on_keys(history, *keys))
    if len(bank) > OPERATIONS_SEARCHED:
        return None

    final_read_indexes = {operation.invoke_index for operation in anomaly.operations}
    transfers = {name: [*_list_transfers(bank, [name])] for name in map(str, keys)}
    last_right: dict[str, Operation] = {}
    for read in bank.take(bank.is_f("read") & bank.took_effect):
        name = str(read.key)
        balance = msgspec.convert(read.result, int)
        low, high = _possible_balances(opening, transfers[name], read)
        if low <= balance <= high:
            last_right[name] = read
        elif balance > high or read.invoke_index in final_read_indexes:
            rows = _draw_rows(account, transfers[name], last_right.get(name), read, _balance_words)
            limit = f"at most {high}" if balance > high else f"at least {low}"
            caption = f"the first wrong balance: the transfers of {name} leave {limit}"
            return Picture(headings=HEADINGS, rows=rows, caption=caption)
    return None


def _is_of_bank(history: History | None, anomaly: Anomaly) -> bool:
    if anomaly.name != "wrong-total" or history is None:
        return False
    return {*history.functions} == {"read", "transfer"}


def _read_balances(read: Operation) -> dict[str, int]:
    held = read.result
    if isinstance(held, list):
        held = {str(position): balance for position, balance in enumerate(held)}
    return msgspec.convert(held, dict[str, int])


def _sum_balances(read: Operation) -> int:
    return sum(_read_balances(read).values())


def _list_transfers(history: History, names: Collection[str]) -> Iterator[_Transfer]:
    """Yield the transfers from or to some accounts. Raises: ValidationError for other forms."""
    for operation in history.take(history.is_f("transfer")):
        match operation.argument:
            case {"from": sender, "to": recipient, "amount": int(amount)}:
                transfer = _Transfer(operation, str(sender), str(recipient), amount)
            case argument:
                # Here the key is the sender, and the argument is [recipient, amount]. The result
                # False means that the sender had too little money.
                to, sent = msgspec.convert(argument, tuple[str, int])
                shown = (
                    replace(operation, applied=False) if operation.result is False else operation
                )
                transfer = _Transfer(shown, str(operation.key), to, sent)
        if transfer.sender in names or transfer.recipient in names:
            yield transfer


def _possible_balances(
    opening: int, transfers: Sequence[_Transfer], read: Operation
) -> tuple[int, int]:
    """Return the lowest and the highest balance that a read of one account may return.

    A transfer that succeeded before the read counts for both. One that overlaps the read, or whose
    outcome is unknown, may or may not count, and so widens the range.
    """
    low = high = opening
    for operation, sender, _, amount in transfers:
        change = -amount if sender == str(read.key) else amount
        if operation.took_effect and _get_last_effect_index(operation) < read.invoke_index:
            low = low + change
            high = high + change
        elif operation.may_take_effect and operation.invoke_index < _get_last_effect_index(read):
            low = low + min(change, 0)
            high = high + max(change, 0)
    return low, high


def _total_words(read: Operation) -> tuple[str, str]:
    return "read of all accounts", f"total {_sum_balances(read)}"


def _balance_words(read: Operation) -> tuple[str, str]:
    return f"read of {read.key}", str(read.result)


def _draw_rows(
    account: Account,
    transfers: Sequence[_Transfer],
    right_read: Operation | None,
    wrong_read: Operation,
    read_words: Callable[[Operation], tuple[str, str]],
) -> list[list[Cell]]:
    """Return rows for two reads and the last transfers that may have run between them."""
    since_index = right_read.invoke_index if right_read else -1
    between = [
        transfer
        for transfer in transfers
        if since_index < _get_last_effect_index(transfer.operation)
        and transfer.operation.invoke_index < _get_last_effect_index(wrong_read)
    ]
    rows_by_start = {
        read.invoke_index: operation_row(
            account, read, *read_words(read), is_wrong=read is wrong_read
        )
        for read in filter(None, (right_read, wrong_read))
    }
    for operation, sender, recipient, amount in between[-ROWS_SHOWN:]:
        what = f"transfer of {amount} from {sender} to {recipient}"
        rows_by_start[operation.invoke_index] = operation_row(account, operation, what)
    if earlier := between[:-ROWS_SHOWN]:
        count = Cell(f"earlier transfers not shown: {len(earlier):,}")
        rows_by_start[earlier[-1].operation.invoke_index] = [Cell(""), count, Cell("")]
    return [rows_by_start[index] for index in sorted(rows_by_start)]


def _get_last_effect_index(operation: Operation) -> float:
    """Return the journal index after which an operation can no longer take effect."""
    return inf if operation.outcome is Outcome.INFO else operation.complete_index or inf
