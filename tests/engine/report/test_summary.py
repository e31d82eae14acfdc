"""Test the summary of several results."""

from dataclasses import replace
from pathlib import Path

from splitbrain.engine.report.terminal.console import show_summary


def test_each_result_has_a_line_with_its_reason(samples):
    console = samples.plain_console()
    results = [
        samples.found_valid(),
        samples.found_invalid(),
        samples.found_unknown(),
        samples.failed(),
    ]
    results[0] = replace(results[0], plan=None, label="[b]h\x1b.edn")
    for seed, result in enumerate(results[1:], 42):
        results[seed - 41] = replace(result, plan=replace(result.plan, seed=seed))
    show_summary(console, results)
    assert samples.written(console).splitlines() == [
        "",
        "VALID    [b]h\\x1b.edn",
        "INVALID  raft register seed 42  stale-read ×3, two-leaders",  # noqa: RUF001
        "UNKNOWN  raft register seed 43  key 17: out of its budget of 60 s",
        "UNKNOWN  raft register seed 44  n3 died during install: its sshd does not answer",
        "                                within 10 s",
        "4 in all: 1 valid, 2 unknown, 1 invalid",
    ]


def test_results_with_equal_labels_are_shown_by_path(samples):
    """As Jepsen's histories, which are all called history.edn."""
    console = samples.plain_console()
    paths = ["store/a/history.edn", f"store/{'long' * 20}/7/history.edn"]
    found = samples.found_valid()
    results = [replace(found, plan=None, label="history.edn", path=Path(path)) for path in paths]
    show_summary(console, results)
    first, second, _ = samples.written(console).splitlines()[1:]
    assert first == "VALID  store/a/history.edn"
    assert second.startswith("VALID  …")
    assert second.endswith("/7/history.edn")


def test_a_single_result_needs_no_summary(samples):
    console = samples.plain_console()
    show_summary(console, [samples.found_valid()])
    assert samples.written(console) == ""


def test_ascii_terminals_get_ascii(samples):
    console = samples.ascii_console(60)
    show_summary(console, [samples.found_invalid()] * 2)
    assert "stale-read x3" in samples.written(console)
