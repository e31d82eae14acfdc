"""Test the HTML report without scripts: its content, escaping and packed data."""

import base64
import json
import re
import struct
import zlib
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st
from page_runs import busy, result

from splitbrain.analysis.node_time import NodeTime
from splitbrain.core.columns import build_column
from splitbrain.core.evidence import Evidence, Log, Trace, from_history
from splitbrain.core.history import History
from splitbrain.core.journal import ClockSample, Note
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Anomaly, Status, invalid, unknown
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.page.document import page
from splitbrain.engine.report.page.events import events
from splitbrain.engine.report.page.packed import Packed

HOSTILE = "</script><script>alert(1)</script><img src=x onerror=alert(2)>\"'&{{7*7}}\x1b[31m\u202e"
S = 10**9


def operation(index: int, **fields: object) -> Operation:
    values = {
        "process": index,
        "session": index,
        "f": "write",
        "outcome": Outcome.OK,
        "invoke_index": 2 * index,
        "complete_index": 2 * index + 1,
        "start_ns": index * S,
        "end_ns": index * S + S // 2,
    }
    return Operation(**(values | fields))


def unpacked(text: str) -> tuple[dict, bytes]:
    data = zlib.decompress(base64.b64decode(text))
    (size,) = struct.unpack_from("<I", data)
    return json.loads(data[4 : 4 + size]), data[4 + size :]


def numbers(about: dict, data: bytes) -> list[int]:
    kind = np.dtype(about["type"])
    size = about["length"] * kind.itemsize
    parts = np.frombuffer(data, np.uint8, size, about["at"]).reshape(kind.itemsize, -1)
    return np.ascontiguousarray(parts.T).view(kind).ravel().tolist()


def drawn(text: str) -> tuple[dict, bytes]:
    return unpacked(re.search(r'id="data">([^<]*)<', text)[1])


@given(st.lists(st.one_of(st.none(), st.integers(-(2**53) + 1, 2**53 - 1))))
def test_packed_numbers_are_unchanged(values):
    packed = Packed()
    column = packed.column(build_column(values))
    about, data = unpacked(packed.text(column))
    if about["kind"] == "words":  # a column without any number
        assert all(value is None for value in values)
        return
    present = numbers(about["present"], data) if about["present"] else [1] * len(values)
    items = numbers(about["items"], data)
    assert [int(n) if here else None for n, here in zip(items, present, strict=True)] == values


def test_inexact_numbers_are_packed_as_text():
    about, _ = unpacked(Packed().text(Packed().column(build_column([2**60, 1]))))
    assert about["kind"] == "words"
    assert about["words"] == ["1", str(2**60)]


def test_page_has_verdict_reason_and_proof_without_scripts():
    write, read = operation(0, key=7, argument=4), operation(1, f="read", key=7)
    stale = Anomaly(name="stale-read", explanation="It returned null.", operations=(write, read))
    history = from_history(History.of([write, read]))
    text = page(result(history, status=Status.INVALID, verdicts={"linearizable": invalid([stale])}))
    body = re.sub(r"<(script|style).*?</\1>", "", text, flags=re.DOTALL)
    for words in ("invalid", "kv register", "stale-read", "It returned null.", "write 7 ← 4"):
        assert words in body
    assert "read 7 → null" in body


def test_page_has_the_reason_of_an_unknown_verdict():
    why = "key 17: out of its budget"
    text = page(result(Evidence(), status=Status.UNKNOWN, verdicts={"linearizable": unknown(why)}))
    assert why in text


def test_foreign_text_is_escaped_in_the_page():
    """Whatever a node or a client says is in the page, and no part of its markup."""
    writes = [
        operation(0, key=HOSTILE, argument=HOSTILE, node=HOSTILE),
        operation(1, f=HOSTILE, outcome=Outcome.FAIL, error=HOSTILE),
    ]
    record = {"node": HOSTILE, "wall_ns": 5, "boot_ns": 5, "event": HOSTILE, HOSTILE: HOSTILE}
    anomaly = Anomaly(
        name=HOSTILE,
        explanation=HOSTILE,
        operations=tuple(writes),
        evidence=(record, HOSTILE),
        cycle=((0, HOSTILE), (1, HOSTILE)),
    )
    evidence = Evidence(
        history=History.of(writes),
        notes=((9, Note(text=HOSTILE, time_ns=1, node=HOSTILE)),),
        traces={HOSTILE: Trace(node=HOSTILE, records=(record,))},
        logs=(Log(node=HOSTILE, daemon=HOSTILE, text=HOSTILE),),
        epoch_ns=0,
    )
    verdicts = {HOSTILE: invalid([anomaly], **{HOSTILE: HOSTILE}), "other": unknown(HOSTILE)}
    text = page(
        result(
            evidence,
            label=HOSTILE,
            path=Path("x") / HOSTILE.replace("/", ""),
            status=Status.INVALID,
            verdicts=verdicts,
            failure=HOSTILE,
            notes=(HOSTILE,),
        )
    )
    assert len(re.findall(r"<script", text)) == 2  # the data and the page's own
    assert "<img" not in text
    assert "onerror=alert(2)&gt;" in text
    assert "{{7*7}}" in text
    assert not re.search(r"[\x00-\x08\x0b-\x1f\u202e]", text)


def test_content_security_policy_allows_no_requests():
    text = page(result(from_history(History.of([operation(0)]))))
    policy = re.search(r'Content-Security-Policy" content="([^"]*)"', text)[1]
    assert "default-src &#39;none&#39;" in policy or "default-src 'none'" in policy
    assert "unsafe" not in policy
    assert "http" not in policy


def test_a_history_without_times_is_drawn_in_its_order():
    rows = [operation(n, start_ns=0, end_ns=0) for n in range(3)]
    about, data = drawn(page(result(from_history(History.of(rows)))))
    assert about["hasTimes"] is False
    assert numbers(about["operations"]["start"], data) == [0, 2, 2]  # steps: 0, 2, 4
    assert numbers(about["operations"]["lasted"], data) == [1, 1, 1]


@pytest.mark.thorough
def test_100_000_operations_take_less_than_a_megabyte():
    fixed, long = (len(page(busy(count))) for count in (1, 10_001))
    assert fixed + 10 * (long - fixed) < 10**6


def test_open_operations_have_no_duration():
    open_end = operation(1, outcome=Outcome.INFO, complete_index=None, end_ns=None)
    about, data = drawn(page(result(from_history(History.of([operation(0), open_end])))))
    assert numbers(about["operations"]["lasted"], data) == [500_000, -1]


def test_clock_offsets_of_nodes_are_corrected():
    """The clock of a node jumps ahead by an hour at second 10; its records keep their times."""
    hour = 3600 * S
    samples = [(10, 0), (11, hour)]
    clocks = tuple(
        (position, ClockSample(node="n1", offset_ns=off, uncertainty_ns=1000, time_ns=at * S))
        for position, (at, off) in enumerate(samples)
    )
    time = NodeTime(Evidence(clocks=clocks, epoch_ns=1000 * S))
    assert time.of("n1", (1000 + 5) * S) == 5 * S
    assert time.of("n1", (1000 + 20) * S + hour) == 20 * S
    assert time.of("n2", (1000 + 20) * S) == 20 * S
    assert NodeTime(Evidence()).of("n1", 5) is None


def test_times_that_a_clock_showed_twice_are_told_apart():
    """The clock is set back by 10 s after 20 s, and right again after 40 s."""
    clocks = tuple(
        (at, ClockSample(node="n1", offset_ns=off * S, uncertainty_ns=1000, time_ns=at * S))
        for at, off in ((5, 0), (20, -10), (30, -10), (40, 0))
    )
    time = NodeTime(Evidence(clocks=clocks, epoch_ns=1000 * S))
    assert time.of("n1", 1008 * S) == 8 * S
    assert time.of("n1", 1015 * S) == 15 * S
    assert time.of("n1", 1015 * S, since_ns=21 * S) == 25 * S
    assert time.of("n1", 1025 * S) == 35 * S
    assert time.of("n1", 1045 * S, since_ns=36 * S) == 45 * S
    assert time.of("n1", 10**21) == 10**21 - 1000 * S


@pytest.mark.parametrize(
    "line",
    [
        "2026-01-01 00:00:07.250 UTC [31] LOG: ready",
        "2026-01-01T00:00:07.25Z LOG: ready",
        "[2026/01/01 00:00:07.250] LOG: ready",
        "2026-01-01 02:00:07,250 LOG: ready",  # two hours east
        "7.250000 LOG: ready",
        "E0101 00:00:07.250000      12 server.go:40] LOG: ready",
        "I1231 19:00:07.250000 LOG: ready",  # five hours west, in the year before
        "00:00:07.250000 LOG: ready",
        "Jan  1 00:00:07.250 n1 db[3]: LOG: ready",
        "31:M 01 Jan 2026 00:00:07.250 * LOG: ready",
        '{"level":"info","ts":1767225607.25,"msg": LOG: ready',
    ],
)
def test_log_lines_have_their_time(line):
    from splitbrain.core.journal import Phase

    log = Log(node="n1", daemon="db", text=f"{line}\nits second line\n")
    begin = (0, Phase(name="up", time_ns=S))
    epoch_ns = 1_767_225_600 * S
    found = events(Account.of(Evidence(logs=(log,), phases=(begin,), epoch_ns=epoch_ns)))
    reported = [(event.earliest_ns, event.text) for event in found if event.node == "n1"]
    assert [time_ns for time_ns, _ in reported] == [7.25 * S] * 2
    assert reported[0][1].endswith("LOG: ready")


def test_only_rare_trace_records_are_events():
    record = {"node": "n1", "wall_ns": 1, "boot_ns": 1}
    records = (*({**record, "event": "append"} for _ in range(50)), {**record, "event": "lead"})
    found = events(
        Account.of(Evidence(traces={"n1": Trace(node="n1", records=records)}, epoch_ns=0))
    )
    assert [event.record for event in found] == ["lead"]
