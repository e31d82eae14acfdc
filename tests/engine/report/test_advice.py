"""Each unknown run gets advice, and that leads to a place which answers it."""

import pytest

from splitbrain import Checker, Verdict
from splitbrain.catalog import CHECKERS
from splitbrain.cli.manual import find_page
from splitbrain.core.rules import Action, Rule, Stage
from splitbrain.engine.report import next_steps
from splitbrain.pytest_plugin import Runner


class Undecided(Checker):
    name = "mine"

    def check(self, evidence):
        return Verdict.unknown("there was no tea")


def test_each_rule_that_makes_a_run_unknown_has_advice():
    without = {
        rule
        for rule in Rule
        if rule.value.action in (Action.DOUBT, Action.WITHDRAW)
        and rule.value.stage not in (Stage.FILE, Stage.HUNT)
        and rule not in next_steps._CHANGES
    }
    assert without == {Rule.NOT_CHECKED, Rule.UNDECIDED}  # whose advice depends on the checker


def test_the_page_for_a_checker_describes_it():
    for name in CHECKERS:
        assert name in find_page(f"checkers/{name}").read_text(), name


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("arguments", "advice"),
    [
        ({"objective": {"max_failed": 10**6}}, "`splitbrain manual checkers/availability`"),
        ({"checker": Undecided}, "see what mine needs"),
    ],
)
def test_a_checker_that_cannot_decide_is_named_in_the_advice(tmp_path, arguments, advice):
    runner = Runner(cluster="sim", store=tmp_path, seed=1)
    run = runner.run(system="raft", nodes=3, nemesis="none", time_limit=2, **arguments)
    (change,) = next_steps.changes_to_try(run.result)
    assert advice in change
