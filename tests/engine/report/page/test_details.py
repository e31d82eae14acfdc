"""Test the details of one item, the crosshair, and the switches of the legend."""

import json

import pytest
from page_runs import ITEMS, lost_write
from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.keys import Keys

from splitbrain.engine.report.page.document import write_page

pytestmark = pytest.mark.browser


@pytest.fixture(scope="module")
def address(tmp_path_factory) -> str:
    path = tmp_path_factory.mktemp("page") / "report.html"
    write_page(lost_write(), path)
    return path.as_uri()


def point_at(browser, operation: int) -> ActionChains:
    """Move the pointer to the bar of an operation."""
    x, y, width, height = browser.run(
        "const chart = page.charts.at(-1); chart.canvas.scrollIntoView({block: 'center'});"
        f"const {{left, right, top, height}} = frameOf(chart, {operation});"
        "return [(left + right) / 2, top + height / 2,"
        " chart.canvas.clientWidth, chart.canvas.clientHeight]"
    )
    canvas = browser.driver.find_elements("css selector", "#charts canvas")[-1]
    offset = (round(x - width / 2), round(y - height / 2))
    return ActionChains(browser.driver).move_to_element_with_offset(canvas, *offset)


def test_click_pins_the_details_until_escape(browser, address):
    browser.open(address)
    last = browser.run("return page.operations.count - 1")
    point_at(browser, last).click().perform()
    browser.until("!document.getElementById('details').hidden")
    assert json.dumps(ITEMS) in browser.text("#details dl")
    point_at(browser, 2).perform()  # only the tooltip follows
    browser.until("document.getElementById('tip').textContent.includes('timeout')")
    assert json.dumps(ITEMS) in browser.text("#details dl")
    browser.run("document.querySelector('#details p button').click()")
    browser.until("page.chosen === 0")
    browser.press(Keys.ESCAPE)
    browser.until("document.getElementById('details').hidden")
    assert browser.run("return page.chosen") == 0


def test_details_by_keyboard(browser, address):
    browser.open(address)
    browser.until("page.lists.operations.items.length")
    browser.driver.find_element("id", "operations").send_keys(Keys.ARROW_DOWN, Keys.ENTER)
    assert "busy" in browser.text("#details dl")
    browser.driver.find_element("id", "events").send_keys(Keys.ARROW_DOWN, Keys.ENTER)
    assert "n2 was killed" in browser.text("#details")
    browser.driver.find_element("css selector", "tr[data-begin]").send_keys(Keys.ENTER)
    assert "700 ms" in browser.text("#details dl")


def test_crosshair_and_tooltip_follow_the_keyboard(browser, address):
    browser.open(address)
    point_at(browser, 1).perform()
    browser.until("!document.getElementById('tip').hidden")
    before = browser.text(".time")
    browser.press("w")
    tip = "document.getElementById('tip')"
    browser.until(f"{tip}.hidden || !{tip}.textContent.startsWith('write')")
    assert browser.text(".time") != before


def test_legend_switches_kinds_off(browser, address):
    browser.open(address)
    shown = (
        "return [...new Set([...page.operations.kind].filter((_, i) => page.operations.shown[i]))]"
    )
    button = browser.driver.find_element("css selector", "#kinds .read")
    button.send_keys(Keys.ENTER)
    assert sorted(browser.run(shown)) == [2, 3, 4]
    assert button.get_attribute("aria-pressed") == "false"
    ActionChains(browser.driver).double_click(button).perform()
    assert browser.run(shown) == [1]
    browser.until("location.hash.includes('hide=')")


def test_filter_without_hits_says_so(browser, address):
    browser.open(address)
    browser.driver.find_element("id", "filter").send_keys("nothing")
    browser.until("document.getElementById('matches').textContent === 'no operation matches'")
