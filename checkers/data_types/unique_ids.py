"""Unique identifiers: no identifier is generated twice."""

from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import (
    Description,
    Violations,
    build_vacuous_verdict,
    build_verdict,
)
from splitbrain.checkers.shared.numbering import number_values
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.verdict import Verdict
from splitbrain.util.plurals import count_text


@dataclass(frozen=True)
class UniqueIds(HistoryChecker):
    """Checker for the results of `generate`, which may be any values."""

    name = "unique-ids"
    judges_retries = True
    functions = frozenset({"generate"})

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        rows = np.flatnonzero(history.took_effect)
        ids = number_values((history.result.take(rows),)).singles[0]

        # Equal results have equal numbers, and null has 0.
        nulls = int((ids == 0).sum())
        rows = rows[ids > 0]
        ids = ids[ids > 0]
        if not len(rows):
            return build_vacuous_verdict(evidence, "no identifier was returned")
        order = np.argsort(ids, kind="stable")
        repeated = np.flatnonzero(np.diff(ids[order]) == 0)

        def describe(index: int) -> Description:
            pair = [history[int(row)] for row in rows[order[index : index + 2]]]
            first, second = map(Phrases().name, pair)
            return f"{first} and {second} both returned {shown(pair[0].result)}", pair

        notes = (
            [f"{count_text(nulls, 'operation')} returned null instead of an id"] if nulls else []
        )
        findings = [Violations("duplicate-id", repeated, describe)]
        return build_verdict(findings, {"generated": len(rows)}, notes=notes)
