"""Histories that nobody here wrote get the verdicts that are known of them."""

import pytest
from public_histories import DATA, MISSING

from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.core.evidence import from_history
from splitbrain.formats.read import read_history

LINEARIZABLE_LOGS = {2, 5, 7, 18, 25, 31, 38, 45, 48, 49}
"""Of etcd_000.log to etcd_049.log, as Porcupine's own tests assert."""


def known() -> dict[str, bool]:
    """The verdict of each file by its path; empty without the data."""
    table = {
        str(path.relative_to(DATA)): int(path.stem[-3:]) in LINEARIZABLE_LOGS
        for path in DATA.glob("porcupine/jepsen/etcd_0[0-4]?.log")
    }
    for path in DATA.glob("porcupine/kv/*.txt"):
        table[str(path.relative_to(DATA))] = path.stem.endswith("-ok")
    for path in DATA.glob("knossos/cas-register/*/*.edn"):
        table[str(path.relative_to(DATA))] = path.parent.name == "good"
    return dict(sorted(table.items()))


KNOWN = known()
WITHOUT_SUCCESS = {
    f"knossos/cas-register/good/mongodb-v0-ack-rollback-{number}.edn" for number in ("", "11")
}
"""Knossos calls these valid, although no operation succeeded."""

needs_data = pytest.mark.skipif(not KNOWN, reason=MISSING)


@needs_data
def test_all_the_files_are_known():
    files = {
        str(path.relative_to(DATA))
        for pattern in ("porcupine/jepsen/*.log", "porcupine/kv/*.txt", "knossos/*/*/*.edn")
        for path in DATA.glob(pattern)
    }
    assert files == set(KNOWN)


@pytest.mark.thorough(after=12)
@needs_data
@pytest.mark.parametrize("name", KNOWN)
def test_the_verdict_is_the_known_one(name):
    imported = read_history(DATA / name)
    verdict = Linearizable().check(from_history(imported.history, **imported.facts))
    if name in WITHOUT_SUCCESS:
        assert verdict.status.value == "unknown"
        return
    assert verdict.valid is KNOWN[name], verdict.reasons
    assert verdict.status.value == ("valid" if KNOWN[name] else "invalid")
    for anomaly in verdict.anomalies:
        assert len(anomaly.operations) <= 12
        assert len(anomaly.explanation) < 1500
