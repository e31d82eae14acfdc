"""Padding and colours hide neither the time nor the text of a log line."""

import pytest

from splitbrain.analysis.node_time import NodeTime, log_lines
from splitbrain.core.evidence import Evidence, Log


@pytest.mark.parametrize(
    "line",
    [
        "1970-01-01 02:00:07 ready",
        "1970-01-01  2:00:07 ready",
        "[ 2:00:07] ready",
        "\x1b[38;5;214m1970-01-01 02:00:07 ready\x1b[0m",
        "\x1b[2m02:00:07\x1b[0m \x1b[32mready\x1b[m",
    ],
)
def test_a_line_is_split_into_its_time_and_its_text(line):
    log = Log(node="n1", daemon="db", text=line)
    [line] = log_lines(log, NodeTime(Evidence(epoch_ns=0)))
    assert (line.time_ns, line.text) == (7 * 10**9, "ready")
