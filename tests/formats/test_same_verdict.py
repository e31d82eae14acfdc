"""A history that was exported and read back has the verdict that it had, from every checker."""

import pandas as pd
import pyarrow.parquet as pq
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled
from small_histories import KEYS_ALIKE, REGISTER, small_histories

from splitbrain import catalog
from splitbrain.core.evidence import Need, from_history
from splitbrain.core.history import History
from splitbrain.core.verdict import Status
from splitbrain.engine.store.parquet import write_parquet
from splitbrain.engine.verdicts.judge import judge_all
from splitbrain.formats.checking.check import CheckOptions, check_path, export_history
from splitbrain.formats.export import WRITERS, write_history
from splitbrain.formats.read import read_history

CHECKERS = [
    checker
    for checker in (catalog.checker(name, {}) for name in catalog.names("checker"))
    if checker.needs == {Need.HISTORY} and checker.name != "stats"
]


def judged(history, facts):
    """Give what each checker says: its status, and the names of what it found."""
    verdicts = judge_all(CHECKERS, from_history(history, **facts))
    return {
        name: (verdict.status, sorted(anomaly.name for anomaly in verdict.anomalies))
        for name, verdict in verdicts.items()
    }


vocabularies = st.sampled_from([REGISTER, ("read", "write"), ("read", "write", "delete")])
initials = st.sampled_from([None, None, 1, "", ":a", [1]])


@pytest.mark.thorough
@settings(max_examples=scaled(40))
@given(st.data())
def test_every_format_keeps_the_verdicts(tmp_path_factory, data):
    facts = {"initial": data.draw(initials)}
    keys = data.draw(st.sampled_from([(None,), KEYS_ALIKE[:2], KEYS_ALIKE, (None, 1, "1")]))
    functions = data.draw(vocabularies)
    history = data.draw(small_histories(functions, keys=keys, initial=facts["initial"]))
    before = judged(history, facts)
    assert len(before) > 8
    for suffix in WRITERS:
        path = tmp_path_factory.getbasetemp() / f"verdict{suffix}"
        write_history(history, path, facts)
        imported = read_history(path)
        assert judged(imported.history, imported.facts) == before, suffix


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("suffix", WRITERS)
@pytest.mark.parametrize("outcome", ["fail", "info"])
def test_what_failed_or_is_not_known_is_no_observation_of_a_refusal(outcome, suffix, tmp_path):
    """Some writers say of all that did not succeed that it was not applied."""
    source, target = tmp_path / "source.parquet", tmp_path / f"target{suffix}"
    columns = {
        "process": [0, 1, 2],
        "f": ["write", "cas", "read"],
        "outcome": ["ok", outcome, "ok"],
        "invoke_index": [0, 2, 4],
        "complete_index": [1, 3, 5],
        "argument": [[1], [[1], [2]], None],
        "result": [None, None, [1]],
        "applied": [True, False, True],
    }
    write_parquet(History.from_frame(pd.DataFrame(columns)), source, {})
    table = pq.read_table(source)
    place = table.column_names.index("applied")
    pq.write_table(table.set_column(place, "applied", [columns["applied"]]), source)
    export_history(source, target)
    for path in (source, target):
        assert check_path(path, CheckOptions()).status is Status.VALID
