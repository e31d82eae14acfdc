"""What we export, Knossos and jepsen.independent judge as we do."""

import json

import pytest
from hypothesis import assume, given, settings
from hypothesis import strategies as st
from knossos_rules import knossos_accepts
from scaling import scaled
from small_histories import KEYS_ALIKE, small_histories

from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import canonical
from splitbrain.formats.checking.check import export_history, judge
from splitbrain.formats.export import write_history
from splitbrain.formats.read import read_history


def refused(history):
    return any(item.outcome is Outcome.OK and not item.applied for item in history)


def agree(path, history, initial):
    """Compare the verdicts; of what was refused, Knossos does not learn."""
    ours = judge(from_history(history, initial=initial, minimum_ok=0), "linearizable")
    assert ours.valid is not None
    if ours.valid or not refused(history):
        assert knossos_accepts(path) is ours.valid


initials = st.sampled_from([None, None, 1, ":a", [1]])


@settings(max_examples=scaled(60))
@given(st.data())
def test_knossos_judges_as_we_do(tmp_path_factory, data):
    path = tmp_path_factory.getbasetemp() / "knossos.edn"
    initial = data.draw(initials)
    keys = data.draw(st.sampled_from([(None,), KEYS_ALIKE[:3], KEYS_ALIKE]))
    history = data.draw(small_histories(keys=keys, initial=initial))
    assume("read" in history.functions)  # without one, nothing can be wrong
    write_history(history, path, {"initial": initial})
    agree(path, history, initial)


@settings(max_examples=scaled(30))
@given(st.data())
def test_each_key_alone_is_judged_so_too(tmp_path_factory, data):
    whole, path = (tmp_path_factory.getbasetemp() / name for name in ("all.parquet", "one.edn"))
    initial = data.draw(initials)
    history = data.draw(small_histories(keys=(None, *KEYS_ALIKE[:3]), initial=initial))
    write_history(history, whole, {"initial": initial})
    for key, own in history.by_key():
        if key is not None:
            count, _ = export_history(whole, path, key=canonical(key))
            assert count == len(own) == len(read_history(path).history)
            agree(path, own, initial)


def operations(*rows, key=None):
    """Operations one after another, each by a process of its own."""
    return History.of(
        Operation(
            process=place,
            session=place,
            f=f,
            key=key,
            argument=argument,
            result=result,
            applied=applied,
            outcome=Outcome.OK,
            invoke_index=2 * place,
            complete_index=2 * place + 1,
        )
        for place, (f, argument, result, applied) in enumerate(rows)
    )


WRITE, OLD = ("write", 1, None, True), ("read", None, None, True)


@pytest.mark.parametrize("key", [None, "x"])
def test_a_stale_read_of_what_a_key_held_at_first_is_one_to_knossos_too(key, tmp_path):
    path = tmp_path / "h.edn"
    notes = write_history(operations(WRITE, OLD, key=key), path, {"initial": None})
    assert not knossos_accepts(path)
    assert "null is :splitbrain/null" in notes[0]
    # as it would be without: nil says nothing
    text = path.read_text().replace(":splitbrain/null", "nil")
    path.write_text(text)
    assert knossos_accepts(path)
    write_history(operations(OLD, WRITE, key=key), path, {"initial": None})
    assert knossos_accepts(path)


def test_information_lost_in_export_is_reported(tmp_path):
    path = tmp_path / "h.edn"
    swap = ("cas", [2, 3], None, False)
    read = ("read", None, 1, True)
    assert write_history(operations(WRITE, read), path, {}) == ()
    (note,) = write_history(operations(WRITE, swap, read), path, {})
    assert note.startswith("1 refused operation written as :fail")
    (note,) = write_history(operations(WRITE, read, key=1), path, {})
    assert "jepsen.independent" in note
    mixed = operations(WRITE, ("delete", None, None, True), key=1)
    assert "--key" in write_history(mixed, path, {"initial": 7})[1]


def test_a_key_is_named_as_json_or_as_its_text(tmp_path):
    source, target = tmp_path / "h.jsonl", tmp_path / "k.jsonl"
    events = [
        {"process": place, "type": kind, "f": "write", "key": key, "value": place}
        for place, key in enumerate([1, "1", "x", None])
        for kind in ("invoke", "ok")
    ]
    source.write_text("".join(json.dumps(event) + "\n" for event in events))
    for name, process in (("1", 0), ('"1"', 1), ("x", 2), ('"x"', 2)):
        assert export_history(source, target, key=name) == (1, ())
        (write,) = read_history(target).history
        assert (write.process, write.key) == (process, None)
    with pytest.raises(UsageError, match='there is no key y; there are 1, "1", "x"'):
        export_history(source, target, key="y")


def test_first_writes_that_are_not_there_are_missed(tmp_path):
    path = tmp_path / "h.edn"
    write_history(operations(WRITE, OLD), path, {"initial": None})
    header, *events = path.read_text().splitlines(keepends=True)
    assert '"first_writes":1' in header
    path.write_text(header + "".join(events[2:]))
    with pytest.raises(UsageError, match="first writes, which are missing"):
        read_history(path)
