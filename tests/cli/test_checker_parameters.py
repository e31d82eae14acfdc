"""A user's checker gets `--parameter`, and keeps its parameters when a run is checked again."""

import pytest

from splitbrain import Anomaly, Checker, Verdict
from splitbrain.core.errors import UsageError
from splitbrain.core.verdict import Status
from splitbrain.engine.verdicts.options import CheckOptions
from splitbrain.formats.checking.check import check_path, require_options
from splitbrain.pytest_plugin import Runner

pytestmark = pytest.mark.thorough


class Budget(Checker):
    relies_on_final_reads = False

    def __init__(self, limit=10**6):
        self.limit = limit

    def check(self, evidence):
        anomaly = Anomaly(name="over-budget", explanation="too many operations")
        return Verdict.of([anomaly] if len(evidence.history) > self.limit else [])


class WithoutDefault(Budget):
    def __init__(self, limit):
        self.limit = limit


class Converting(Budget):
    def __init__(self, limit=10**6):
        self.limit = 2 * limit


@pytest.fixture
def runner(tmp_path):
    return Runner(cluster="sim", store=tmp_path, seed=3)


def run(runner, checker, **parameters):
    load = {"nodes": 1, "nemesis": [], "time_limit": 1}
    return runner.run(checker=checker, parameters=parameters, **load).result


def check_again(result, checker_class, **parameters):
    name = f"{__file__}:{checker_class.__name__}"
    options = CheckOptions(checkers=(name,), parameters=parameters)
    require_options(options)
    return check_path(result.path, options)


@pytest.mark.parametrize("checker_class", [Budget, WithoutDefault])
def test_check_uses_the_stored_parameters_and_names_another_verdict(runner, checker_class):
    result = run(runner, checker_class(limit=1))
    same = check_again(result, checker_class)
    assert same.status is Status.INVALID
    assert "stored verdict" not in str(same.warnings)

    relaxed = check_again(result, checker_class, limit=10**6)
    assert relaxed.valid
    expected = f"the stored verdict is invalid, not valid: {checker_class.name} was invalid"
    assert relaxed.warnings[0] == expected


def test_a_converted_argument_is_not_converted_twice(runner):
    result = run(runner, Converting(limit=1))
    with pytest.raises(UsageError, match="changes its argument limit"):
        check_again(result, Converting)
    assert check_again(result, Converting, limit=1).status is Status.INVALID


def test_a_run_passes_parameters_to_the_checker_and_can_be_replayed(runner):
    result = run(runner, Budget, limit=1, ops_per_key=10)
    assert result.status is Status.INVALID
    assert runner.run(replay=result.path).result.status is Status.INVALID
    with pytest.raises(pytest.fail.Exception, match="limt"):
        run(runner, Budget, limt=1)
