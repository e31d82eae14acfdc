"""Errors in imported histories name the file and the line."""

import pytest

from splitbrain.core.errors import MalformedHistoryError, UsageError
from splitbrain.formats import lines as limits
from splitbrain.formats.read import read_history

INVOKE = '{"process":0,"type":"invoke","f":"read"}\n'
OK = '{"process":0,"type":"ok","f":"read","value":1}\n'
EDN_INVOKE = "{:process 0, :type :invoke, :f :read, :value nil}\n"
LOG_INVOKE = "INFO  jepsen.util - 0\t:invoke\t:read\tnil\n"

CASES = {
    "unknown type": ("h.jsonl", INVOKE + INVOKE.replace("invoke", "begin"), 2, 'type "begin"'),
    "no invocation": ("h.jsonl", INVOKE + OK + OK, 3, "it has invoked nothing"),
    "still open": ("h.jsonl", INVOKE + INVOKE, 2, "its read of line 1 is still open"),
    "another f": ("h.jsonl", INVOKE + OK.replace("read", "write"), 2, "invoked read (line 1)"),
    "another key": (
        "h.jsonl",
        INVOKE.replace("}", ',"key":1}') + OK.replace("}", ',"key":true}'),
        2,
        "completes read of key true, but it has invoked that of key 1 (line 1)",
    ),
    "EDN another key": (
        "h.edn",
        EDN_INVOKE + "{:process 0, :type :ok, :f :read, :value 1, :key :x}",
        2,
        'completes read of key ":x", but it has invoked that of key null (line 1)',
    ),
    "torn": ("h.jsonl", INVOKE + OK[:20] + "\n", 2, "invalid JSON"),
    "not a number": ("h.jsonl", INVOKE + '{"process":NaN}\n', 2, "invalid JSON"),
    "overflow": ("h.jsonl", INVOKE + OK.replace("1", "1e999"), 2, "invalid JSON"),
    "a list": ("h.jsonl", INVOKE + "[1]\n", 2, "an event is a JSON object"),
    "no fields": ("h.jsonl", '{"process":1}\n', 1, "no type and no f"),
    "process a list": ("h.jsonl", INVOKE.replace("0", "[0]"), 1, "process is [0]"),
    "process true": ("h.jsonl", INVOKE.replace("0", "true"), 1, "process is true"),
    "process too big": ("h.jsonl", INVOKE.replace("0", str(2**63)), 1, "at most 64 bits"),
    "time too big": ("h.jsonl", INVOKE.replace("}", f',"time":{2**70}}}'), 1, "time is"),
    "f a number": ("h.jsonl", INVOKE.replace('"read"', "7"), 1, "f is 7"),
    "applied a text": ("h.jsonl", INVOKE.replace("}", ',"applied":"no"}'), 1, 'applied is "no"'),
    "deep JSON": ("h.jsonl", INVOKE + "[" * 5000 + "]" * 5000, 2, "deeper than 64"),
    "a header": ("h.jsonl", '{"splitbrain":99}\n', 1, "the header is not of version 1"),
    "Parquet": ("h", b"PAR1\x15\xff", 1, "it is Parquet"),
    "no UTF-8": ("h.jsonl", INVOKE.encode() + b'{"\xff":1}\n', 2, "byte 3 of the line"),
    "read of nothing": ("h.jsonl", INVOKE + OK.replace(',"value":1', ""), 2, "without a result"),
    "write of nothing": (
        "h.jsonl",
        INVOKE.replace("read", "write") + OK.replace("read", "write").replace(',"value":1', ""),
        1,
        "without a value",
    ),
    "open write": ("h.jsonl", INVOKE.replace("read", "write"), 1, "without a value"),
    "twice": ("h.jsonl", INVOKE + OK.replace("}", ',"value":2}'), 2, 'duplicate field "value"'),
    "escaped": ("h.jsonl", INVOKE + OK.replace("}", ',"v\\u0061lue":2}'), 2, "duplicate field"),
    "index": (
        "h.jsonl",
        INVOKE.replace("}", ',"index":4}') + OK.replace("}", ',"index":3}'),
        2,
        "follows 4",
    ),
    "EDN twice": ("h.edn", EDN_INVOKE.replace("}", ", :value 2}"), 1, "duplicate key :value"),
    "EDN read of nothing": (
        "h.edn",
        EDN_INVOKE + "{:process 0 :type :ok :f :read}",
        2,
        "without a result",
    ),
    "EDN index": (
        "h.edn",
        EDN_INVOKE.replace("}", ", :index 9}")
        + "{:process 0 :type :ok :f :read :value 1 :index 8}",
        2,
        "follows 9",
    ),
    "EDN type": ("h.edn", EDN_INVOKE.replace(":invoke", ":start"), 1, 'type "start"'),
    "EDN results": ("h.edn", "{:valid? false}", 1, "use history.edn in the same directory"),
    "EDN no process": ("h.edn", "\n{:type :ok :f :read}", 2, "no :process"),
    "EDN open map": ("h.edn", EDN_INVOKE + "{:process 1,\n:type", 2, "has no end"),
    "EDN bracket": ("h.edn", EDN_INVOKE + "]", 2, "unmatched closing bracket"),
    "EDN junk": ("h.edn", EDN_INVOKE + "hello\n", 2, "an event is a map, not hello"),
    "EDN vector": ("h.edn", "[" + EDN_INVOKE + "[1 2]]", 2, "not a vector or a list"),
    "EDN odd map": ("h.edn", EDN_INVOKE + "{:process 0, :type}\n", 2, "invalid EDN"),
    "EDN tag": ("h.edn", "{:process 0, :value #my/what{:a 1}}", 1, "unknown tag #my/what"),
    "EDN f": ("h.edn", EDN_INVOKE.replace(":f :read", ":f [:read]"), 1, ':f is [":read"]: it must'),
    "EDN open vector": (
        "h.edn",
        "\n[" + EDN_INVOKE,
        2,
        "vector or list that begins here has no end",
    ),
    "EDN vector again": ("h.edn", f"[{EDN_INVOKE}]\n]", 3, "unmatched closing bracket"),
    "EDN other bracket": ("h.edn", f"[{EDN_INVOKE})", 2, "unmatched closing bracket"),
    "EDN deep": ("h.edn", "\n{:v " + "[" * 99 + "]" * 99 + "}", 2, "deeper than 64"),
    "EDN huge number": ("h.edn", "{:process " + "9" * 5000 + "}", 1, "invalid EDN"),
    "EDN process": ("h.edn", EDN_INVOKE.replace("0", "0.5"), 1, ":process is 0.5"),
    "log columns": (
        "h.log",
        LOG_INVOKE + "INFO  jepsen.util - 0 :ok\n",
        2,
        "with tabs or spaces between",
    ),
    "log type": ("h.log", LOG_INVOKE + LOG_INVOKE.replace(":invoke", ":hm"), 2, 'type "hm"'),
    "log value": ("h.log", LOG_INVOKE + LOG_INVOKE.replace("nil", "[1"), 2, "invalid EDN"),
}


@pytest.mark.thorough(after=19)
@pytest.mark.parametrize("name", CASES)
def test_error_names_line_and_reason(tmp_path, name):
    file, text, line, reason = CASES[name]
    path = tmp_path / file
    path.write_bytes(text if isinstance(text, bytes) else text.encode())
    with pytest.raises(MalformedHistoryError) as caught:
        read_history(path)
    assert str(caught.value).startswith(f"{path}:{line}: ")
    assert reason in str(caught.value)
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    ("name", "text"), [("h.jsonl", "\n"), ("h.edn", "[]"), ("h.edn", "; no\n")]
)
def test_a_file_without_operations_is_no_history(tmp_path, name, text):
    path = tmp_path / name
    path.write_text(text)
    with pytest.raises(MalformedHistoryError, match="no operations were found"):
        read_history(path)


@pytest.mark.parametrize("name", ["history.edn", "jepsen.log", "history"])
def test_an_empty_file_is_named_as_such(tmp_path, name):
    (tmp_path / name).touch()
    with pytest.raises(MalformedHistoryError, match="the file is empty"):
        read_history(tmp_path / name)


def test_limits_hold_before_the_content_is_read(tmp_path, monkeypatch):
    path = tmp_path / "h.jsonl"
    path.write_text(INVOKE + "x" * 5000)
    monkeypatch.setattr(limits, "LINE_LIMIT_BYTES", 1024)
    with pytest.raises(MalformedHistoryError, match=r"h\.jsonl:2: a line of more than"):
        read_history(path)
    monkeypatch.setattr(limits, "FILE_LIMIT_BYTES", 4096)
    with pytest.raises(MalformedHistoryError, match="over the limit of 4096"):
        read_history(path)


@pytest.mark.parametrize("short_lines", [0, 1, 20, 24, 25, 60])
def test_the_limit_of_a_line_is_the_same_anywhere_in_a_block(tmp_path, monkeypatch, short_lines):
    monkeypatch.setattr(limits, "LINE_LIMIT_BYTES", 400)
    monkeypatch.setattr(limits, "_BLOCK_BYTES", 100)
    path = tmp_path / "h.log"
    longest = b"abc\n" * short_lines + b"x" * 399 + b"\nend\n"
    path.write_bytes(longest)
    assert b"".join(block for _, block in limits.blocks(path)) == longest

    path.write_bytes(longest.replace(b"x", b"xx", 1))
    with pytest.raises(MalformedHistoryError, match=rf"h\.log:{short_lines + 1}: a line of more"):
        list(limits.blocks(path))


def test_a_file_that_cannot_be_read_is_a_usage_error(tmp_path):
    with pytest.raises(UsageError, match="there is no file"):
        read_history(tmp_path / "none.edn")
    with pytest.raises(UsageError, match="is not a file"):
        read_history(tmp_path)
    parquet = tmp_path / "h.parquet"
    parquet.write_bytes(b"PAR1")
    with pytest.raises(UsageError, match="invalid Parquet file"):
        read_history(parquet)
    prose = tmp_path / "letter.txt"
    prose.write_text("Dear reader,\n")
    with pytest.raises(UsageError, match="has no known history format"):
        read_history(prose)
