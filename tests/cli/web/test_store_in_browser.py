"""The store's table and a running test, as people see them."""

import shutil
import threading
import time
from pathlib import Path

import pytest
import uvicorn

from splitbrain import catalog
from splitbrain.cli.web.server import HOST, StoreServer
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.run_directory import RunDirectory
from splitbrain.runs.execute import execute

pytestmark = pytest.mark.browser


@pytest.fixture(scope="module")
def store(tmp_path_factory) -> Path:
    folder = tmp_path_factory.mktemp("store")
    for name in ("stale-read", "forgotten-vote"):
        plan = catalog.plan_of_bug(catalog.bug(name), seed=1, cluster="sim")
        execute(plan, store=folder, monitor=NullMonitor())
    return folder


@pytest.fixture(scope="module")
def address(browser, store) -> str:
    """A server in the browser's own network, which the calling thread is in."""
    server = StoreServer(store)
    config = uvicorn.Config(
        server.application(), host=HOST, port=8400, log_level="warning", lifespan="off"
    )
    running = uvicorn.Server(config)
    thread = threading.Thread(target=running.run)
    thread.start()
    while not running.started:
        assert thread.is_alive(), "the server cannot listen"
        time.sleep(0.01)
    yield f"http://{HOST}:8400/"
    running.should_exit = True
    thread.join()
    server.close()


def test_the_table_is_searched_sorted_and_compared(browser, address):
    browser.open(address, ready="document.querySelectorAll('#rows tr').length === 2")
    browser.driver.find_element("id", "search").send_keys("forgotten-vote")
    browser.until("document.querySelectorAll('#rows tr').length === 1")
    browser.run("search('')")
    browser.until("document.querySelectorAll('#rows tr').length === 2")
    browser.run("for (const box of document.querySelectorAll('#rows input')) box.click()")
    browser.run("document.getElementById('compare').click()")
    browser.until("location.pathname === '/compare' && document.readyState === 'complete'")
    assert "stale-read" in browser.text("main")
    assert browser.console_messages() == []


def test_runs_are_searched_for_what_happened_in_them(browser, address, store):
    found = "document.getElementById('count').textContent"
    browser.open(f"{address}#search=saw:%22trace+lead%22", ready=f"{found} === '2 found'")
    browser.driver.find_element("id", "search").send_keys(' not:"trace lead"')
    browser.until(f"{found} === '0 found'")
    run = next(store.glob("*/*/coverage.json"))
    run.rename(run.with_suffix(".old"))
    browser.until(f"{found} === '0 found, 1 unknown'")
    assert browser.driver.find_element("id", "unknown").is_displayed()
    run.with_suffix(".old").rename(run)


def test_the_keyboard_keeps_its_place_while_the_table_is_drawn_again(browser, address):
    browser.open(address, ready="document.querySelectorAll('#rows tr').length === 2")
    place = "document.activeElement.closest('tr')?.id + document.activeElement.textContent"
    browser.run("document.querySelector('#rows tr:last-child td:nth-child(3) button').focus()")
    before = browser.run(f"return {place}")
    browser.run("draw()")
    assert browser.run(f"return {place}") == before
    browser.press("/")
    browser.until("document.activeElement.id === 'search'")
    assert browser.run("return document.getElementById('search').value") == ""


def test_the_table_fits_a_phone(browser, address):
    size = {"width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": True}
    browser.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)
    try:
        browser.open(address, ready="document.querySelectorAll('#rows tr').length === 2")
        table = "document.querySelector('.runs')"
        assert browser.run(f"return {table}.scrollWidth <= {table}.clientWidth")
    finally:
        browser.driver.execute_cdp_cmd("Emulation.clearDeviceMetricsOverride", {})


def test_page_of_a_running_run_updates_itself(browser, address, store):
    """The journal grows record by record, and the page follows without a reload by the user."""
    done = next(store.glob("*/*/journal")).parent
    run = RunDirectory(done.with_name("20270101T000000-live"))
    run.path.mkdir()
    for name in ("plan.json", "checkers.json", "facts.json"):
        shutil.copy(done / name, run.path / name)
    records = RunDirectory(done).read_journal()
    journal = run.create_journal()
    with run.under_way():
        for record in records[: len(records) // 2]:
            journal.append(record)
        browser.open(f"{address}runs/{done.parent.name}/{run.path.name}")
        before = browser.run("return page.operations.count")
        assert "in progress" in browser.text("header")
        for record in records[len(records) // 2 :]:
            journal.append(record)
        journal.close()
        browser.until(f"page.operations.count > {before}")
        shutil.copy(done / "result.json", run.path / "result.json")
    browser.until("!document.querySelector('header').textContent.includes('in progress')")
    assert browser.text(".badge").lower() == "invalid"
