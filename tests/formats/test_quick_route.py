"""The quick route reads whatever the exact one reads, and refuses whatever that refuses."""

import json
import random
from dataclasses import asdict

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.core.errors import UsageError
from splitbrain.formats import lines as line_blocks
from splitbrain.formats import vectorized_pairing
from splitbrain.formats.field_names import ReaderState
from splitbrain.formats.pairing import Pairing
from splitbrain.formats.polls import PollColumn
from splitbrain.formats.read import read_history
from splitbrain.formats.readers.edn import edn_events
from splitbrain.formats.readers.edn_table import edn_table
from splitbrain.formats.readers.jepsen_log import jepsen_log_events
from splitbrain.formats.readers.json_lines import json_events, json_table
from splitbrain.formats.vectorized_pairing import pair_quickly

scalars = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(0, 3),
    st.sampled_from([1.0, 2**53 + 1, -(2**63), 2**70, "a", "", "1", "cas", "é", '"value":', " :"]),
)
maps = st.dictionaries(st.sampled_from(["a", ":from", "f"]), scalars | st.just({"b": 1}))
values = st.one_of(
    scalars, st.lists(scalars, max_size=3), st.sampled_from([[1, None], [[2]]]), maps
)
pairs = st.tuples(st.integers(0, 1), st.none() | st.integers(0, 2)).map(list)
names = st.sampled_from(["read", "write", "cas", "append", "get", "put", "txn", "transfer"])


@st.composite
def histories(draw, kinds=values):
    """Events that mostly belong together, with something odd here and there."""
    events, busy = [], {}
    for _ in range(draw(st.integers(0, 14))):
        process = draw(st.sampled_from([0, 1, 2, -1]))
        event = {"process": process}
        if process in busy and draw(st.integers(0, 9)):
            begun = busy.pop(process)
            event |= {"type": draw(st.sampled_from(["ok", "ok", "ok", "fail", "info"]))}
            event |= {"f": begun.get("f", "read"), "key": begun.get("key")}
            event["value"] = draw(st.one_of(st.just(begun.get("value")), kinds))
            if draw(st.booleans()):
                event["error"] = draw(st.sampled_from(["broken", None, "a: b"]))
        else:
            event |= {"type": "invoke", "f": draw(names), "value": draw(kinds)}
            event |= draw(st.sampled_from([{}, {"key": None}, {"key": "k"}, {"key": 7}]))
            busy[process] = event
        event |= draw(
            st.sampled_from([{}, {"time": 5}, {"node": "n1"}, {"node": ""}, {"index": 3}])
        )
        for name in draw(st.lists(st.sampled_from(["value", "key", "f"]), max_size=1)):
            if draw(st.integers(0, 9)) == 0:
                event.pop(name, None)
        events.append(event)
    if draw(st.integers(0, 4)) == 0:
        place = draw(st.integers(0, len(events)))
        events.insert(place, {"process": "nemesis", "type": "info", "f": "kill", "value": None})
    return events


def outcome_of(read):
    """What a way of reading gives: operations and what was done to them, or the refusal."""
    try:
        paired = read()
    except UsageError as error:
        return str(error)
    figures = asdict(paired)
    figures.pop("history")
    return figures | {"operations": list(map(repr, paired.history))}


def agree(path, table, events, observed):
    exact = outcome_of(lambda: Pairing(path, observed).run(events(path, ReaderState())))
    try:
        found = table(path, ReaderState())
    except UsageError:
        found = None
    quick = None if found is None else pair_quickly(found, observe_failed_cas=observed)
    if quick is not None:
        assert outcome_of(lambda: quick) == exact
    return quick is not None, exact


@given(histories(), st.booleans(), st.sampled_from([(",", ":"), (", ", ": "), (",", " :")]))
@example([], True, (",", ":"))
@example(
    [
        {"process": "nemesis", "type": "info", "f": "kill", "value": None},
        {"process": 1, "type": "invoke", "f": "read", "value": None},
        {"process": 1, "type": "ok", "f": "read", "value": []},
    ],
    False,
    (",", ":"),
)
def test_json_lines(tmp_path_factory, events, observed, separators):
    path = tmp_path_factory.getbasetemp() / "quick.jsonl"
    lines = [json.dumps(e, ensure_ascii=False, separators=separators) for e in events]
    path.write_text("".join(line + "\n" for line in lines))
    agree(path, json_table, json_events, observed)


@given(histories(pairs))
def test_independent_keys(tmp_path_factory, events):
    path = tmp_path_factory.getbasetemp() / "tuples.jsonl"
    path.write_text("".join(json.dumps({**e, "key": None}) + "\n" for e in events))
    agree(path, json_table, json_events, observed=False)


def as_edn(value):
    if isinstance(value, dict):
        return "{" + ", ".join(f"{as_edn(k)} {as_edn(v)}" for k, v in value.items()) + "}"
    if isinstance(value, list):
        return "[" + " ".join(map(as_edn, value)) + "]"
    return "nil" if value is None else json.dumps(value, ensure_ascii=False)


@settings(max_examples=scaled(30))
@given(histories(), st.booleans(), st.sampled_from(["", " ; done", ",", "\r"]))
def test_edn(tmp_path_factory, events, observed, tail):
    path = tmp_path_factory.getbasetemp() / "quick.edn"
    lines = []
    for event in events:
        told = {k: as_edn(v) for k, v in event.items()}
        told |= {k: f":{event[k]}" for k in ("type", "f") if k in event}
        told["process"] = ":nemesis" if event["process"] == "nemesis" else str(event["process"])
        lines.append("{" + ", ".join(f":{k} {v}" for k, v in told.items()) + "}" + tail)
    path.write_text("".join(line + "\n" for line in lines))
    agree(path, edn_table, edn_events, observed)


LINE = '{"process":%d,"type":"%s","f":"write","value":%d}\n'


def test_a_sound_file_takes_the_quick_route(tmp_path):
    path = tmp_path / "h.jsonl"
    path.write_text("".join(LINE % (i, kind, i) for i in range(9) for kind in ("invoke", "ok")))
    assert agree(path, json_table, json_events, observed=False)[0]
    edn = tmp_path / "h.edn"
    edn.write_text(
        "{:process 0, :type :invoke, :f :read, :value nil}\n"
        "{:process :nemesis, :type :info, :f :kill, :value nil}\n"
        '{:process 0, :type :ok, :f :read, :value [1 "a"], :error "no; map }"}\n'
    )
    assert agree(edn, edn_table, edn_events, observed=False)[0]


@pytest.mark.parametrize(
    "odd",
    [
        '{"process":0,"type":"invoke","f":"write","value":1,"value":2}\n',
        '{"process":0,"type":"invoke","f":"write","value":1,"v\\u0061lue":2}\n',
        '{"process":0,"type":"invoke","f":"write","value":1,"value" :2}\n',
        '{"process":0,"type":"invoke","f":"write","value":1} {}\n',
        # As many objects as lines, but not one on each.
        LINE[:-1] % (0, "invoke", 1)
        + LINE % (0, "ok", 1)
        + '{"process":0,\n"type":"fail","f":"a"}\n',
        '{"process":0,"type":"invoke","f":"write","value":1e999}\n',
        '{"process":0,"type":"invoke","f":"write","value":' + "[" * 70 + "]" * 70 + "}\n",
    ],
)
def test_what_the_exact_route_refuses_is_refused(odd, tmp_path):
    path = tmp_path / "h.jsonl"
    path.write_text(LINE % (1, "invoke", 1) + odd)
    with pytest.raises(UsageError, match=":2: "):
        read_history(path)


@pytest.mark.parametrize(
    "text",
    [
        "[1 2]",
        "[ 1, nil ,-2 ]",
        "[-0 true]",
        "[]",
        "[007 1]",
        "[12N 3]",
        "1180591620717411303424",
        "[-9223372036854775809 nil]",
        '[1 "a, b"]',
        '"nil"',
        "[:nil 1]",
        "[:a:b 1]",
        '":a"',
        '[":a" :a]',
        ":splitbrain/null",
        "[:splitbrain/null 1]",
        "#jepsen.independent/tuple [3 nil]",
        '#jepsen.independent/tuple ["~1.5M" 1]',
        "false",
    ],
)
def test_values_of_edn_are_the_same_on_both_routes(text, tmp_path):
    path = tmp_path / "h.edn"
    path.write_text(
        f"{{:process 0, :type :invoke, :f :write, :key 1, :value {text}}}\n"
        "{:process 1, :type :invoke, :f :write, :key nil, :value [2 3]}\n"
    )
    assert agree(path, edn_table, edn_events, observed=False)[0]


def test_balances_and_transfers_take_the_quick_route(tmp_path, monkeypatch):
    values = [{"from": "a", "to": "b", "amount": 1}, {"a": 9, "b": 11}, None]
    events = [{"process": 0, "type": "ok", "f": "transfer", "value": value} for value in values]
    path = tmp_path / "bank.jsonl"
    path.write_text("\n".join(map(json.dumps, events)))
    monkeypatch.setattr("splitbrain.formats.readers.json_lines.decode_line", None)
    assert len(json_table(path, ReaderState())) == 3


def test_jepsens_logs_take_the_quick_route_too(tmp_path):
    path = tmp_path / "h.log"
    row = "INFO  jepsen.util - 0\t:{}\t:cas\t[1 2]\n"
    path.write_text(row.format("invoke") + row.format("fail"))
    exact = Pairing(path, observe_failed_cas=True).run(jepsen_log_events(path, ReaderState()))
    imported = read_history(path)
    assert list(imported.history) == list(exact.history)
    assert not imported.history[0].applied


def test_lines_are_joined_over_blocks(tmp_path, monkeypatch):
    monkeypatch.setattr(line_blocks, "_BLOCK_BYTES", 50)
    path = tmp_path / "h.jsonl"
    path.write_text(
        "".join(LINE % (i, kind, i) for i in range(40) for kind in ("invoke", "ok")).rstrip("\n")
    )
    quick, exact = agree(path, json_table, json_events, observed=False)
    assert quick
    assert len(exact["operations"]) == 40


def _number(rng):
    return rng.choice([0, 1, 7, 12_345, 10**9, 2**40]) if rng.random() < 0.98 else -3


def _of_log(rng):
    if rng.random() < 0.5:
        return "send", _number(rng), _number(rng)
    entries = [[_number(rng), _number(rng)] for _ in range(rng.randrange(4))]
    if rng.random() < 0.05:
        entries.append(rng.choice([[], [1], [1, 2, 3], [1, "a"], [1, 2**63], [1, [2]], 5, None]))
    return "poll", rng.choice([None, 4]), rng.choice([entries] * 9 + [None])


def _of_transactions(rng):
    asked, answered = [], []
    for _ in range(rng.randint(1, 3)):
        f, key, value = rng.choice(["r", "append"]), _number(rng), _number(rng)
        read = rng.choice([None, [], [_number(rng)] * 2])
        asked.append([f, key, None if f == "r" else value])
        answered.append([f, key + (rng.random() < 0.01), read if f == "r" else value])
    return "txn", asked, answered


def _of_registers(rng):
    value = rng.choice([_number(rng)] * 9 + ["a", 1.5])
    return rng.choice([("read", None, value), ("write", value, value)])


def _long_history(rng):
    """Draw events whose fields and types change, so that blocks have different columns."""
    draw = rng.choice([_of_log, _of_transactions, _of_registers])
    events, busy, processes = [], {}, rng.choice([[0, 1, 2], [-(2**63), 5, 2**62]])
    for number in range(rng.randrange(1, 30)):
        process = rng.choice(processes)
        if process in busy:
            f, value = busy.pop(process)
            kind = rng.choice(["ok"] * 6 + ["fail", "info"])
        else:
            f, value, result = (_of_registers if rng.random() < 0.02 else draw)(rng)
            kind, busy[process] = "invoke", (f, result)
        rare = {"node": f"n{number}", "version": number, "error": "no", "time": number}
        events.append(
            {"process": process, "type": kind, "f": f, "value": value}
            | {name: item for name, item in rare.items() if rng.random() < 0.1}
        )
    return events


@pytest.mark.slow("other cases in CI take all its branches", but=["0", "2", "7"])
@pytest.mark.parametrize("seed", range(10))
def test_blocks_of_any_size_and_content(seed, tmp_path, monkeypatch):
    rng, quick = random.Random(seed), 0
    monkeypatch.setattr(vectorized_pairing, "_AT_ONCE", 2)
    for _ in range(scaled(100)):
        monkeypatch.setattr(line_blocks, "_BLOCK_BYTES", rng.choice([1, 200, 10_000]))
        events, path = _long_history(rng), tmp_path / "h.jsonl"
        separators = rng.choice([(",", ":"), (", ", ": ")])
        path.write_text("".join(json.dumps(e, separators=separators) + "\n" for e in events))
        quick += agree(path, json_table, json_events, observed=False)[0]
        path = tmp_path / "h.edn"
        maps = (", ".join(f":{k} {as_edn(v)}" for k, v in e.items()) for e in events)
        path.write_text("".join(f"{{{text}}}\n" for text in maps))
        quick += agree(path, edn_table, edn_events, observed=False)[0]
    assert quick > scaled(100)


def test_no_object_is_made_of_polls(tmp_path):
    path = tmp_path / "h.jsonl"
    path.write_text(
        '{"process":0,"type":"invoke","f":"poll","value":3}\n'
        '{"process":0,"type":"ok","f":"poll","value":[[3,10],[4,11]]}\n'
    )
    assert isinstance(json_table(path, ReaderState()).pop_all().value, PollColumn)
    assert read_history(path).history[0].result == [[3, 10], [4, 11]]


def _of_independent_keys(rng, odd_share):
    """Draw the events of registers as jepsen.independent records them."""
    odd = [None, 1, True, [1], [1, 2, 3], [9, 1], [0, 0], [0, None], [0, "a"], [0, [1]], [0, -1]]
    odd += [[-1, 1], ["k", None], [0, 2**63], [0, [1, 2, 3]], [0, [2, 1]], [0, 1, None], [0, 1.0]]
    for process in range(rng.randrange(1, 9)):
        key, old, new = (rng.randrange(3) for _ in range(3))
        read = ("read", None, rng.choice([None, old]))
        choices = [read, ("write", new, new), ("cas", [old, new], [old, new])]
        f, *both = rng.choice(choices) if process else read
        if rng.random() < odd_share:
            f = "increment"
        kinds = ("invoke", rng.choice(["ok", "ok", "ok", "fail", "info"]))
        for kind, value in list(zip(kinds, both, strict=True))[: rng.choice([1, 2, 2, 2, 2])]:
            whole = rng.choice(odd) if rng.random() < odd_share else [key, value]
            yield f"{{:process {process}, :type :{kind}, :f :{f}, :value {as_edn(whole)}}}\n"


@pytest.mark.thorough
def test_independent_keys_are_read_as_one_by_one(tmp_path, monkeypatch):
    path, quick = tmp_path / "h.edn", 0
    for seed in range(500):
        rng = random.Random(seed)
        monkeypatch.setattr(line_blocks, "_BLOCK_BYTES", rng.choice([300, 10_000]))
        path.write_text("".join(_of_independent_keys(rng, odd_share=0.1)))
        quick += agree(path, edn_table, edn_events, observed=seed % 2 == 0)[0]
    assert quick > 250


def test_independent_keys_need_no_object_for_each_value(tmp_path, monkeypatch):
    monkeypatch.setattr(vectorized_pairing._Quick, "_pair_objects", None)
    path = tmp_path / "h.edn"
    for seed in range(20):
        path.write_text("".join(_of_independent_keys(random.Random(seed), odd_share=0)))
        assert agree(path, edn_table, edn_events, observed=True)[0]
