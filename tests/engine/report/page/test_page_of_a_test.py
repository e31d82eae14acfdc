"""The page of a failed test explains it: outcome, steps, logs and the test's own output."""

import html
import re
from dataclasses import replace

import pytest
from forked_python import run_pytest_in

from splitbrain.core.evidence import Log
from splitbrain.engine.report.page.document import page, write_page
from splitbrain.engine.report.page.tests_header import describe_tests
from splitbrain.engine.store.recorded_tests import TESTS, RecordedTest, read_tests
from splitbrain.formats.checking.check import show_path

pytestmark = pytest.mark.thorough

MARKUP = "</script><!--/tests--><img src=x onerror=alert(1)>"
SUITE = f"""
import logging, sys, threading
import pytest

def refuse():
    raise ValueError("no tea")

def test_orders(splitbrain):
    logging.getLogger("shop").addHandler(logging.StreamHandler(sys.stderr))
    with splitbrain.start(system="raft", nodes=3, load=False) as cluster:
        old = cluster.leader()
        assert cluster.client(old).write("k", 1)
        print("{MARKUP}")
        with cluster.kill(old):
            new = cluster.wait_for_leader(other_than=old)
            logging.getLogger("shop").warning("failed over to %s", new)
            worker = threading.Thread(target=refuse, name="waiter")
            worker.start()
            worker.join()
            assert cluster.client(new).read("k").result == 1
            assert new == old, "{MARKUP}"

def test_passes(splitbrain):
    with splitbrain.start(system="raft", nodes=3, load=False) as cluster:
        cluster.kill("n2", for_good=True)
        assert cluster.client(cluster.wait_for_leader(other_than="n2")).write("k", 1)

@pytest.fixture
def breaks_later():
    yield
    raise OSError("in the teardown")

def test_teardown(splitbrain, breaks_later):
    assert splitbrain.run(system="raft", nodes=3, time_limit=1).history
"""


@pytest.fixture(scope="module")
def session(tmp_path_factory):
    """pytest's output, and the directory of each test's run by the test's name."""
    folder = tmp_path_factory.mktemp("suite")
    (folder / "test_it.py").write_text(SUITE)
    done = run_pytest_in(folder, "--cluster=sim", "--splitbrain-store=store")
    runs = [file.parent for file in folder.glob(f"store/*/*/{TESTS}")]
    return done.stdout, {test.id.split("::")[1]: run for run in runs for test in read_tests(run)}


@pytest.fixture(scope="module")
def failed_run(session):
    return session[1]["test_orders"]


def read_words(page_text):
    """Return what a reader sees without the script."""
    body = re.sub(r"(?s)<(script|style).*?</\1>", "", page_text)
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", body)).split())


def test_the_outcome_and_the_failing_line_come_before_the_verdict(failed_run):
    text = (failed_run / "report.html").read_text()
    words = read_words(text)
    assert "<title>failed: test_orders</title>" in text
    parts = ["failed test_orders", "assert new == old", "test_it.py:21", "no tea", "no anomaly"]
    positions = [words.index(part) for part in parts]
    assert positions == sorted(positions)
    assert "<img" not in text


def test_the_message_keeps_the_values_but_not_the_driver():
    driver = f"<redis.client.Redis({'option=1,' * 20})>"
    values = "assert None\n +  where None = get('b')"
    message = f"{values}\n +    where get = {driver}.get\n +      where {driver} = Redis('h')"
    (test,) = describe_tests([RecordedTest(id="test_it", outcome="failed", message=message)])
    assert test["message"] == values


def test_the_failure_is_listed_before_the_healing_that_it_caused(session, failed_run):
    words = read_words((failed_run / "report.html").read_text())
    assert re.search(r"was killed.*AssertionError: .*line 21.*n\d was started again", words)
    last_steps = session[0].partition("the last steps:")[2].partition("page  ")[0]
    assert "was killed" in last_steps
    assert "started again" not in last_steps


def test_own_output_is_kept_once_and_in_the_time_of_the_run(failed_run):
    (test,) = read_tests(failed_run)
    printed, logged, died = test.output
    assert (printed.text, logged.level, died.level) == (MARKUP, "warning", "error")
    assert died.text.startswith("the thread waiter died: ValueError: no tea\nTraceback")
    assert printed.simulated_us < logged.simulated_us


def test_a_passed_test_tells_of_no_bookkeeping(session):
    words = read_words((session[1]["test_passes"] / "report.html").read_text())
    assert "passed test_passes" in words
    assert "n2 was killed; n2 stayed down" in words.replace(" (leader)", "")
    assert not re.search("kept-down|kill-1 was healed|started again", words)


def test_a_failed_teardown_corrects_the_outcome(session):
    run = session[1]["test_teardown"]
    for text in ((run / "report.html").read_text(), page(show_path(run))):
        assert re.search("failed test_teardown .*OSError: in the teardown", read_words(text))


@pytest.mark.browser
@pytest.mark.parametrize("width", [1280, 390])
def test_a_reader_clicks_through_the_steps(browser, failed_run, width):
    size = {"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 600}
    browser.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)
    browser.open((failed_run / "report.html").as_uri())

    def wait_for(text):
        browser.until(f"document.getElementById('meanwhile').textContent.includes({text!r})")

    def click(selector, text):
        found = browser.driver.find_elements("css selector", selector)
        next(item for item in found if text in item.get_attribute("textContent")).click()

    wait_for("assert new == old")
    assert re.search(r"Active faults: n\d was killed", browser.text("#meanwhile"))
    assert re.search(r"Not running: raft on n\d \(down\)", browser.text("#meanwhile"))
    assert "assert new == old" in browser.text("#source .chosen")
    labels = browser.run("return page.timeline.lanes.map(({label}) => label)")
    assert {"steps", "test output", "n1", "n2", "n3"} < set(labels)

    click("#steps li", '.write("k", 1)')
    wait_for("write acknowledged")
    assert "Active faults: none" in browser.text("#meanwhile")
    assert "write k ← 1" in browser.text("#operations")
    click("#sources button", "test")
    assert MARKUP in browser.text("#events .text:not(.outside)").replace("\n", "")
    assert "failed over" in browser.text("#events .text.outside")

    browser.open(browser.driver.current_url)
    wait_for("write acknowledged")
    assert browser.run("return document.documentElement.scrollWidth") <= width
    assert browser.run("return document.images.length") == 0
    assert browser.console_messages() == []


@pytest.mark.browser
def test_a_million_log_lines_and_no_history(browser, failed_run, tmp_path):
    result = show_path(failed_run)
    lines = "".join(f"0.{number:06} line {number}\n" for number in range(10**6))
    log = Log(node="n1", daemon="raft", text=f"{lines}0.999999 ERROR {MARKUP}\n")
    evidence = replace(result.evidence, logs=(log,), history=None)
    target = tmp_path / "report.html"
    write_page(replace(result, evidence=evidence), target)
    assert target.stat().st_size < 10**6
    assert 'href="logs/n1/raft.log"' in target.read_text()

    browser.open(target.as_uri())
    browser.until("document.getElementById('events-count').textContent")
    assert browser.run("return document.querySelectorAll('#events > div').length") < 100
    assert browser.run("return page.timeline.canvas.clientHeight") > 0
    assert browser.run("return document.images.length") == 0
    assert browser.console_messages() == []
