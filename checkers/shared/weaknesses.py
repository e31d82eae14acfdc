"""Weaknesses that a system declares in its facts. A report names each one that excused a key."""

from splitbrain.core.evidence import Evidence
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Verdict
from splitbrain.util.plurals import count_text


def find_weakness(evidence: Evidence, *facts: str) -> str | None:
    """Return the first of these facts that the system declares as false, or None."""
    return next((fact for fact in facts if evidence.facts.get(fact) is False), None)


def warn_of_weakness(verdict: Verdict, fact: str | None, key_count: int) -> Verdict:
    """Return the verdict with a warning, if a fact has excused any keys."""
    if fact is None or not key_count:
        return verdict
    text = (
        f"the final reads of {count_text(key_count, 'key')} miss acknowledged writes or differ "
        f'between nodes, which the system allows with its fact "{fact}"'
    )
    return Rule.DECLARED_WEAKNESS.apply(verdict, text)
