"""Test the layout of the page on a phone, in half a window, and on paper."""

import pytest
from page_runs import lost_write

from splitbrain.engine.report.page.document import write_page

pytestmark = pytest.mark.browser


@pytest.mark.parametrize("width", [390, 620])
def test_nothing_overflows(browser, tmp_path, width):
    write_page(lost_write(), tmp_path / "report.html")
    size = {"width": width, "height": 800, "deviceScaleFactor": 1, "mobile": True}
    browser.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)
    browser.open((tmp_path / "report.html").as_uri())
    wide = browser.run(
        "return [...document.querySelectorAll('header > *, table, canvas, .card, .bar')]"
        f".filter(part => part.getBoundingClientRect().right > {width}).map(part => part.className)"
    )
    assert wide == []
    assert browser.run("return document.documentElement.scrollWidth") == width
    assert browser.run("return document.querySelector('h1').clientWidth") > 300


def test_charts_are_drawn_for_the_paper(browser, tmp_path):
    write_page(lost_write(), tmp_path / "report.html")
    browser.open((tmp_path / "report.html").as_uri())
    browser.run(
        "window.ratios = []; matchMedia('print').addEventListener('change', ({matches}) => {"
        " const {width, clientWidth} = page.charts.at(-1).canvas;"
        " if (matches) ratios.push(width / clientWidth) })"
    )
    browser.driver.execute_cdp_cmd("Page.printToPDF", {})
    assert browser.run("return ratios") == [browser.run("return devicePixelRatio")]
