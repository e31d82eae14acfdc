"""Test the HTML report in a browser: navigation, filters and isolation."""

from dataclasses import replace
from pathlib import Path

import pytest
from selenium.webdriver.common.keys import Keys

from splitbrain import catalog
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.verdict import Anomaly, Status, invalid
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.page.document import write_page
from splitbrain.runs.simulate import simulate

pytestmark = pytest.mark.browser
HOSTILE = "</script><img src=x onerror=document.title='obeyed'>"


@pytest.fixture(scope="module")
def run():
    return simulate(catalog.plan_of_bug(catalog.bug("stale-read"), seed=3))


@pytest.fixture(scope="module")
def address(run, tmp_path_factory) -> str:
    path = tmp_path_factory.mktemp("page") / "report.html"
    write_page(run, path)
    return path.as_uri()


def view(browser) -> float:
    """Return how much of the run is in the window."""
    return browser.run(
        "const {view, whole} = page; return (view.max - view.min) / (whole.max - whole.min)"
    )


def test_page_loads_without_requests(browser, address):
    browser.open(address)
    assert browser.run("return page.operations.count") > 100
    assert view(browser) == 1
    assert browser.console_messages() == []
    assert browser.run("return performance.getEntriesByType('resource').length") == 0


def test_the_chart_of_leaders_has_the_terms_of_the_account(browser, address, run):
    browser.open(address)
    first, second = Account.of(run.evidence).terms
    found = browser.run(
        "const chart = page.charts.find(chart => chart instanceof Leaders);"
        "const {node, from} = page.run.leaders[1];"
        "const y = (chart.nodes.indexOf(node) + 0.5) * Leaders.ROW;"
        "return [chart.nodes, chart.at(chart.x(from) + 5, y)[2], !chart.at(chart.x(from) - 5, y)]"
    )
    assert found == [sorted([first.node, second.node]), f"{second.node} became leader", True]


def test_card_shows_its_operations_in_the_charts(browser, address, run):
    browser.open(address)
    browser.run("document.querySelector('.card button').click()")
    browser.until("page.chosen === 0")
    assert view(browser) < 0.2
    rows = browser.run("return page.run.anomalies[0].rows.map(i => page.operations.f.text(i))")
    anomaly = run.verdicts["linearizable"].anomalies[0]
    assert rows == [operation.f for operation in anomaly.operations]
    browser.press(Keys.ESCAPE)
    assert view(browser) == 1


def test_url_contains_the_view(browser, address):
    browser.open(address)
    browser.press("n")
    browser.run("document.querySelector('[value=key]').click()")
    browser.until("location.hash.includes('by=key') && location.hash.includes('anomaly=1')")
    link, shown = browser.run("return [location.href, page.view]")
    browser.open(link)
    repeated = browser.run("return [page.lanes.by, page.chosen, page.view]")
    assert repeated[:2] == ["key", 0]
    assert repeated[2]["min"] == pytest.approx(shown["min"], abs=1)


def test_filter_selects_operations(browser, address):
    browser.open(address)
    field = browser.driver.find_element("id", "filter")
    field.send_keys("node:n1 write")
    browser.until("page.operations.isFiltered")
    counts = browser.run(
        "const o = page.operations; let all = 0, right = 0;"
        "for (let i = 0; i < o.count; i++) if (o.shown[i]) { all++;"
        " if (o.node.text(i) === 'n1' && o.f.text(i) === 'write') right++ } return [all, right]"
    )
    assert 0 < counts[0] == counts[1]
    browser.until(f"document.getElementById('operations-count').textContent === '{counts[0]:,}'")


def test_the_keyboard_moves_the_window_and_the_lists(browser, address):
    browser.open(address)
    browser.press("www")
    browser.until("page.view.max - page.view.min < (page.whole.max - page.whole.min) * 0.5")
    before = browser.run("return page.view.min")
    browser.press("d")
    browser.until(f"page.view.min > {before}")
    browser.until("location.hash === page.link()")  # by then the lists have followed
    browser.driver.find_element("id", "operations").send_keys(Keys.ARROW_DOWN, Keys.ARROW_DOWN)
    assert browser.run("return document.querySelectorAll('[aria-selected=true]').length") == 1


def test_foreign_markup_is_not_executed(browser, run, tmp_path: Path):
    first = run.verdicts["linearizable"].anomalies[0]
    own = tuple(replace(item, error=HOSTILE, node=HOSTILE) for item in first.operations)
    anomaly = Anomaly(name=HOSTILE, explanation=HOSTILE, operations=own, evidence=(HOSTILE,))
    hostile = replace(
        run,
        evidence=from_history(History.of(own)),
        label=HOSTILE,
        verdicts={HOSTILE: invalid([anomaly])},
        status=Status.INVALID,
    )
    write_page(hostile, tmp_path / "report.html")
    browser.open((tmp_path / "report.html").as_uri())
    browser.press("n")
    browser.until("page.chosen === 0")
    browser.run("page.details.show(page.run.anomalies[0].rows[0])")
    assert HOSTILE in browser.text("#details dl")
    assert "obeyed" not in browser.driver.title.partition(":")[0]
    assert browser.run("return document.images.length") == 0
    assert browser.console_messages() == []


def test_page_cannot_send_requests(browser, address):
    browser.open(address)
    browser.run(
        "window.left = 'open';"
        "fetch('data:text/plain,x').then(() => { left = 'out' }, () => { left = 'kept' })"
    )
    browser.until("window.left !== 'open'")
    assert browser.run("return window.left") == "kept"
