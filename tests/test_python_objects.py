"""Classes and instances in place of names, and the project's own system, in the fixture."""

import os
import pickle
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest

from splitbrain import HarnessError, Nemesis, Role, catalog
from splitbrain.cli import from_python
from splitbrain.cli.hunt import hunt
from splitbrain.cli.keywords import check_keywords, options_by_name
from splitbrain.cli.run import run
from splitbrain.core.errors import UsageError
from splitbrain.core.verdict import valid
from splitbrain.parallel.calls.origin import origin_of
from splitbrain.pytest_plugin import Runner
from splitbrain.pytest_plugin.arguments import HuntArguments, RunArguments
from splitbrain.user_code.references import named_object, passing, share_objects

SHORT = {"nemesis": [], "time_limit": 1, "rate": 50}
Raft = type(catalog.system("raft", {}, seed=0))
Register = type(catalog.workload("register"))


class Counts:
    needs = frozenset()

    def __init__(self, name="counts", held=None):
        self.name, self.held = name, held

    def check(self, evidence):
        return valid(operations=len(evidence.history))


@pytest.fixture
def runner(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Runner(cluster="sim", store=tmp_path / "store", seed=3, folders=(tmp_path,))


@pytest.fixture
def apart(monkeypatch):
    """Gives each run a process, as on embedded hosts."""
    monkeypatch.setattr(from_python, "needs_own_program", lambda _: True)


@pytest.mark.thorough
def test_a_class_of_the_test_file_can_be_replayed(runner):
    first = runner.run(checker=Counts, **SHORT)
    assert first.result.plan.checkers == (f"{__file__}:Counts",)
    again = runner.run(replay=first.result.path)
    assert again.verdicts["counts"].stats == {"operations": len(first.history)}
    assert "cannot be replayed" not in first.explanation


@pytest.mark.thorough
@pytest.mark.usefixtures("apart")
def test_local_classes_and_instances_reach_the_process_of_the_run(runner):
    class Own(Raft):
        recovery_bound_s = 123.0

    class Load(Register):
        name = "load"

    checked = runner.run(system=Own, workload=Load(), checkers=[Counts("a"), Counts("b")], **SHORT)
    assert checked.valid, checked.explanation
    assert checked.result.label == "raft load"
    assert checked.result.evidence.facts["recovery_bound_s"] == 123.0
    assert {"a", "b"} <= checked.verdicts.keys()


@pytest.mark.slow("other cases in CI take all its branches", but=["sim"])
@pytest.mark.parametrize("cluster", ["sim", pytest.param("embedded", marks=pytest.mark.embedded)])
def test_a_subclass_of_a_reference_system_may_have_its_own_name(cluster, tmp_path):
    class Own(Raft):
        name = "own"

    runner = Runner(cluster=cluster, store=tmp_path, seed=3)
    checked = runner.run(system=Own, nodes=1, nemesis=[], time_limit=3)
    assert checked.valid, checked.explanation
    assert checked.result.label == "own register"


@pytest.mark.thorough
def test_an_instance_cannot_be_replayed_and_says_so(runner):
    first = runner.run(checker=Counts(held=threading.Lock()), **SHORT)
    assert "cannot be replayed" in " ".join(first.explanation.split())
    with pytest.raises(pytest.fail.Exception, match=r"Counts was passed as .* top level of a file"):
        runner.run(replay=first.result.path)
    with pytest.raises(HarnessError, match="or sent to another machine"):
        origin_of(first.result.plan.names())


@pytest.mark.thorough
@pytest.mark.usefixtures("apart")
def test_what_cannot_be_pickled_says_so(runner):
    with pytest.raises(pytest.fail.Exception, match=r"Counts cannot be sent to another .*lock"):
        runner.run(checker=Counts(held=threading.Lock()), **SHORT)


DECLARING = """
from splitbrain import Checker, Verdict, catalog

class Sized(Checker):
    def __init__(self, size):
        self.size = size

    def check(self, evidence):
        return Verdict.of([], size=self.size)

class Own(type(catalog.system("raft", {}, seed=0))):
    name = "own"

    def __init__(self, size):
        super().__init__()

        class Load(type(catalog.workload("register"))):
            name = "load"

        self.default_workload, self.checkers = Load, [Sized(size)]
"""


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.usefixtures("apart")
def test_what_a_system_declares_can_be_replayed_by_another_process(runner):
    Path("own.py").write_text(DECLARING)
    first = runner.run(system="own.py:Own", options={"size": 4}, **SHORT)
    again = runner.run(replay=first.result.path)
    assert again.result.label == "own load"
    assert again.verdicts["sized"].stats == {"size": 4}


def test_pickles_outlast_the_run_that_began_first():
    with ExitStack() as second_run:
        with share_objects():
            folder = second_run.enter_context(share_objects())
        name = second_run.enter_context(passing())(Counts("late"))
        assert (
            pickle.loads(Path(os.environ["_SPLITBRAIN_OBJECTS"], name).read_bytes()).name == "late"
        )
        assert (folder / name).exists()
    assert not folder.exists()
    assert "_SPLITBRAIN_OBJECTS" not in os.environ


def test_no_pickle_is_written_to_an_inherited_folder(tmp_path, monkeypatch):
    monkeypatch.setenv("_SPLITBRAIN_OBJECTS", str(tmp_path))
    with passing() as name_of:
        name_of(Counts())
        assert not any(tmp_path.iterdir())
    assert os.environ["_SPLITBRAIN_OBJECTS"] == str(tmp_path)


@pytest.mark.parametrize("flaw", ["another owner", "writable", "link"])
def test_no_pickle_is_loaded_that_another_user_could_have_written(tmp_path, monkeypatch, flaw):
    folder = tmp_path / "objects"
    folder.mkdir(mode=0o700)
    (folder / "in-python:Seven").write_bytes(pickle.dumps(7))
    monkeypatch.setenv("_SPLITBRAIN_OBJECTS", str(folder))
    assert named_object("in-python:Seven") == 7

    if flaw == "another owner":
        monkeypatch.setattr(os, "geteuid", lambda: folder.stat().st_uid + 1)
    elif flaw == "writable":
        folder.chmod(0o1777)
    else:
        folder.symlink_to(folder.rename(tmp_path / "elsewhere"))
    with pytest.raises(UsageError, match="Seven was passed as an instance"):
        named_object("in-python:Seven")


def test_roles_take_classes_and_instances():
    first, second = Raft(), Raft()

    class Own(Raft):
        roles = {"a": Role(1, first), "b": Role(1, second), "c": Role(1, Raft)}  # noqa: RUF012

    with passing() as name_of:
        system = catalog.system(name_of(Own), {}, seed=0)
    assert system.parts["a"] is first
    assert system.parts["b"] is second
    assert system.roles["c"].system == catalog.SYSTEMS["raft"].reference


def test_the_options_of_an_instance_are_not_dropped(runner):
    with pytest.raises(pytest.fail.Exception, match="is an instance, and takes no 'size'"):
        runner.run(system=Raft(), options={"size": 3})


def test_a_class_can_aim_at_a_role():
    class End:
        pass

    with passing() as name_of:
        _, given = check_keywords(hunt, {"nemeses": {End: "db", "kill": None}}, name_of)
    assert given == {"--nemesis": ("in-python:End@db", "kill")}


@pytest.mark.thorough
def test_the_system_of_the_project_is_the_default(runner):
    Path("pyproject.toml").write_text(
        '[tool.splitbrain]\nsystem = "store"\nworkload = "register"\ntest-count = 9\n'
        "[tool.splitbrain.run]\nnodes = 3\nparameter = {cas = 0, ops_per_key = 5}\n"
    )
    (result,) = runner.run(parameters={"ops_per_key": 7}, **SHORT).results
    plan = result.plan
    assert (plan.system, plan.workload, plan.node_count) == ("store", "register", 3)
    assert plan.parameters == {"cas": 0, "ops_per_key": 7}
    plan = runner.run(system="raft", **SHORT).result.plan
    assert (plan.system, plan.node_count, plan.parameters) == ("raft", 5, {})


def test_no_other_system_is_tested_in_place_of_that_of_the_project(runner, monkeypatch):
    Path("splitbrain.toml").write_text('system = "orders.py"')
    with pytest.raises(pytest.fail.Exception, match=r"there is no file orders\.py"):
        runner.hunt(duration=1)
    Path("tests").mkdir()
    monkeypatch.chdir("tests")
    with pytest.raises(pytest.fail.Exception, match="run pytest there, or pass system="):
        runner.run()


@pytest.mark.parametrize(("command", "typed"), [(run, RunArguments), (hunt, HuntArguments)])
def test_the_typed_arguments_are_the_options(command, typed):
    names = options_by_name(command).keys() - {"for", "limit_s", "shows_coverage"}
    assert typed.__optional_keys__ == names


def test_two_checkers_of_one_name_get_advice(runner):
    with pytest.raises(pytest.fail.Exception, match="give it a different `name`"):
        runner.run(checker=[Counts(), Counts()], **SHORT)


def test_a_file_with_relative_imports_gets_advice_that_works(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    Path("box_office/faults").mkdir(parents=True)
    Path("box_office/__init__.py").write_text("from splitbrain import Linearizable, Stats")
    Path("box_office/faults/own.py").write_text("from .. import Stats")
    with pytest.raises(HarnessError, match=r"module: box_office\.faults\.own:CLASS"):
        catalog.checker("box_office/faults/own.py:Stats", {})
    assert catalog.checker("box_office.faults.own:Stats", {}).name == "stats"


@pytest.mark.thorough
def test_a_nemesis_knows_the_address_of_each_node(runner):
    seen = {}

    class Looks(Nemesis):
        def inject(self, testbed, resolved):
            seen.update(testbed.addresses)

    runner.run(nemesis=Looks, nodes=3, time_limit=10, rate=5)
    assert sorted(seen) == ["n1", "n2", "n3"]
