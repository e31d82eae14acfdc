"""The full report puts any statistics of a checker into words, and cuts none off."""

from dataclasses import replace
from io import StringIO

import pytest
from rich.console import Console

from splitbrain.core.verdict import Anomaly, Verdict, invalid, valid
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.terminal.checker_table import checker_table


def show_details(checker: str, verdict: Verdict) -> list[str]:
    """Return the lines beside a checker's name and status."""
    output = StringIO()
    Console(file=output, width=4000).print(checker_table({checker: verdict}, UNICODE))
    first, *others = output.getvalue().splitlines()
    lines = ["".join(first.split(maxsplit=2)[2:]), *others]
    return [line.strip() for line in lines if line.strip()]


@pytest.mark.parametrize(
    ("stats", "lines"),
    [
        ({"found": {}, "seen": [], "note": "", "worst": None, "deep": {"a": {"b": []}}}, []),
        ({"lag": {"mean_ms": 1.5}, "keys": 3}, ["keys 3", "lag: mean 1.5 ms"]),
        ({"waits_s": {"n1": 0.5, "7": 2}}, ["waits (s): n1 = 0.5, 7 = 2"]),
        ({"by_f": {"read": {"ok": 9}, "cas": {"ok": 1}}}, ["by f: read (ok 9), cas (ok 1)"]),
        ({"terms": [{"term": 1, "led": True}, [0, None]]}, ["terms: (term 1, led yes), (0, null)"]),
        ({"rates": {"ok_per_s": 999.7, "huge": 1e300}}, ["rates: ok 1,000/s, huge 1e+300"]),
        ({"promise": "quorums meet, " * 4 + "always"}, [f"promise {'quorums meet, ' * 4}always"]),
        ({"odd": {"\x1b[2J": "a\nb"}}, [r"odd: \x1b[2J a\nb"]),
        ({"odd": {"a, b": 1}, "seen": ["", "c"]}, ['odd: "a, b" 1', 'seen: "", c']),
        ({"worst": {"key": 0}, "misses": 0}, ["misses 0", "worst: key 0"]),
    ],
)
def test_statistics_of_any_shape_are_put_into_words(stats, lines):
    assert show_details("mine", valid(**stats)) == lines


def test_what_is_too_long_or_too_deep_is_counted():
    (long,) = show_details("mine", valid(seen=list(range(2000))))
    assert long.endswith("10, 11, and 1,988 more")

    assert show_details("mine", valid(tree=[[[[1, 2], 3]]])) == ["tree: (((2 entries), 3))"]

    many = show_details("mine", valid(**{f"key{number}": 1 for number in range(100)}))
    assert many[-1] == "and 60 more figures; --json has all"


@pytest.mark.parametrize("checker", ["linearizable", "linearizable#2"])
def test_a_built_in_checker_does_not_list_what_did_not_happen(checker):
    verdict = valid(keys=0, keys_illegal=0, seconds=0.0, not_used={"failed": 0, "unseen": 2})
    assert show_details(checker, verdict) == ["keys 0", "not used: unseen 2"]


def test_nothing_is_repeated_that_the_report_shows_elsewhere():
    verdict = valid(latency_ms={"read": {"p50": 1.0}}, rare_errors={"gone": 2})
    assert show_details("stats", verdict) == [f"rare error {UNICODE.times}2: gone"]
    assert show_details("mine", verdict)[0] == "latency (ms): read (p50 = 1)"

    lost = invalid([Anomaly(name="lost", explanation="it is gone")])
    counted = replace(lost, stats={"found": {"lost": 7}})
    assert show_details("mine", counted) == [f"lost {UNICODE.times}7"]
