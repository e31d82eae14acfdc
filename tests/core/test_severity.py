"""What is worst for users comes first, and the glossary in the docs keeps to the same order."""

import re
from itertools import permutations
from pathlib import Path

from splitbrain.core.anomalies import ANOMALIES
from splitbrain.core.verdict import (
    Anomaly,
    figures,
    invalid,
    severity_of,
    sort_worst_first,
    unknown,
)

WORST_FIRST = ["lost-write", "thin-air-read", "stale-read", "future-read", "somebody's-own"]


def anomaly(name: str) -> Anomaly:
    return Anomaly(name=name, explanation="It must not be.")


def test_the_anomalies_of_a_verdict_stand_by_harm() -> None:
    for names in permutations(WORST_FIRST):
        assert [item.name for item in invalid(map(anomaly, names)).anomalies] == WORST_FIRST


def test_anomalies_of_one_name_keep_their_order() -> None:
    found = [Anomaly(name="stale-read", explanation=text) for text in "cab"]
    assert list(invalid([*found, anomaly("lost-write")]).anomalies[1:]) == found


def test_verdicts_stand_by_the_worst_that_each_found() -> None:
    verdicts = {
        "doubtful": unknown("why"),
        "late": invalid([anomaly("stale-read")]),
        "figures": figures(count=1),
        "lost": invalid([anomaly("future-read"), anomaly("lost-update")]),
    }
    assert list(sort_worst_first(verdicts)) == ["lost", "late", "doubtful", "figures"]


def test_the_glossary_stands_in_the_same_order(repository: Path) -> None:
    text = (repository / "docs/reference/anomalies.md").read_text()
    glossary = text.split("## Glossary of anomalies", 1)[1].split("\n## ", 1)[0]
    names = re.findall(r"^\| `([\w-]+)` \|", glossary, re.MULTILINE)
    assert len(names) > 10
    assert names == [name for name in sorted(ANOMALIES, key=severity_of) if name in names]
