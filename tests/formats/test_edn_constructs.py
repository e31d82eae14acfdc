"""What Clojure's printer writes: all of it in fields that nobody reads, values where they count."""

import pytest

from splitbrain.core.errors import MalformedHistoryError
from splitbrain.formats.read import read_history

WRITE = "{:process 0, :type :invoke, :f :write, :value 1}\n"
EXTRAS = [
    '#object[com.example.Pool$Proxy 0x5a2f "{[conn\\"(;"]',
    "#com.example.Response{:rev 3, :of #com.example.Node{:name :n1}}",
    "##-Inf",
    '[#"\\d{2}[" #\'user/f #=(+ 1 2) 0x1F 2r101 017]',
    "#<Atom clojure.lang.Atom@1f: {:a 1}>",
    "(quote 'a `b ~c ~@d @e)",
    '^{:line 7} ^:dynamic ["x" \\{ \\" \\; \\, \\newline]',
    '#_ #_ :a "}" {:b #_ [1 :c] 2}',
    "#:user{:a 1, :_/b 2}",
    "3/4",
    "{:a 1, :a 2}",
    "1.5E+400M",
]


def read(tmp_path, text, name="history.edn"):
    path = tmp_path / name
    path.write_text(text)
    return read_history(path)


def told(imported):
    return [(o.f, o.outcome.value, o.argument, o.result) for o in imported.history]


@pytest.mark.thorough(after=10)
@pytest.mark.parametrize("extra", EXTRAS)
@pytest.mark.parametrize("gap", [" ", "\n", " ; a comment }\n"])
def test_fields_that_nobody_reads_may_hold_anything(tmp_path, extra, gap):
    end = f"{{:ext {extra},{gap}:process 0, :type :ok,{gap}:f :write, :value 1, :last {extra}}}\n"
    assert told(read(tmp_path, WRITE + end)) == [("write", "ok", 1, None)]


@pytest.mark.parametrize("extra", EXTRAS)
def test_events_of_the_nemesis_may_hold_anything(tmp_path, extra):
    fault = f"{{:value [:cut {extra}], :process :nemesis, :type :info, :f :start, :error {extra}}}"
    imported = read(tmp_path, f"{WRITE}{fault}\n{WRITE.replace('invoke', 'ok')}")
    assert told(imported) == [("write", "ok", 1, None)]
    assert "1 event of the nemesis ignored" in imported.assumptions


@pytest.mark.parametrize("extra", EXTRAS[:2])
def test_an_error_that_cannot_be_read_is_shown_as_it_stands(tmp_path, extra):
    end = f"{{:process 0, :type :info, :f :write, :value 1, :error [:unknown {extra}]}}"
    assert read(tmp_path, WRITE + end).history[0].error == f"[:unknown {extra}]"


@pytest.mark.parametrize("extra", EXTRAS[:2])
def test_a_value_that_cannot_be_read_is_refused(tmp_path, extra):
    with pytest.raises(MalformedHistoryError, match=r"history.edn:2: unknown tag #"):
        read(tmp_path, WRITE + WRITE.replace("invoke", "ok").replace("1}", f"{extra}}}"))


def test_duplicate_field_is_refused_beside_unreadable_ones(tmp_path):
    event = WRITE.replace("1}", "1, :value 2, :a #object[x 0x1]}")
    with pytest.raises(MalformedHistoryError, match="duplicate key :value"):
        read(tmp_path, event)


@pytest.mark.thorough(after=8)
@pytest.mark.parametrize(
    "between",
    [
        "#_{:process 0, :type :ok, :f :write, :value 9}\n",
        "#_\n\n{:process 0, :type :ok, :f :write, :value 9}",
        "#_ #_ {:a 1} {:process 0}",
        '#_[1 {:a 2} "}"] #_7 #_:a #_"{" #_#{1 2} #_\\{ #_#inst "2026-01-01" ,',
        "^{:line 7} ^:private",
        "#_^{:a 1}{:b 2}",
    ],
)
@pytest.mark.parametrize("brackets", ["", "[]", "()"])
def test_what_does_not_count_may_stand_between_events(tmp_path, between, brackets):
    events = WRITE + between + WRITE.replace("invoke", "ok")
    text = brackets[:1] + events + brackets[1:]
    for name in ("history.edn", "history.txt"):
        assert told(read(tmp_path, text, name)) == [("write", "ok", 1, None)]


@pytest.mark.parametrize("between", ["7", '"a"', ":a", "#_7 8", "#_ 7 [1]"])
def test_other_forms_between_events_are_refused(tmp_path, between):
    with pytest.raises(MalformedHistoryError, match=r"history.edn:2: an event is a map, not"):
        read(tmp_path, f"{WRITE}{between}{WRITE}")


@pytest.mark.parametrize(
    ("written", "same_as"),
    [
        ("#:user{:a 1, :_/b 2, :x/c 3, d 4}", "{:user/a 1, :b 2, :x/c 3, user/d 4}"),
        ("^{:line 7} [1 2]", "[1 2]"),
        ("^:a ^String [1 #_ 3 2]", "[1 2]"),
        ("\\formfeed", "\\u000c"),
        ("#{##Inf ##-Inf}", "#{##-Inf ##Inf}"),
        ("[\\a \\, \\backspace]", "(\\u0061 \\u002c \\u0008)"),
    ],
)
def test_two_ways_to_write_a_value(tmp_path, written, same_as):
    read_one = "{:process 1, :type :invoke, :f :read, :value nil}\n"
    end = f"{{:process 1, :type :ok, :f :read, :value {same_as}}}"
    text = WRITE + WRITE.replace("invoke", "ok") + read_one + end
    write, read_back = read(tmp_path, text.replace("value 1", f"value {written}")).history
    assert write.argument == read_back.result


def test_values_that_look_alike_stay_apart(tmp_path):
    values = ["a", '"a"', ":a", "\\a", "[a]", "#{a}", '":a"', '"\\\\a"', "##Inf", '"##Inf"']
    events = [WRITE.replace("0", str(at)).replace("1}", f"{v}}}") for at, v in enumerate(values)]
    history = read(tmp_path, "".join(events)).history
    assert len({str(item.argument) for item in history}) == len(values)
