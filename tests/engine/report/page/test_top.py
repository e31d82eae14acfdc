"""Test that a page opens with what the terminal says, and folds the rest."""

import html
import re
from dataclasses import replace

import pytest
from page_runs import lost_write

from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Status, unknown, valid
from splitbrain.engine.report.page.document import page, write_page
from splitbrain.engine.report.terminal.brief import brief_run


def read_element(text, opening):
    """Return the words of the first element whose tag begins so."""
    tag = opening.split()[0]
    content = re.search(rf"<{opening}[^>]*>(.*?)</{tag}>", text, re.DOTALL)[1]
    return " ".join(html.unescape(re.sub(r"<[^>]*>", "", content)).split())


@pytest.mark.parametrize("sample", ["found_valid", "found_invalid", "found_unknown", "failed"])
def test_the_sentence_is_that_of_the_terminal(samples, sample):
    result = getattr(samples, sample)()
    sentence = read_element(page(result), 'p class="sentence"')
    assert len(sentence) > 20
    assert sentence in " ".join(brief_run(result, 100).split())


def test_checkers_follow_the_sentence_which_no_card_repeats(samples):
    text = page(samples.found_invalid())
    sentence = read_element(text, 'p class="sentence"')
    assert f"{sentence} ✗ linearizable: stale-read" in read_element(text, "header")
    assert sentence not in read_element(text, "article").partition("What happened")[0]


def test_an_unknown_page_gives_one_reason_and_what_to_change(samples):
    verdict = Rule.TOO_LITTLE_LOAD.apply(valid(), "0 operations succeeded")
    verdicts = {"stats": verdict, "mine": unknown("no idea")}
    text = page(samples.result(Status.UNKNOWN, verdicts=verdicts, rules=verdict.rules))
    assert "succeeded ? stats ? mine help: raise --time-limit" in read_element(text, "header")
    assert "1 more reason" in read_element(text, "summary")
    assert "mine: no idea" in read_element(text, "details")


@pytest.mark.browser
def test_notes_are_counted_and_shown_after_a_click(browser, tmp_path):
    notes = tuple(f"remark {number}" for number in range(12))
    write_page(replace(lost_write(), notes=notes), tmp_path / "report.html")
    browser.open((tmp_path / "report.html").as_uri())
    assert browser.text("#about").endswith("12 notes")
    assert browser.run("return document.querySelector('main').offsetTop") < 260

    browser.run("document.querySelector('#about summary').click()")
    assert "remark 11" in browser.text("#about")
