"""The workload `topics`: who subscribes, who publishes, and what its runs come to."""

import json
import re
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command
from splitbrain.core.errors import UsageError
from splitbrain.core.operation import Outcome
from splitbrain.core.run import Plan
from splitbrain.core.workload import Load
from splitbrain.generators import perfect, simulate
from splitbrain.runs.simulate import simulate as simulate_run
from splitbrain.system_under_test.reference.pubsub.system import PubSubSystem
from splitbrain.workloads.topics import Topics

REPOSITORY = Path(__file__).parents[2]


def load(concurrency: int = 10, **params: object) -> Load:
    nodes = ("n1", "n2", "n3")
    given = json.loads(json.dumps(params))
    return Load(seed=3, nodes=nodes, concurrency=concurrency, time_limit_s=30.0, params=given)


@pytest.mark.thorough
def test_half_of_the_workers_subscribe_one_filter_at_a_time_and_the_others_publish() -> None:
    done = simulate(Topics().main(load()), workers=10, seed=1, answer=perfect).operations
    subscribed: dict[int, str] = {}
    kinds = set()
    published = []
    for operation in done:
        if operation.f == "subscribe":
            assert operation.process not in subscribed
            subscribed[operation.process] = str(operation.key)
            kinds.add(re.sub(r"\d", "1", str(operation.key).split("/")[0] + str(operation.key)[-1]))
        elif operation.f == "unsubscribe":
            assert subscribed.pop(operation.process) == operation.key
        elif operation.f == "publish":
            published.append((operation.key, operation.argument))
            assert operation.process >= 5
    assert len(kinds) == 3  # t/1/1 and t/+/1 end alike
    assert set(subscribed) <= set(range(5))
    assert len(published) == len(set(published)) > 1000


def test_parameters_that_leave_no_publisher_are_refused() -> None:
    with pytest.raises(UsageError, match="1 workers cannot both subscribe and publish"):
        Topics().setup(load(concurrency=1))
    with pytest.raises(UsageError, match="kinds"):
        Topics().setup(load(kinds=["most"]))


@pytest.mark.thorough
def test_a_simulated_run_loses_nothing_under_faults() -> None:
    plan = Plan(
        system="pubsub",
        workload="topics",
        nemeses=("partition", "kill"),
        cluster="sim",
        node_count=5,
        time_limit_s=10.0,
        concurrency=10,
        rate_hz=60.0,
        seed=11,
    )
    result = simulate_run(plan)
    assert result.status.value == "valid", result.verdicts
    stats = result.verdicts["delivery"].stats
    assert stats["missing"] == 0
    assert isinstance(stats["delivered"], int)
    assert stats["delivered"] > 100
    again = simulate_run(plan)
    assert again.trace_hash == result.trace_hash


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"speed": 1}, "pubsub has no option 'speed'"),
        ({"window": 0}, "window must be an integer, 1 or more"),
        ({"bugs": ["x"]}, "pubsub has no bug"),
    ],
)
def test_an_option_that_cannot_be_used_is_one_line(options: dict[str, object], reason: str) -> None:
    with pytest.raises(UsageError) as raised:
        PubSubSystem(**json.loads(json.dumps(options)))
    assert reason in str(raised.value)


def test_the_history_in_the_documentation_is_judged(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    text = (REPOSITORY / "system_under_test/reference/pubsub/README.md").read_text()
    (example,) = re.findall(r'^```\n(\{"splitbrain".*?)```', text, re.MULTILINE | re.DOTALL)
    lines = example.splitlines()
    path = tmp_path / "broker.jsonl"
    path.write_text("\n".join(lines) + "\n")
    assert run_command(["check", str(path)]) == 0
    assert "delivery" in capsys.readouterr().out
    path.write_text("\n".join(lines[:-2]) + "\n")
    assert run_command(["check", str(path)]) == 1
    assert "lost-message" in capsys.readouterr().out


@pytest.mark.thorough
def test_operations_are_ok_in_a_calm_world() -> None:
    plan = Plan(system="pubsub", workload="topics", cluster="sim", time_limit_s=5.0, seed=2)
    result = simulate_run(plan)
    assert result.evidence.history is not None
    assert {operation.outcome for operation in result.evidence.history} == {Outcome.OK}
