"""Run headless Chromium in an isolated network namespace."""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from selenium import webdriver

from splitbrain.cluster.embedded.network_namespace import PrivateNetwork, loopback_up

PATIENCE_S = 30
QUIET = (
    *("--headless=new", "--no-sandbox", "--disable-gpu", "--no-first-run"),
    *("--disable-background-networking", "--disable-component-update", "--disable-sync"),
    # Even without a window, Chromium renders parts of its own interface as web pages.
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess",
)


def why_none() -> str | None:
    """Return why the browser cannot be started; None in CI, where tests must not be skipped."""
    if "SPLITBRAIN_CI" in os.environ:
        return None
    if os.geteuid() != 0:
        return "a browser without a network needs root: `make test-hosts`"
    missing = [name for name in ("chromium", "chromedriver") if shutil.which(name) is None]
    return f"needs {missing[0]}: apt-get install chromium-driver" if missing else None


class Browser:
    """A page in a window of 1280 by 900. Waits have a deadline."""

    def __init__(self, driver: webdriver.Chrome) -> None:
        self.driver = driver

    def open(
        self, address: str, ready: str = "performance.getEntriesByName('ready').length"
    ) -> None:
        self.driver.get("about:blank")
        self.driver.get(address)
        self.until(ready)

    def run(self, script: str):
        """Run a script and return its result."""
        return self.driver.execute_script(script)

    def until(self, condition: str) -> None:
        """Wait until an expression is true."""
        from selenium.webdriver.support.wait import WebDriverWait  # slow to import

        WebDriverWait(self.driver, PATIENCE_S, 0.05).until(
            lambda driver: driver.execute_script(f"return Boolean({condition})"), condition
        )

    def press(self, key: str) -> None:
        self.driver.find_element("css selector", "body").send_keys(key)

    def text(self, selector: str) -> str:
        """Return the visible text of an element.

        One script finds and reads it. With two requests, the page could replace it in between,
        as its lists do one frame after a scroll.
        """
        return self.driver.execute_script(
            "const element = document.querySelector(arguments[0]);"
            "return element.checkVisibility() ? element.innerText : ''",
            selector,
        )

    def console_messages(self) -> list[str]:
        """Return the messages in the browser's log since the last call."""
        return [entry["message"] for entry in self.driver.get_log("browser")]


@contextmanager
def open_browser() -> Iterator[Browser]:
    options = webdriver.ChromeOptions()
    options.binary_location = shutil.which("chromium") or "chromium"
    for argument in (*QUIET, "--window-size=1280,900"):
        options.add_argument(argument)
    options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
    with PrivateNetwork().entered():
        loopback_up()
        service = webdriver.ChromeService(shutil.which("chromedriver") or "chromedriver")
        driver = webdriver.Chrome(options=options, service=service)
        try:
            yield Browser(driver)
        finally:
            driver.quit()


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    reason = why_none()
    if reason is not None:
        pytest.skip(reason)
    with open_browser() as found:
        yield found
