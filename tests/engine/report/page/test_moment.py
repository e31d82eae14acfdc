"""Test which part of a run the page shows for an anomaly, and that links open there."""

import pytest
from page_runs import lost_write

from splitbrain.engine.report.page.document import write_page

pytestmark = pytest.mark.browser


@pytest.fixture(scope="module")
def address(tmp_path_factory) -> str:
    path = tmp_path_factory.mktemp("page") / "report.html"
    write_page(lost_write(), path)
    return path.as_uri()


def test_lost_write_is_shown_with_the_fault_after_it(browser, address):
    browser.open(address)
    browser.press("n")
    browser.until("page.chosen === 0 && location.hash.includes('anomaly')")
    view = browser.run("return page.view")
    assert view["min"] < 1_000_000  # the acknowledged write
    assert 1_100_000 < view["max"] < 2_000_000  # the kill, and not the read at 11 s
    frames = browser.run(
        "const chart = page.charts.at(-1);"
        "return page.run.anomalies[0].rows.map(i => { const {left, isOutside} = frameOf(chart, i);"
        " return [isOutside, left > chart.width] })"
    )
    assert frames == [[False, False], [True, True]]  # the read is marked at the right edge


def test_link_opens_at_the_charts(browser, address):
    browser.open(f"{address}#anomaly=1&operation=1")
    top = "document.getElementById('run').getBoundingClientRect().top"
    browser.until(f"Math.abs({top}) < 5")
    assert browser.text("#details h2") == "write 1 ← 11"
    browser.open(address)
    assert browser.run("return scrollY") == 0
