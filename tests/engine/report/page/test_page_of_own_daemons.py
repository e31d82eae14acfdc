"""The page of a test shows what its own daemons were given, and when they wrote what."""

import re

import pytest
from forked_python import run_pytest_in

from splitbrain.analysis.node_time import LogLine, Span
from splitbrain.analysis.undated_lines import date_by_growth
from splitbrain.core.daemon_outputs import Growth
from splitbrain.engine.controller.evidence.daemon_outputs import count_lines
from splitbrain.engine.store.recorded_tests import TESTS

SUITE = """
import subprocess
from splitbrain import DaemonSpec, System

WORKER = '''echo "WARNING: no huge pages"; echo ready
until [ -e /run/job ]; do sleep 0.02; done; echo "KeyError: <b>price</b>"
until [ -e /run/end ]; do sleep 0.02; done; exit 3'''

class Shop(System):
    def daemons(self, node, topology):
        env = {"QUEUE": "jbos", "DB_PASSWORD": "hunter2", "URL": "redis://me:hunter2@n1"}
        argv = ("/bin/sh", "-c", WORKER)
        return [DaemonSpec(name="worker", argv=argv, env=env, ready_line="ready")]

def test_job(splitbrain):
    with splitbrain.start(system=Shop, nodes=1, workload="none") as cluster:
        cluster.sleep(0.3)
        subprocess.run(["sh", "-c", "echo FATAL no table >&2"])
        cluster.run("n1", "touch /run/job; echo submitted")
        cluster.wait_for_log("KeyError")
        cluster.sleep(0.3)
        cluster.run("n1", "touch /run/end")
        cluster.wait_for_log("ended by itself")
        raise ConnectionError("no worker")
"""


def test_sizes_become_numbers_of_whole_lines():
    notes = b"2 10 20\n5 20 30\n11 30 40\nnonsense\n99 40 50\n11 50"
    assert [*count_lines(b"one\ntwo\r\xff\n\n", notes)] == [Growth(1, 20, 30), Growth(4, 30, 40)]


def test_added_times_keep_the_order_of_a_log():
    lines = [
        LogLine(None, "banner", is_dated=False),
        LogLine(105, "stamped", is_dated=True),
        LogLine(105, "its stack", is_dated=False),
        LogLine(105, "later", is_dated=False),
        LogLine(105, "never seen", is_dated=False),
    ]
    dated = date_by_growth(lines, 7, [(7, Span(0, 1)), (10, Span(100, 120)), (11, Span(500, 520))])
    assert [(line.time_ns, line.precision_ns, line.is_dated) for line in dated] == [
        (100, 5, True),
        (105, 0, True),
        (105, 15, True),
        (500, 20, True),
        (500, 0, False),
    ]


@pytest.mark.embedded
@pytest.mark.browser
def test_a_reader_finds_the_cause_in_a_worker(browser, tmp_path):
    (tmp_path / "test_it.py").write_text(SUITE)
    done = run_pytest_in(tmp_path, "--splitbrain-store=store")
    assert "1 failed" in done.stdout
    run = next(tmp_path.glob(f"store/*/*/{TESTS}")).parent
    assert "hunter2" not in (run / "facts.json").read_text()

    browser.open((run / "report.html").as_uri())
    browser.until("document.getElementById('meanwhile').textContent.includes('no worker')")
    assert browser.text(".failure code") == 'raise ConnectionError("no worker")'
    assert "FATAL no table" in browser.text(".own-error")
    assert "QUEUE=jbos" in browser.text("#daemons")
    assert re.search(r"\d s\tn1\tKeyError: <b>price</b>", browser.text("#last-lines"))
    assert "huge pages" not in browser.text("#last-lines")
    heights = browser.run("return page.steps.all.map(({element}) => element.offsetHeight)")
    assert 0 < min(heights) <= max(heights) < 200

    # The line has no timestamp, and yet belongs to the steps that caused it and waited for it.
    steps = browser.driver.find_elements("css selector", "#steps li")
    has_line = (
        "return page.events.some(it => /KeyError/.test(it[2]) && page.lists.events.isInWindow(it))"
    )
    seen = []
    for step in steps[:5]:
        step.click()
        seen.append(browser.run(has_line))
    assert not seen[0]
    assert seen[2] or seen[3]
    steps[2].click()
    browser.until("document.querySelector('#meanwhile pre')?.textContent.includes('submitted')")
    assert browser.console_messages() == []
