"""The page of a sweep: findings first, and a diagram that stays readable."""

import html
import re

import pytest
from msgspec import structs

from splitbrain.engine.report.page.sweep_page import render_sweep_page
from splitbrain.engine.store.sweep_file import Finding, Omission, Outcome, Point, Sweep, Trial, Try

MARKUP = '"></style><img src=x onerror=alert(1)>\x1b\udc80'
FAILURE = Try(
    outcome=Outcome.FAILED,
    text="the job did not run within 30 s",
    line="test_pay.py:9",
    run="trials/a b#1",
    output="trials/output.txt",
)


def make_sweep(count, failing=()):
    """Return a sweep of requests to a broker and their replies, of which some fail."""
    points, trials = [], []
    for number in range(1, count + 1):
        client = "test" if number <= 2 else "worker"
        is_reply = number % 2 == 0
        source, target = ("broker", client) if is_reply else (client, "broker")
        point = Point(kind="messages", name=f"p{number}", text=f"GET k{number}", source=source)
        points.append(structs.replace(point, target=target, is_reply=is_reply))
        fault = "reply-lost" if is_reply else "request-lost"
        tries = [FAILURE if number in failing else Try(outcome=Outcome.SURVIVED)]
        trials.append(Trial(fault=fault, point=point.name, outcome=tries[0].outcome, tries=tries))
    names = [trial.name for trial in trials if trial.failures]
    findings = [
        Finding(
            name="timeout",
            trials=names,
            example=name,
            failure=FAILURE,
            rate="3 of 3 times",
            repeat=f"pytest --splitbrain-sweep={name}",
        )
        for name in names[:1]
    ]
    return Sweep(test="test_pay.py::test_pay", points=points, trials=trials, findings=findings)


def read_words(sweep):
    body = render_sweep_page(sweep).partition("<body")[2]
    return " ".join(html.unescape(re.sub(r"<[^>]*>", " ", body)).split())


def test_findings_come_first_and_then_what_was_not_swept():
    words = read_words(structs.replace(make_sweep(8, (4, 5)), not_swept=["UDP"]))
    parts = [
        "invalid Sweep of test_pay",
        "6 survived ✗ 2 failed",
        "failed 3 of 3 times the job did not run within 30 s test_pay.py:9",
        "from worker ← broker GET k4 reply lost until worker → broker GET k5 request lost",
        "repeat pytest --splitbrain-sweep=reply-lost@p4",
        "Not swept UDP",
        "test broker worker request lost reply lost 1 GET k1",
    ]
    positions = [words.index(part) for part in parts]
    assert positions == sorted(positions)


@pytest.mark.parametrize("outcome", sorted(set(Outcome) - {Outcome.SURVIVED}))
def test_only_a_trial_that_survived_is_shown_so(outcome):
    trial = Trial(fault="request-lost", point="p1", outcome=outcome)
    words = read_words(structs.replace(make_sweep(1), trials=[trial]))
    assert f"request lost: {outcome}" in words
    assert not re.search("survived|✓", words)


def test_a_reply_repeats_only_a_request_that_is_not_just_above_it():
    request, reply, _, late = make_sweep(4).points
    replies = [structs.replace(it, text="GET k1: OK") for it in (reply, late)]
    page = render_sweep_page(Sweep(test="test_pay", points=[request, *replies]))
    assert re.findall('"label"><span><code>(.*?)<', page) == ["GET k1", "OK", "GET k1: OK"]


def test_a_timeout_on_an_overloaded_machine_says_so():
    sweep = make_sweep(4, (4,))
    late = structs.replace(FAILURE, symptom="timeout", was_overloaded=True)
    findings = [structs.replace(sweep.findings[0], failure=late)]
    assert "overloaded" not in read_words(sweep)
    assert "times, on an overloaded machine" in read_words(
        structs.replace(sweep, findings=findings)
    )


def test_each_failed_trial_names_its_own_finding_where_windows_overlap():
    sweep = make_sweep(4, (4,))
    kill = Trial(fault="kill", point="p4", outcome=Outcome.FAILED, tries=[FAILURE])
    second = structs.replace(sweep.findings[0], trials=[kill.name])
    words = read_words(
        structs.replace(sweep, trials=[*sweep.trials, kill], findings=[*sweep.findings, second])
    )
    assert "reply lost: failed 1 of 1 times finding 1 " in words
    assert "kill: failed 1 of 1 times finding 2 " in words


def test_a_failure_that_is_not_repeated_has_no_rate():
    sweep = make_sweep(1, (1,))
    final = structs.replace(FAILURE, is_final=True)
    trials = [structs.replace(sweep.trials[0], tries=[final])]
    findings = [structs.replace(sweep.findings[0], failure=final)]
    assert "times" not in read_words(structs.replace(sweep, trials=trials, findings=findings))


def test_a_sweep_without_points_says_why():
    words = read_words(Sweep(test="test_pay", problem="the test sent no message"))
    assert "unknown Sweep of test_pay the test sent no message" in words


def test_an_omission_says_what_to_do_and_links_to_its_output():
    omission = Omission(
        name="unknown-1", symptom="unknown", subjects=["a", "b"], text="wait", output="tries/1/out"
    )
    sweep = structs.replace(make_sweep(2), omissions=[omission])
    assert "Not checked unknown unknown-1 wait a, b output" in read_words(sweep)
    assert 'href="./tries/1/out"' in render_sweep_page(sweep)


def test_an_accepted_finding_has_its_reason():
    sweep = make_sweep(4, (4,))
    accepted = structs.replace(sweep.findings[0], accepted="acks_late is off")
    words = read_words(structs.replace(sweep, findings=[accepted]))
    assert re.search(r"\bvalid Sweep.*accepted acks_late is off at worker ← broker", words)


def test_foreign_texts_stay_text_and_links_stay_relative():
    failure = Try(
        outcome=Outcome.FAILED, text=MARKUP, line=MARKUP, run="javascript:a", output="//b"
    )
    texts = dict.fromkeys(("kind", "name", "text", "source", "line"), MARKUP)
    trial = Trial(fault=MARKUP, point=MARKUP, outcome=Outcome.FAILED, tries=[failure])
    words = dict.fromkeys(("name", "rate", "repeat", "accepted"), MARKUP)
    sweep = Sweep(
        test=f"{MARKUP}::{MARKUP}",
        points=[Point(**texts, target=f"{MARKUP}2")],
        trials=[trial],
        findings=[Finding(trials=[trial.name], example=trial.name, failure=failure, **words)],
        not_swept=[MARKUP],
        problem=MARKUP,
    )
    page = render_sweep_page(sweep).encode().decode()
    assert not re.search("<img|<script|\x1b", page)
    assert page.count("</style>") == 1
    assert {link[:2] for link in re.findall('<a [^>]*href="([^"]*)', page)} == {"./", "#f", "#p"}


@pytest.mark.browser
@pytest.mark.parametrize("width", [1280, 390])
def test_a_reader_follows_a_finding_among_500_messages(browser, tmp_path, width):
    sweep = make_sweep(500, (300, 301))
    writes = [Point(kind="files", name=node, text="x" * 200, source=node) for node in ("n1", "n2")]
    sweep = structs.replace(sweep, points=[*sweep.points, *writes])
    (tmp_path / "report.html").write_text(render_sweep_page(sweep))
    (tmp_path / FAILURE.run).mkdir(parents=True)
    (tmp_path / FAILURE.run / "report.html").write_text("<title>the trial</title>")
    size = {"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 600}
    browser.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", size)
    browser.open((tmp_path / "report.html").as_uri(), "document.readyState === 'complete'")

    def click(selector):
        browser.driver.find_element("css selector", selector).click()

    def measure(selector):
        return browser.run(f"return document.querySelector({selector!r}).getBoundingClientRect()")

    def find_lane(number):
        head = measure(f".heads .track > :nth-child({number})")
        return pytest.approx((head["left"] + head["right"]) / 2, abs=2)

    assert browser.run("return document.documentElement.scrollWidth") <= width
    shown = "return [...document.querySelectorAll('.point')].filter(it => it.checkVisibility())"
    assert len(browser.run(shown)) == 10 + 8 + 2
    click(".finding dd a")
    assert measure(".heads")["bottom"] < measure("#point-300")["top"] < 900
    arrow = measure("#point-300 .rightward.reply i")
    assert (arrow["left"], arrow["right"]) == (find_lane(2), find_lane(3))
    assert measure("#point-501 .dot i")["right"] < measure("#point-502 .dot i")["left"]

    click("#point-300 .track")
    assert "reply lost: failed 1 of 1 times" in browser.text("#point-300 > div")
    click(".fold > summary")
    assert "GET k150" in browser.text("#point-150")
    assert browser.console_messages() == []
    browser.run("document.getElementById('point-301').scrollIntoView()")
    click("#point-301 a.failed")
    browser.until("document.title === 'the trial'")
