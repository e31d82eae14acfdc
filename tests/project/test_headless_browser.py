"""The browser that tests pages must read them while they redraw, as our lists do after a scroll."""

import pytest

pytestmark = pytest.mark.browser

PAGE = """<!doctype html>
<main><p>a row</p></main>
<aside hidden>not shown</aside>
<script>
  const main = document.querySelector('main')
  setInterval(() => main.replaceChildren(main.firstChild.cloneNode(true)))
</script>
"""


@pytest.fixture
def page(browser, tmp_path):
    path = tmp_path / "page.html"
    path.write_text(PAGE)
    browser.open(path.as_uri(), ready="true")
    return browser


def test_text_is_read_while_its_element_is_replaced(page):
    assert [page.text("main p") for _ in range(30)] == ["a row"] * 30


def test_hidden_element_has_no_text(page):
    assert page.text("aside") == ""
