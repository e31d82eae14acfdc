"""A message gets the test's own line, and never one of a library."""

import importlib
import sys
import threading
import time

import pytest

from splitbrain.pytest_plugin.steps import line_history
from splitbrain.pytest_plugin.steps.line_history import LineHistory


def test_a_time_within_an_installed_package_has_the_line_that_called_it(tmp_path, monkeypatch):
    (tmp_path / "some_driver-1.0.dist-info").mkdir()
    (tmp_path / "some_driver.py").write_text("import time\ndef send(): return time.monotonic_ns()")
    monkeypatch.syspath_prepend(tmp_path)
    driver = importlib.import_module("some_driver")

    history = LineHistory()
    first_ns = driver.send()
    second_ns = driver.send()
    history.stop()

    assert history.find(first_ns, first_ns).code == "first_ns = driver.send()"
    assert history.find(second_ns, second_ns).code == "second_ns = driver.send()"
    assert history.find(first_ns, second_ns) is None  # a clock that is too vague to tell
    assert sys.getprofile() is None


@pytest.mark.parametrize("follows_threads", [True, False])
def test_the_lines_of_new_threads_count_unless_the_caller_says_otherwise(follows_threads):
    def work():
        return time.monotonic_ns()

    thread = threading.Thread(target=work)
    history = LineHistory() if follows_threads else LineHistory(follows_threads=False)
    thread.start()
    thread.join()
    history.stop()

    lines = [line for _, line in history.list_lines()]
    assert lines[0] == ""
    assert (f"test_line_history.py:{work.__code__.co_firstlineno + 1}" in lines) is follows_threads
    assert threading.getprofile() is None


def test_after_too_many_lines_no_time_has_one(monkeypatch):
    monkeypatch.setattr(line_history, "_MOST_ENTRIES", 2)
    history = LineHistory()
    first_ns = time.monotonic_ns()
    second_ns = time.monotonic_ns()
    assert sys.getprofile() is None
    assert history.find(first_ns, first_ns).code == "first_ns = time.monotonic_ns()"
    assert history.find(second_ns, second_ns) is None


def test_a_loop_comes_back_to_its_lines_and_notes_each_once_a_round():
    history = LineHistory()
    for _ in range(2):
        first_ns = max(time.monotonic_ns(), time.monotonic_ns())
        second_ns = time.monotonic_ns()
    history.stop()
    assert history.find(first_ns, first_ns).number + 1 == history.find(second_ns, second_ns).number
    lines = [line for _, line in history.list_lines()]
    assert lines[1:3] == lines[3:5] != lines[2:4]


def test_one_line_has_another_path_for_each_line_that_calls_it():
    def send():
        return time.monotonic_ns()

    history = LineHistory()
    first_ns, second_ns = (send() for _ in range(2))
    third_ns = send()
    history.stop()

    assert history.find(first_ns, first_ns) == history.find(third_ns, third_ns)
    assert history.find_path(first_ns) == history.find_path(second_ns)
    assert history.find_path(first_ns) != history.find_path(third_ns)
