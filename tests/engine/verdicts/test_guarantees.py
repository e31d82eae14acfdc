"""The level that a workload is checked for follows from the system's settings."""

import io
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console

from splitbrain import Guarantee, Linearizable, System, Workload, catalog
from splitbrain.core.errors import ContractError
from splitbrain.core.guarantee import UNPROMISED_CHECKERS_FACT, CheckedLevel
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status
from splitbrain.engine.report.exports.as_json import result_as_json
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.report.page import PAGE
from splitbrain.engine.report.terminal.console import show_result
from splitbrain.formats.checking.check import CheckOptions, check_path, export_history, show_path
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.prepare import prepare

PLAN = Plan(system=f"{__file__}:Database", workload="list-append", node_count=1)
STRICT = "strict-serializable"


class Database:
    """Promises what its option says, and for queues what a fact says."""

    name = "database"
    facts = {"queue": "fifo-queue"}  # noqa: RUF012

    def __init__(self, *, isolation: str = "") -> None:
        self._isolation = isolation

    def guarantee(self, workload, topology):
        if self._isolation == "a text":
            return "eventual"
        if workload not in ("list-append", "bank", "register") or not self._isolation:
            return None
        level = None if self._isolation == "none" else self._isolation
        return Guarantee(level, f"isolation={self._isolation}")

    def install(self, host, topology):
        pass

    def daemons(self, node, topology):
        return []

    def client(self, vocabulary, topology):
        return lambda: None


def checked(workload: str, isolation: str = "", **parameters: Value) -> tuple[object, str]:
    """Return the level that the workload's own checker got, and what the report says of it."""
    options: dict[str, Value] = {"isolation": isolation} if isolation else {}
    ready = prepare(replace(PLAN, workload=workload, options=options, parameters=parameters))
    first = dict(ready.checkers[0].parameters())
    level = CheckedLevel.from_facts(ready.experiment.facts)
    return next(iter(first.values()), None), "" if level is None else level.text


def test_a_system_says_what_it_promises_and_why() -> None:
    assert checked("list-append", "snapshot-isolation") == (
        "snapshot-isolation",
        "checked for snapshot isolation, as `isolation=snapshot-isolation` promises",
    )


def test_a_level_that_the_user_names_counts() -> None:
    assert checked("list-append", "snapshot-isolation", consistency="serializable") == (
        "serializable",
        "checked for serializability, as `consistency=serializable` asks",
    )


def test_a_system_that_says_nothing_keeps_the_default() -> None:
    assert checked("list-append") == (STRICT, "checked for strict serializability, by default")
    assert checked("set") == ("linearizable", "checked for linearizability, by default")


def test_a_fact_named_after_the_workload_is_a_promise_as_well() -> None:
    assert checked("queue") == ("fifo-queue", "checked for FIFO queues, as the system promises")
    assert checked("queue", model="total-queue")[0] == "total-queue"
    assert checked("queue", model=None)[0] == "fifo-queue"


class Store(System):
    def __init__(self, *, levels: dict[str, str]) -> None:
        self.consistency_levels = levels

    daemons, client = Database.daemons, Database.client


class KnowsOnlySessions(Store):
    def guarantee(self, workload, topology):
        return {"sessions": None}[workload]


class Sessions(Workload):
    vocabulary = catalog.workload("sessions").vocabulary

    async def process(self, client):
        await client.call("read", 1)

    def checkers(self, load):
        return [Linearizable()]


def demanded(levels: Value, workload: str, system: str = "Store") -> str | None:
    """Return the level whose anomalies count, or None if none do."""
    plan = replace(PLAN, system=f"{__file__}:{system}", options={"levels": levels})
    facts = prepare(replace(plan, workload=workload)).experiment.facts
    level = CheckedLevel.from_facts(facts)
    return None if UNPROMISED_CHECKERS_FACT in facts else level.level if level else "its only level"


@pytest.mark.parametrize(
    ("levels", "workload", "expected"),
    [
        ({"register": "eventual"}, "deletions", None),
        ({"register": "eventual", "deletions": "eventual"}, "deletions", None),
        ({"register": "eventual"}, "causal-chains", None),
        ({"register": "eventual"}, "quorum-register", "eventual"),
        ({"register": "eventual"}, "set", "linearizable"),
        ({"register": "eventual"}, f"{__file__}:Sessions", "its only level"),
        ({"register": "eventual", "sessions": "causal"}, "sessions", "causal"),
        ({"register": "sequential"}, "sessions", "sequential"),
        ({"register": "sequential"}, "deletions", None),
        ({"register": "regular"}, "sessions", None),
        ({"register": "regular"}, "deletions", "its only level"),
        ({"register": "linearizable", "quorum-register": "eventual"}, "sessions", "sequential"),
        ({"quorum-register": "eventual"}, "register", "eventual"),
        ({"sessions": "causal"}, "deletions", None),
        ({"counter": "eventual"}, "monotonic", None),
    ],
)
def test_a_weak_promise_applies_to_its_data_type(levels, workload, expected) -> None:
    assert demanded(levels, workload) == expected


def test_a_system_need_not_know_workloads_that_are_not_run() -> None:
    assert demanded({}, "sessions", "KnowsOnlySessions") == "sequential"


def test_an_entry_that_would_be_ignored_is_refused_for_its_workload() -> None:
    assert demanded({"deletions": "eventual"}, "register") == "linearizable"
    with pytest.raises(ContractError, match="'deletions': it has no levels; remove the entry"):
        demanded({"deletions": "eventual"}, "deletions")


STALE = """
from splitbrain import Guarantee
from splitbrain.system_under_test.reference.raft.system import RaftSystem


class Modest(RaftSystem):
    def guarantee(self, workload, topology):
        return Guarantee(None, "reads=any")


class Ordered(RaftSystem):
    def guarantee(self, workload, topology):
        return Guarantee("linearizable-writes")
"""


def with_stale_reads(tmp_path: Path, name: str, **changes: Any) -> RunResult:
    (tmp_path / "modest.py").write_text(STALE)
    plan = catalog.plan_of_bug(catalog.bug("stale-read"), seed=1, cluster="sim")
    plan = replace(plan, system=f"{tmp_path}/modest.py:{name}", **changes)
    return execute(plan, store=tmp_path, monitor=NullMonitor())


@pytest.mark.thorough
def test_what_is_not_promised_is_shown_and_does_not_count(tmp_path: Path) -> None:
    result = with_stale_reads(tmp_path, "Modest")
    assert result.status is Status.UNKNOWN
    assert "raft with reads=any does not promise what the workload" in result.warnings[0]
    assert (
        "does not count without --checker linearizable"
        in result.verdicts["linearizable"].reasons[0]
    )
    again = check_path(result.path, CheckOptions())
    assert (again.status, again.warnings) == (Status.UNKNOWN, result.warnings)
    assert (
        check_path(result.path, CheckOptions(checkers=("linearizable",))).status is Status.INVALID
    )


@pytest.mark.thorough
def test_what_is_not_promised_and_holds_is_valid(tmp_path: Path) -> None:
    assert with_stale_reads(tmp_path, "Modest", bug=None, options={}).valid


@pytest.mark.slow("other cases in CI take all its branches", but=["asked0"])
@pytest.mark.parametrize(
    "asked", [{"checkers": ("linearizable",)}, {"parameters": {"consistency": "linearizable"}}]
)
def test_what_is_not_promised_counts_if_the_user_names_it(tmp_path: Path, asked: Any) -> None:
    assert with_stale_reads(tmp_path, "Modest", **asked).status is Status.INVALID


@pytest.mark.thorough
def test_stale_reads_leave_writes_linearizable(tmp_path: Path) -> None:
    result = with_stale_reads(tmp_path, "Ordered", parameters={})
    assert result.valid
    assert result.verdicts["staleness"].stats["stale_reads"]
    assert result.verdicts["linearizable-writes"].stats["compare_and_sets"]


def test_a_level_that_the_workload_does_not_know_is_the_systems_mistake() -> None:
    with pytest.raises(ContractError, match=r"database promises 'weak' to the workload 'register'"):
        checked("register", "weak")


def test_a_promise_of_another_type_is_the_systems_mistake() -> None:
    with pytest.raises(ContractError, match=r"returned 'eventual', but must return a Guarantee"):
        checked("register", "a text")


@pytest.mark.parametrize("level", ["linearizable", "sequential", "eventual"])
def test_registers_are_judged_by_the_checker_of_the_level(level: str) -> None:
    options: dict[str, Value] = {"isolation": level}
    ready = prepare(replace(PLAN, workload="register", options=options))
    names = {"linearizable": "linearizable", "sequential": "sequential", "eventual": "staleness"}
    assert ready.checkers[0].name == names[level]


def test_reports_name_the_level(tmp_path: Path) -> None:
    plan = Plan(
        system="raft", workload="queue", cluster="sim", node_count=3, time_limit_s=3.0, rate_hz=50.0
    )
    result = execute(plan, store=tmp_path, monitor=NullMonitor())
    text = "checked for FIFO queues, as the system promises"
    assert result_as_json(result)["guarantee"] == {
        "level": "fifo-queue",
        "source": "system",
        "setting": None,
        "text": text,
    }
    assert text in (result.path / PAGE).read_text()
    console = Console(width=200, record=True, file=io.StringIO())
    show_result(console, show_path(result.path))
    assert text in console.export_text()


@pytest.mark.thorough
def test_judging_a_run_anew_for_another_level_names_that_one(tmp_path: Path) -> None:
    plan = Plan(
        system="raft",
        workload="list-append",
        cluster="sim",
        node_count=3,
        time_limit_s=3.0,
        rate_hz=50.0,
    )
    path = execute(plan, store=tmp_path, monitor=NullMonitor()).path

    def level(question: CheckOptions) -> str | None:
        found = CheckedLevel.from_facts(check_path(path, question).evidence.facts)
        return None if found is None else found.text

    assert level(CheckOptions()) == "checked for strict serializability, by default"
    asked = "checked for read committed, as `consistency=read-committed` asks"
    assert level(CheckOptions(consistency="read-committed")) == asked
    assert level(CheckOptions(checkers=("stats",))) is None


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("system", "workload", "level", "checker", "parameter"),
    [
        ("raft", "list-append", "read-committed", "list-append", "consistency"),
        ("raft", "set", "eventual", "set", "consistency"),
        ("raft", "register", "sequential", "sequential", None),
    ],
)
def test_an_exported_history_is_checked_for_the_level_of_its_run(
    system: str, workload: str, level: str, checker: str, parameter: str | None, tmp_path: Path
) -> None:
    plan = Plan(
        system=system,
        workload=workload,
        cluster="sim",
        node_count=3,
        time_limit_s=3.0,
        rate_hz=50.0,
        parameters={"consistency": level},
    )
    path = execute(plan, store=tmp_path, monitor=NullMonitor()).path
    export_history(path, tmp_path / "history.parquet")
    result = check_path(tmp_path / "history.parquet", CheckOptions())
    assert [*result.verdicts] == [checker]
    assert CheckedLevel.from_facts(result.evidence.facts).level == level
    assert result.valid
