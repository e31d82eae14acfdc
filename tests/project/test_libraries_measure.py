"""The benchmark of libraries counts a finding only for the bug whose signs it has."""

import re
import runpy

import msgspec
import pytest

from splitbrain.core.effects import Effect
from splitbrain.core.journal import MAGIC, FaultEvent, FaultState, encode
from splitbrain.engine.store.summary_file import HuntedFailure


@pytest.fixture
def measure(repository, monkeypatch):
    monkeypatch.syspath_prepend(repository / "benchmarks/libraries")
    return runpy.run_path(str(repository / "benchmarks/libraries/measure.py"))


def test_each_bug_has_an_adapter_and_signs_with_known_effects(measure):
    table = measure["read_table"]()
    for bug in table.bugs.values():
        assert (measure["HERE"] / "adapters" / table.libraries[bug.library].adapter).is_file()
        assert [re.compile(sign.text) for sign in bug.counts]
        for sign in bug.counts:
            assert {*re.findall(r"[\w-]+", f"{sign.after} {sign.without}")} <= {*Effect}


def test_bugs_of_one_release_share_a_hunt(measure):
    cases = measure["cases_of"](measure["read_table"](), ["rosedb"], measure["STATES"], range(1))
    assert (len(cases), len({case.hunt for case in cases})) == (5, 3)


@pytest.mark.parametrize(
    ("anomaly", "effects", "counts"),
    [
        ("lost-write", [Effect.ENDS_PROCESS], True),
        ("G1c", [Effect.ENDS_PROCESS], False),
        ("lost-write", [Effect.PAUSES_THREADS], False),
        ("lost-write", [Effect.ENDS_PROCESS, Effect.DENIES_WRITES], False),
    ],
)
def test_a_finding_needs_the_text_and_the_faults(measure, tmp_path, anomaly, effects, counts):
    hit = {effect.value: ["n1"] for effect in effects}
    event = FaultEvent(fault="f", kind="own", state=FaultState.ACTIVE, time_ns=1, effects=hit)
    (tmp_path / "journal").write_bytes(MAGIC + encode(event))
    finding = msgspec.to_builtins(HuntedFailure(anomaly=anomaly, runs={1: str(tmp_path)}))
    bug = measure["read_table"]().bugs["fjall-large-values"]
    assert measure["is_bug"](bug, finding) == counts
