"""How a block ends, and what its stored run shows, replays and shrinks to."""

import re
from dataclasses import replace

import pytest
from msgspec import structs

from splitbrain import Status, fault_lives
from splitbrain.cli.trust import needing_trust
from splitbrain.core.run import Plan
from splitbrain.core.scenario import Inject
from splitbrain.core.script import (
    Answer,
    AwaitLeader,
    Call,
    ClusterDescription,
    RunCommand,
    Script,
    Send,
    SourceLine,
)
from splitbrain.engine.controller.script.stored_script import StoredScript
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.formats.checking.check import show_path
from splitbrain.pytest_plugin import Runner
from splitbrain.runs.simulate import simulate
from splitbrain.shrinking.excerpts import Candidate, excerpts_of
from splitbrain.shrinking.stored_run import shrink

LINE = SourceLine("test_it.py", 1, "")


def read_from_deposed_leader(cluster):
    with cluster.clock("all", offset_s=5):
        cluster.leader()
    old = cluster.leader()
    with cluster.partition(old):
        new = cluster.wait_for_leader(other_than=old)
        cluster.client(new).write("k", 1)  # <b>
        cluster.client(old).read("k")


@pytest.fixture(scope="module")
def stale(tmp_path_factory):
    runner = Runner(cluster="sim", store=tmp_path_factory.mktemp("store"), seed=1)
    with runner.start(bug="stale-read", nodes=3, load=False, expect="stale-read") as cluster:
        read_from_deposed_leader(cluster)
    return cluster.result


@pytest.mark.thorough
def test_the_story_and_the_page_show_the_lines_of_the_test(stale):
    first = read_from_deposed_leader.__code__.co_firstlineno
    story = " ".join(stale.explanation.split())
    assert re.search(rf"was cut off from n. and n. \(test_stored_steps.py:{first + 4}\)", story)
    assert f"with null, not 1 (test_stored_steps.py:{first + 7})" in story
    assert "old = cluster.leader()" in stale.report

    (page,) = stale.result.path.glob("*.html")
    assert f"test_stored_steps.py:{first + 6}" in page.read_text()
    assert "# &lt;b&gt;" in page.read_text()


@pytest.mark.thorough
def test_an_event_has_one_time_on_the_page(stale):
    page = (stale.result.path / "report.html").read_text()
    story = re.findall(r'"step-\w+"><td>([\d.]+ s)</td><td>[^<]*\((\S+\.py:\d+)\)<', page)
    steps = [
        (time, f"test_stored_steps.py:{number}")
        for number, time in re.findall(r"<small>line (\d+) · ([\d.]+ s)<", page)
    ]
    cut, _write, read = list(dict.fromkeys(story))[-3:]
    assert set(story) <= set(steps)

    healed_at, _ = steps[-1]
    assert f"partition from {cut[0].removesuffix(' s')} to {healed_at}<" in page
    assert f'text-anchor="end">{read[0]}</text>' in page


@pytest.mark.browser
def test_the_chart_includes_the_faults_before_the_first_operation(stale, browser):
    browser.open((stale.result.path / "report.html").as_uri())
    view, faults, first_us = browser.run(
        "return [page.whole, page.run.faults, page.operations.begin[0]]"
    )
    assert view["min"] < faults[0]["from"] <= faults[-1]["from"] < first_us


@pytest.mark.thorough
def test_a_replay_is_the_same_run(stale, runner):
    assert runner.run(replay=stale.result.path).result.trace_hash == stale.result.trace_hash


@pytest.mark.thorough
def test_a_replay_with_another_leader_finds_the_same_anomaly(stale):
    victims = set()
    for seed in range(5):
        result = simulate(replace(stale.result.plan, seed=seed))
        assert result.verdicts["linearizable"].status is Status.INVALID
        victims.add(fault_lives(result.evidence.faults)[-1].nodes)
    assert len(victims) > 1


@pytest.mark.thorough
def test_a_replay_whose_step_fails_is_unknown(stale):
    plan = stale.result.plan
    impossible = Call(AwaitLeader(1.0, ("n1", "n2", "n3")), LINE)
    script = structs.replace(plan.script, calls=(impossible, *plan.script.calls))
    result = simulate(replace(plan, script=script, bug=None, options={}))
    assert result.status is Status.UNKNOWN
    assert "the step at test_it.py:1 failed in this replay" in result.rules[-1].text


@pytest.mark.thorough
def test_shrinking_drops_the_needless_fault(stale, tmp_path):
    shrunk = shrink(stale.result.path, store=tmp_path, monitor=NullMonitor())
    assert shrunk.result.schedule.kinds == ("partition",)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("faults", "status"),
    [({"partition-1"}, Status.INVALID), ({"clock-1"}, Status.VALID), (set(), Status.VALID)],
)
def test_excerpts_for_real_nodes_keep_the_other_steps(stale, faults, status):
    plan = excerpts_of(stale.result.plan, stale.result).plan_of(Candidate(frozenset(faults)))
    result = simulate(plan)
    assert {life.id for life in fault_lives(result.evidence.faults)} == faults
    assert result.status is status, result.rules


@pytest.mark.thorough
def test_an_invalid_run_fails_the_test(start):
    with pytest.raises(AssertionError, match=r"^invalid: stale-read"):  # noqa: SIM117
        with start(bug="stale-read") as cluster:
            read_from_deposed_leader(cluster)
    assert "stale-read" in cluster.result.anomalies


@pytest.mark.thorough
@pytest.mark.parametrize(("bug", "verdict"), [(None, "valid"), ("stale-read", "invalid")])
def test_an_expected_anomaly_must_show(start, bug, verdict):
    message = f"expected lost-write, but the run is {verdict}"
    block = start(bug=bug, expect="lost-write")
    with pytest.raises(pytest.fail.Exception, match=message), block as cluster:
        read_from_deposed_leader(cluster)


@pytest.mark.thorough
def test_a_misspelt_anomaly_gets_a_suggestion(start):
    message = r"expected stale_read \(did you mean stale-read\?\), but the run is"
    with pytest.raises(pytest.fail.Exception, match=message), start(expect="stale_read") as cluster:
        cluster.leader()


@pytest.mark.thorough
@pytest.mark.parametrize("error", [AssertionError("too few apples"), KeyboardInterrupt()])
def test_an_exception_leaves_no_fault_and_a_run_that_is_not_valid(start, runner, error):
    with pytest.raises(type(error)) as raised, start() as cluster:  # noqa: PT012
        cluster.partition("n1")
        raise error

    assert raised.value is error
    stored = show_path(runner.store / "latest")
    assert stored.status is Status.UNKNOWN
    assert [life.is_healed for life in fault_lives(stored.evidence.faults)] == [True]
    assert len(stored.evidence.history) > 0
    assert list(stored.path.glob("*.html"))
    if isinstance(error, AssertionError):
        assert "splitbrain show" in error.__notes__[0]
        assert "too few apples" in cluster.result.explanation.splitlines()[0]


@pytest.mark.thorough
def test_a_skip_hides_no_anomaly(start):
    with pytest.raises(BaseException, match="stale-read") as raised:  # noqa: PT012, SIM117
        with start(bug="stale-read") as cluster:
            read_from_deposed_leader(cluster)
            pytest.skip("never mind")
    assert raised.type is AssertionError


def test_nodes_swap_their_parts_but_keys_stay():
    calls = (
        Call(AwaitLeader(1.0), LINE, nodes=("n1",)),
        Call(Inject("cut", "partition", ["n1"], {"grudge": {"n2": ["n3"]}}), LINE),
        Call(Send(1, "n2", 0, "read", key="n1"), LINE),
    )
    nodes = ("n1", "n2", "n3")
    source = StoredScript(Script(test="", calls=calls))
    source.begin(
        ClusterDescription(nodes=nodes, client_nodes=nodes, roles={}, recovery_bound_s=1, pace=1)
    )

    source.next_call(None)
    source.answer(Answer(nodes=("n2",)))
    assert source.next_call(None).step == Inject(
        "cut", "partition", ["n2"], {"grudge": {"n1": ["n3"]}}
    )
    source.answer(Answer())
    assert source.next_call(None).step == Send(1, "n1", 0, "read", key="n1")


def test_commands_and_nemeses_in_a_foreign_script_need_trust():
    steps = (Inject("a", "kill"), Inject("b", "mine.py:Mine"), RunCommand("n1", ("reboot",), 1.0))
    script = Script(test="", calls=tuple(Call(step, LINE) for step in steps))
    plan = Plan(system="raft", workload="register", script=script)
    assert list(needing_trust([plan])) == ["mine.py:Mine", "the command reboot"]
