"""Histories of transactions that nobody here wrote get the verdicts that are known of them."""

import pytest
from public_histories import DATA, MISSING

from splitbrain.formats.checking.check import CheckOptions, check_path

AWDIT = {path.relative_to(DATA).as_posix(): path.parent.name for path in DATA.glob("awdit/*/*.txt")}
ELLE = {"elle/paper-example.edn": "G-single-item", "elle/list-append-gh-30.edn": "G2-item"}
LEVELS = ("read-committed", "read-atomic", "causal")

needs_data = pytest.mark.skipif(not AWDIT, reason=MISSING)


@needs_data
@pytest.mark.parametrize("name", AWDIT)
def test_the_strongest_level_of_awdits_history_is_the_known_one(name):
    (verdict,) = check_path(DATA / name, CheckOptions()).verdicts.values()
    held = [level for level in LEVELS if level not in verdict.stats["ruled_out"]]
    assert (held or ["none"])[-1] == AWDIT[name]


@needs_data
@pytest.mark.parametrize("name", ELLE)
def test_elles_history_has_the_anomaly_that_is_known(name):
    result = check_path(DATA / name, CheckOptions(consistency="serializable"))
    (verdict,) = result.verdicts.values()
    assert [anomaly.name for anomaly in verdict.anomalies] == [ELLE[name]]
    assert "judged by list-append" in result.notes[0]
