"""Finds errors that speak of damaged data, and decides whether a fault explains them.

A system that notices its own damage refuses the request, and a refusal violates no guarantee. So
only the words of the error show the bug. That is a guess, and never more than a warning.
"""

import re
from collections.abc import Iterator, Sequence

from splitbrain.analysis.recovery.model import select_errors
from splitbrain.checkers.every_run.daemon_exits import log_lines
from splitbrain.checkers.every_run.log_messages import LINE_LIMIT
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Log
from splitbrain.core.fault_history import FaultLife, nodes_hit
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.rules import AppliedRule, Rule

TEXT_SHOWN = 200

_WORDS = ("corrupt", "checksum", "crc", "damaged", "malformed", "magic", "invalid page")
"""Each match of `_DAMAGE` has one of them, and searching for a word is much faster."""
_SUM = r"(?:checksums?|crc(?:-?(?:32c?|64))?)"
_DAMAGE = re.compile(
    r"(?<![a-z_/-])(?:corrupt(?:ed|ion)?|damaged)(?![\w/=-])"
    r"|corrupt\w{0,30}(?:error|exception)|(?:err|sqlite_)corrupt"
    rf"|(?:bad|invalid|wrong|incorrect|mismatched)[ _]?(?:\w{{1,20}} )?(?:{_SUM}|magic)\b"
    rf"|{_SUM}[ _]?(?:\w{{1,20}} ){{0,4}}(?:mismatch|error|exception|fail|not match|wrong|invalid)"
    r"|image is malformed|invalid page in"
)
_HARMLESS_MENTION = re.compile(
    r"\b(?:no|not|without|0) (?:\w{1,20} )?(?:corrupt|damaged|checksum|crc)"
    r"|\b(?:can|could|may|might|will|would) (?:become |get )?(?:corrupt|damaged)"
    r"|\b(?:avoid|prevent|risk|against|lead to|result in|(?:can|may|could) cause|check\w{0,3} for)"
    r"\b.{0,40}corrupt|corrupt\w{0,3} (?:check|detection)(?!.{0,20}(?:fail|found))"
    r"|(?:corrupt|damaged|checksum|crc)[\w ]{0,20}\"? ?[:=] ?(?:0|false)(?![\w.])"
)
"""Matches texts that mention damage without reporting any: denials ("no corruption"), advice
("may become corrupt"), routine checks ("checking for corruption") and zero counts ("corrupt: 0").
"""
_AFTER_CRASH = re.compile(
    r"truncat|recover(?!able)|rebuil|repair|discard|dropping|\btail|\btorn|last (?:record|entry)"
    r"|shared memory|m(?:ay|ight) be corrupt\b"
)
"""What a daemon says when it cleans up after a process that ended in the middle of a write."""


def reports_damage(text: str) -> bool:
    """Return whether an error or a line of a log says that data is damaged."""
    text = text[:LINE_LIMIT].lower()
    return _has_word(text) and bool(_DAMAGE.search(text)) and not _HARMLESS_MENTION.search(text)


def find_damage_in_history(history: History, lives: Sequence[FaultLife]) -> Iterator[AppliedRule]:
    """Yield records for the operations whose errors report damage.

    Operations that ended before any fault damaged files get `REPORTED_DAMAGE`, which is a warning.
    Later ones get `EXPLAINED_DAMAGE`. Crashes, power cuts and full disks do not explain such
    errors, because clients must never see a torn write.
    """
    met_damage = select_errors(history, reports_damage)
    met_damage &= history.outcome != OK_CODE  # the checker `values` judges successes

    before_damaging_fault = met_damage.copy()
    for life in lives:
        if life.hit(Effect.DAMAGES_FILES):
            before_damaging_fault &= history.complete_index < (life.begun_index or 0)

    for rule, rows in (
        (Rule.REPORTED_DAMAGE, before_damaging_fault),
        (Rule.EXPLAINED_DAMAGE, met_damage & ~before_damaging_fault),
    ):
        if count := int(rows.sum()):
            error = str(history.error.value(int(rows.argmax())))[:TEXT_SHOWN]
            operations = "1 operation" if count == 1 else f"{count:,} operations"
            yield record_damage(rule, f"{operations} ended with: {error}")


def find_damage_in_log(log: Log, lives: Sequence[FaultLife]) -> Iterator[tuple[Rule, int, str]]:
    """Yield the rule, number and text of each line that reports damage."""
    if not any(_has_word(piece.lower()) for piece in log.pieces()):
        return

    # Damaged files on any node explain a report, because that node may have sent the data to this
    # one. Lost or denied writes explain it only on the node that they hit.
    has_lost_writes = log.node in nodes_hit(lives, Effect.LOSES_UNSYNCED, Effect.DENIES_WRITES)
    was_damaged = nodes_hit(lives, Effect.DAMAGES_FILES) or has_lost_writes
    has_crashed = log.node in nodes_hit(lives, Effect.ENDS_PROCESS)
    for number, line in enumerate(log_lines(log), 1):
        if reports_damage(line):
            is_explained = was_damaged or (has_crashed and _AFTER_CRASH.search(line.lower()))
            yield Rule.EXPLAINED_DAMAGE if is_explained else Rule.REPORTED_DAMAGE, number, line


def record_damage(rule: Rule, quote: str) -> AppliedRule:
    """Return the record of a report of damage under its rule."""
    if rule is Rule.EXPLAINED_DAMAGE:
        return rule.record(quote)
    return rule.record(f"data may be damaged, and no fault excuses that: {quote}")


def _has_word(text: str) -> bool:
    return any(word in text for word in _WORDS)
