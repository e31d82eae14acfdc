"""The table and the index of a pytest suite, for made-up results."""

import re

import pytest
from rich.cells import cell_len

from splitbrain.core.errors import StoreError
from splitbrain.core.objectives import ObjectiveResult
from splitbrain.core.verdict import Status
from splitbrain.engine.report.suite import SuiteEntry, SuiteTest, merge_entries, sort_failures_first
from splitbrain.engine.report.terminal.suite_table import LEAST_WIDTH, show_suite
from splitbrain.pytest_plugin.suite_page import write_suite_page


def make_entry(status=Status.VALID, **fields) -> SuiteEntry:
    return SuiteEntry(status=status, counts={status: 1}, **fields)


def make_test(name, outcome="passed", status=Status.VALID, **fields) -> SuiteTest:
    return SuiteTest(id=f"t.py::{name}", outcome=outcome, entries=[make_entry(status, **fields)])


@pytest.mark.parametrize("width", [LEAST_WIDTH, 80, 120])
def test_a_crowded_row_fits_and_keeps_its_name_and_its_broken_guarantee(samples, width):
    name = "test_a_deposed_leader_serves_no_stale_read_after_a_rollback[three-nodes]"
    guarantees = {f"guarantee-{n}": Status.VALID for n in range(9)} | {"set": Status.INVALID}
    faults = {f"partition-{n}": 12 for n in range(9)}
    test = make_test(name, "failed", Status.INVALID, guarantees=guarantees, faults=faults)
    console = samples.plain_console(width)

    show_suite(console, [test])

    heading, *lines = samples.written(console).partition("\n\n")[0].splitlines()
    assert max(map(cell_len, lines)) <= width
    assert "".join(line[2 : heading.index("verdict")].strip() for line in lines) == name
    assert "INVALID  ✗ set" in lines[0]


@pytest.mark.parametrize("verbose", [False, True])
def test_a_long_suite_shows_what_needs_attention_and_totals(samples, verbose):
    tests = [make_test(f"test_fine_{n}", outage_s=n / 10, faults={"kill": 2}) for n in range(30)]
    tests += [
        make_test("test_expected", status=Status.INVALID, is_expected=True),
        make_test("test_unasserted", status=Status.UNKNOWN),
        make_test("test_wrong", "failed"),
    ]
    console = samples.plain_console(120)

    show_suite(console, sort_failures_first(tests), verbose=verbose)

    text = samples.written(console)
    names = [word for word in text.split() if word.startswith("test_")]
    assert names[:2] == ["test_wrong", "test_unasserted"]
    assert len(names) == (33 if verbose else 2)
    for total in ("33 tests: 1 failed, 32 passed", "60 faults", "longest outage 2.9 s"):
        assert total in text


def test_a_passed_test_shows_each_objective(samples, tmp_path):
    names = ("max_failed", "max_outage_s", "p95_ms", "p99_ms")
    results = [ObjectiveResult(name=name, limit=200, measured=76, status="met") for name in names]
    tests = [make_test("test_deployment", objectives=results)]
    console = samples.plain_console(80)

    show_suite(console, tests)

    index = write_suite_page(tmp_path, "shop", tests).read_text()
    for name in names:
        assert f"{name} 76 (limit 200)" in samples.written(console)
        assert f"{name} 76 (limit 200)" in index


def test_no_other_run_of_a_test_hides_an_unknown_one():
    unknown = make_entry(Status.UNKNOWN, guarantees={"set": Status.UNKNOWN})
    valid = make_entry(guarantees={"set": Status.VALID})
    merged = merge_entries([make_entry(Status.INVALID, is_expected=True), unknown, valid])
    assert (merged.verdict, merged.guarantees) == ("unknown", {"set": Status.UNKNOWN})


def test_the_index_replaces_only_an_earlier_index(tmp_path):
    tests = [make_test("test_<i>", path=str(tmp_path / "deleted"))]
    write_suite_page(tmp_path, "shop", tests)
    index = write_suite_page(tmp_path, "shop", tests, exit_code=2)
    assert '<p class="badge">interrupted</p>' in index.read_text()
    assert "(no page)" in index.read_text()
    assert "<i>" not in index.read_text()

    index.write_text("our home page")
    with pytest.raises(StoreError, match="is not splitbrain's"):
        write_suite_page(tmp_path, "shop", tests)
    assert index.read_text() == "our home page"


@pytest.mark.parametrize(
    ("exit_code", "badge"), [(0, "passed"), (1, "failed"), (3, "failed"), (None, "unfinished")]
)
def test_the_index_is_green_only_if_pytest_is(tmp_path, exit_code, badge):
    index = write_suite_page(tmp_path, "shop", [make_test("test_fine")], exit_code=exit_code)
    assert f'<p class="badge">{badge}</p>' in index.read_text()


def test_a_run_that_a_failed_assertion_has_ended_is_not_called_unknown(tmp_path):
    test = make_test("test_wrong", "failed", Status.UNKNOWN)
    assert '<td class="ground">failed</td>' in write_suite_page(tmp_path, "x", [test]).read_text()


def test_a_long_name_and_a_long_reason_fit(samples):
    name = f"t.py::test_{'x' * 90}"
    test = SuiteTest(id=name, outcome="interrupted", line="t.py:3: \x1b[2J", error="why " * 90)
    console = samples.plain_console(80)

    show_suite(console, [test, make_test("test_fine", warnings=["careful"], faults={"kill": 1})])

    assert max(map(cell_len, samples.written(console).splitlines())) <= 80
    assert "\x1b" not in samples.written(console)


@pytest.mark.browser
def test_the_index_filters_its_tests_and_keeps_their_text_as_text(tmp_path, browser):
    markup = "</pre><img src=x>"
    texts = dict.fromkeys(["error", "line", "traceback"], markup) | {"traceback": f"E {markup}"}
    tests = [
        SuiteTest(id="t.py::test_a", outcome="failed", duration_s=2.5, warnings=[markup], **texts),
        make_test("test_b", faults={"kill": 1}),
        SuiteTest(id="t.py::test_c", outcome="skipped"),
    ]
    browser.open(write_suite_page(tmp_path, "shop", tests).as_uri(), ready="document.body")
    assert browser.run("return document.images.length") == 0
    assert browser.run("return document.querySelector('pre').textContent") == f"E {markup}"
    assert "2.5 s" in browser.text("main")

    search = browser.driver.find_element("id", "search")
    for words, names in {"KILL passed": ["test_b"], "skipped": ["test_c"], "pears": []}.items():
        search.clear()
        search.send_keys(words)
        assert re.findall(r"test_\w", browser.text("main")) == names
    assert not browser.console_messages()
