"""Files that say things in their own way are neither passed nor accused by mistake."""

import json

import pytest

from splitbrain.core.errors import UsageError
from splitbrain.formats.checking.check import CheckOptions, check_path
from splitbrain.formats.read import read_history


@pytest.fixture
def table(tmp_path):
    """Check operations that follow each other, given as the cells of each."""

    def check(rows, columns="f,key,value,result", **options):
        lines = [f"{n},{2 * n},{2 * n + 1},{row}" for n, row in enumerate(rows.split())]
        path = tmp_path / "h.csv"
        path.write_text("\n".join([f"process,start,end,{columns}", *lines]))
        return check_path(path, CheckOptions(**options)).status.value

    return check


def checked(tmp_path, events, **options):
    path = tmp_path / "h.jsonl"
    path.write_text("".join(json.dumps(event) + "\n" for event in events))
    return check_path(path, CheckOptions(**options))


@pytest.mark.thorough(after=5)
@pytest.mark.parametrize(
    ("rows", "status"),
    [
        ("acquire,m,,true acquire,m,,false", "valid"),
        ("acquire,m,,true acquire,m,,timeout", "valid"),
        ("acquire,m,,true acquire,m,,false acquire,m,,true", "invalid"),
        ("put,x,7,ok get,x,,TIMEOUT get,x,,7", "valid"),
        ("put,x,7,ok del,x,,failed get,x,,7", "valid"),
        ("put,x,timeout,ok put,x,7,ok get,x,,timeout get,x,,7", "invalid"),
        ("put,x,true, put,x,false, get,x,,true", "invalid"),
        ("Set,x,7, del,x,, Get,x,,7", "invalid"),
        ("INCR,x,, Decr,x,, GET,x,,0", "valid"),
        ("INCR,x,, Decr,x,, GET,x,,1", "invalid"),
        ("put,x,7, get,x,, ttl,x,,", "invalid"),
        ("ttl,x,, put,x,7, get,x,,", "invalid"),
        ("add,s,7, get,s,,[] size,s,,0", "invalid"),
        ("put,x,7, rename,y,x, put,y,8, get,x,,", "unknown"),
        ("expire,x,,timeout put,x,7, get,x,,", "unknown"),
        ("put,x,7, get,x,, commit,,,", "unknown"),
        ("put,x,7, get,x,,7 ttl,x,,", "unknown"),
        ("get,x,,5 get,x,,5 put,x,7, ttl,x,,", "unknown"),
        ("get,x,,7 put,x,7, get,x,,7", "invalid"),
        ("get,s,,[] get,s,,[]", "unknown"),
        ('add,s,7, add,s,8, add,s,9, get,s,,"[null,8,9]"', "invalid"),
        ('add,s,7, get,s,,"[7,[1]]"', "unknown"),
        ('get,,,{"a":1} get,,,{"a":2}', "unknown"),
        ('put,,"[1,7]", put,,"[2,8]", get,,1,7 get,,2,"[2,8]" del,,1, get,,1,', "valid"),
        ('put,,"[1,7]", put,,"[1,8]", get,,1,7', "invalid"),
    ],
)
def test_verdicts(table, rows, status):
    assert table(rows) == status


@pytest.mark.parametrize(("read", "status"), [(7, "valid"), (8, "invalid")])
def test_values_in_another_column_are_asked_for(table, read, status):
    rows = f"put,x,7 get,x,{read}"
    with pytest.raises(UsageError, match="if it is in body, add --field NAME=value"):
        table(rows, "f,key,body")
    assert table(rows, "f,key,body", fields={"body": "value"}) == status


def test_a_table_without_values_is_refused(table):
    with pytest.raises(UsageError, match="without a value"):
        table("put,x get,x", "f,key")


@pytest.mark.parametrize(("name", "status"), [("peerId", "invalid"), ("bucket", "unknown")])
def test_a_server_is_no_second_key(table, name, status):
    assert table("put,x,7,a put,x,8,b get,x,7,a", f"f,key,value,{name}") == status


def test_a_first_value_may_be_written_elsewhere_or_later(table):
    rows = "get,x,,1 get,y,,2 put,x,2, put,y,3, put,x,1, get,x,,1"
    assert table(rows, preloaded=True) == "valid"
    assert table(f"{rows} get,y,,2", preloaded=True) == "invalid"


@pytest.mark.parametrize(
    ("suffix", "ns"),
    [("_ts", 1), ("Millis", 10**6), ("_unix_usec", 10**3), (" time (seconds)", 10**9)],
)
def test_suffixes_of_times(tmp_path, suffix, ns):
    row = {"client": 0, "op": "put", "value": 1, f"call{suffix}": 3, f"return{suffix}": 4}
    (tmp_path / "h.csv").write_text(f"{','.join(row)}\n0,put,1,3,4\n")
    (tmp_path / "h.json").write_text(json.dumps([row]))
    for name in ("h.csv", "h.json"):
        assert read_history(tmp_path / name).history[0].start_ns == 3 * ns


def test_completions_must_be_serializable_and_the_report_says_so(tmp_path):
    events = [{"type": "ok", "value": [["r", 1, None], ["w", 1, value]]} for value in "ab"]
    result = checked(tmp_path, events)
    assert result.status.value == "invalid"
    assert "checked for strong-session-serializable" in result.notes[1]


@pytest.mark.parametrize(("process", "status"), [({}, "valid"), ({"process": 0}, "invalid")])
def test_only_a_process_orders_completions(tmp_path, process, status):
    events = [{**process, "type": "ok", "value": [[f, 1, "a"]]} for f in "rw"]
    assert checked(tmp_path, events, consistency="causal").status.value == status
