"""Test the fate of every write against a direct search, against checkers, and in the browser."""

import random
import re
from dataclasses import replace
from pathlib import Path

import pytest
from selenium.webdriver.common.action_chains import ActionChains

from splitbrain import catalog
from splitbrain.checkers.data_types.log import Log
from splitbrain.checkers.data_types.queue import Queue
from splitbrain.checkers.data_types.set import Set
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Anomaly, invalid
from splitbrain.engine.report.page.document import write_page
from splitbrain.engine.report.page.fates import Fate, fates
from splitbrain.runs.simulate import simulate

READ = {"write": "read", "add": "read", "enqueue": "drain"}


def random_history(rng: random.Random, f: str) -> History:
    """Return overlapping operations on two keys, which return anything that was tried before."""
    operations, end, written = [], 0, 0
    tried = {"a": [0], "b": [0]}
    for number in range(rng.randint(2, 14)):
        begin = end - rng.choice([0, 0, 1, 3]) * 100 + 10 * number + 1000
        end = max(end, begin + rng.randint(1, 900))
        is_write = rng.random() < 0.6
        written += is_write
        key, value = rng.choice(["a", "b"]), rng.randint(1, 4) if f == "write" else written
        outcome = rng.choice([Outcome.OK, Outcome.OK, Outcome.INFO, Outcome.FAIL])
        seen = rng.choice(tried[key]) or None
        if f != "write":
            seen = rng.sample(tried[key][1:], rng.randint(0, len(tried[key]) - 1))
        if is_write and outcome is not Outcome.FAIL:
            tried[key].append(value)
        operations.append(
            Operation(
                process=number,
                session=number,
                f=f if is_write else READ[f],
                outcome=outcome,
                key=key,
                argument=value if is_write else None,
                result=seen if not is_write and outcome is Outcome.OK else None,
                invoke_index=20 * begin + number,
                complete_index=20 * (begin + rng.randint(1, 900)) + number,
            )
        )
    return History.of(operations)


def expected(history: History) -> list[Fate]:
    """Search the first reader of each write, one operation after another."""
    operations = list(history)
    seen = set()
    for reader in operations:
        if reader.f not in READ.values() or reader.outcome is not Outcome.OK:
            continue
        values = reader.result if isinstance(reader.result, list) else [reader.result]
        for value in values:
            writes = [
                row
                for row, item in enumerate(operations)
                if item.f in READ
                and item.outcome is not Outcome.FAIL
                and (item.key, item.argument) == (reader.key, value)
                and item.invoke_index < reader.complete_index
            ]
            seen.update(writes[-1:])
    found = {
        Outcome.OK: (Fate.UNREAD, Fate.SEEN),
        Outcome.INFO: (Fate.UNKNOWN, Fate.RECOVERED),
        Outcome.FAIL: (Fate.REFUSED, Fate.REFUSED),
    }
    return [
        found[item.outcome][row in seen] if item.f in READ else Fate.NO_WRITE
        for row, item in enumerate(operations)
    ]


@pytest.mark.thorough
@pytest.mark.parametrize("f", READ)
def test_fates_equal_those_of_a_direct_search(f: str):
    rng = random.Random(7)
    for _ in range(300):
        history = random_history(rng, f)
        found = fates(history, {})
        wanted = expected(history)
        if found is None:
            assert max(wanted) < Fate.SEEN
        else:
            assert found.tolist() == wanted


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("f", "checker", "name"), [("add", Set(), "lost-element"), ("enqueue", Queue(), "lost-message")]
)
def test_only_what_a_checker_calls_lost_is_lost(f: str, checker, name: str):
    rng = random.Random(8)
    losses = 0
    for _ in range(300):
        history = random_history(rng, f)
        verdict = checker.check(from_history(history, settled=True))
        found = fates(history, {checker.name: verdict})
        if found is None:
            continue
        stats = verdict.stats
        count = stats.get("lost", (stats.get("found") or {}).get(name, 0))
        assert (found == Fate.LOST).sum() == count, list(history)
        losses += count
    assert losses


@pytest.mark.parametrize("name", ["lost-write", "lost-update", "lost-element", "lost-message"])
def test_an_anomaly_may_name_no_operations(name: str):
    rng = random.Random(1)
    histories = [random_history(rng, "write") for _ in range(20)]
    history = next(item for item in histories if fates(item, {}) is not None)
    verdict = invalid([Anomaly(name=name, explanation="A replica has no copy.")])
    assert fates(history, {"durability": verdict}).tolist() == expected(history)


def test_all_messages_that_a_poll_skipped_are_lost():
    """The checker names only the first one."""
    sends = [("send", value, value) for value in range(1, 6)]
    polls = [("poll", 1, [[1, 1]]), ("poll", None, [[2, 2], [5, 5]])]
    history = History.of(
        Operation(
            process=0,
            session=0,
            f=f,
            outcome=Outcome.OK,
            argument=argument,
            result=result,
            invoke_index=2 * number,
            complete_index=2 * number + 1,
        )
        for number, (f, argument, result) in enumerate([*sends, *polls])
    )
    verdict = Log().check(from_history(history, settled=True))
    assert [item.name for item in verdict.anomalies] == ["lost-write"]
    found = fates(history, {"log": verdict})
    seen, lost = Fate.SEEN, Fate.LOST
    assert found.tolist() == [seen, seen, lost, lost, seen, Fate.NO_WRITE, Fate.NO_WRITE]


@pytest.fixture(scope="module")
def address(tmp_path_factory) -> str:
    plan = catalog.plan_of_bug(catalog.bug("rolled-back"), seed=1)
    path = tmp_path_factory.mktemp("page") / "report.html"
    write_page(simulate(replace(plan, cluster_options={"messages": True})), path)
    return path.as_uri()


@pytest.mark.thorough
def test_the_top_of_the_page_says_how_many_writes_were_lost(address):
    text = Path(address.removeprefix("file://")).read_text()
    found = re.search(r"note:</b> ([\d,]+) of ([\d,]+) acknowledged writes were lost<", text)
    lost, acknowledged = (int(number.replace(",", "")) for number in found.groups())
    assert 0 < lost < acknowledged


@pytest.mark.browser
def test_a_click_on_a_lost_write_shows_it_in_the_run(browser, address):
    browser.open(address)
    names = browser.run("return page.charts[3].rows.map(({fate}) => FATES[fate][0])")
    assert names[:2] == ["lost", "seen"]
    browser.run("page.charts[3].canvas.scrollIntoView({block: 'center'})")
    x, y, lost = browser.run(
        "const chart = page.charts[3], i = chart.rows[0].writes[0];"
        "return [chart.x(chart.time[i]) - chart.canvas.clientWidth / 2, 8 - chart.height / 2, i]"
    )
    canvas = browser.run("return page.charts[3].canvas")
    ActionChains(browser.driver).move_to_element_with_offset(canvas, x, y).click().perform()
    browser.until(f"page.details.item === {lost} && page.view.max - page.view.min < 2e5")


@pytest.mark.browser
def test_messages_are_drawn_unless_switched_off(browser, address):
    browser.open(address)
    count = "return page.messages.within(page.view)"
    assert browser.run(f"{count}.hidden") > 1000
    browser.press("n")
    browser.until("page.messages.within(page.view).found.length > 10")
    picture = "page.charts.at(-1).canvas.toDataURL()"
    browser.run(f"window.before = {picture}")
    browser.run("page.charts.at(-1).messages.input.click()")
    browser.until(f"{picture} !== window.before")
