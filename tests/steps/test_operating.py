"""A test operates the cluster: what needs no hosts."""

from dataclasses import replace

import msgspec
import pytest

from splitbrain import DaemonSpec, UsageError
from splitbrain.checkers.every_run.expected_exits import blank_expected_exits
from splitbrain.checkers.every_run.log_patterns import DEFECT_EXIT_MARKS
from splitbrain.cli.trust import needing_trust
from splitbrain.core.crash_states import Layout, RestoreImage
from splitbrain.core.evidence import Log
from splitbrain.core.log_marks import ACTION_MARK, EXPECTED_EXIT_MARK
from splitbrain.core.operating import Parcel, PutFile, SpecChange, StartNodes
from splitbrain.core.run import Plan
from splitbrain.core.script import (
    Call,
    PauseLoad,
    ResumeLoad,
    Script,
    SourceLine,
    read_stopped_nodes,
)
from splitbrain.core.spec_changes import apply_changes, collect_changes, encode_spec
from splitbrain.engine.controller.script.node_setup import list_withheld

SPEC = DaemonSpec(name="db", argv=("/db", "-a", "1"), env={"A": "1"}, ready=lambda host: True)


def store_changes(configure):
    changes = collect_changes(configure, "n1", [encode_spec(SPEC)])
    return msgspec.json.decode(msgspec.json.encode(changes), type=tuple[SpecChange, ...])


@pytest.mark.parametrize(
    "change",
    [
        lambda spec: spec,
        lambda spec: spec.with_arguments("-a", "2").with_env(B="2"),
        lambda spec: replace(spec, argv=("/db",), env={}),
        lambda spec: replace(spec, argv=("/usr/bin/nice", *spec.argv), ready=None),
        lambda spec: replace(spec, data_dirs=("/x",), ready_port=1, restarts=True),
    ],
)
def test_a_stored_change_gives_what_the_function_gave(change):
    changes = store_changes(lambda node, spec: change(spec))
    assert apply_changes([SPEC], changes) == [change(SPEC)]


def test_a_change_follows_another_program_or_says_that_it_cannot():
    changes = store_changes(lambda node, spec: replace(spec, argv=(spec.argv[0], "-b")))
    (upgraded,) = apply_changes([replace(SPEC, argv=("/new", "-a", "1"))], changes)
    assert upgraded.argv == ("/new", "-b")
    with pytest.raises(UsageError, match="does not fit"):
        apply_changes([replace(SPEC, argv=("/new", "-a", "1", "-c"))], changes)


@pytest.mark.parametrize(
    ("configure", "message"),
    [
        (lambda node, spec: None, "return a DaemonSpec"),
        (lambda node, spec: spec.with_arguments(5), "`argv` of the daemon db"),
        (lambda node, spec: replace(spec, argv="/db -a"), "`argv` of the daemon db"),
        (lambda node, spec: replace(spec, ready=print), "another `name` or `ready`"),
    ],
)
def test_a_wrong_change_is_refused(configure, message):
    with pytest.raises(UsageError, match=message):
        store_changes(configure)


def test_only_the_expected_exit_is_hidden():
    defect = next(iter(DEFECT_EXIT_MARKS.values()))
    before = [ACTION_MARK, "panic: real"]
    expected = [ACTION_MARK, "panic: bad flag", EXPECTED_EXIT_MARK]
    after = ["panic: later", ACTION_MARK, defect, EXPECTED_EXIT_MARK]
    log = Log(node="n1", daemon="db", text="\n".join([*before, *expected, *after]))
    assert blank_expected_exits(log).text.split("\n") == [*before, "", "", "", *after]


def test_files_and_changes_of_a_stored_test_need_trust():
    change = {"n1": (SpecChange("db", env={"LD_PRELOAD": "/x"}),)}
    line = SourceLine("t.py", 1, "")
    image = RestoreImage(crash="a kill", is_power_cut=False, images={}, layout=Layout())
    steps = (PutFile("n1", "/etc/x", Parcel(b"x")), StartNodes(change), image)
    scripts = [Script(test="t", calls=(Call(step, line),)) for step in steps]
    for script in (*scripts, Script(test="t", changes=change)):
        assert [
            *needing_trust(
                [
                    Plan(
                        cluster="embedded",
                        system="raft",
                        workload="register",
                        seed=0,
                        script=script,
                    )
                ]
            )
        ]


@pytest.mark.thorough
def test_a_node_stopped_for_good_is_neither_started_nor_accused(splitbrain):
    with splitbrain.start(system="raft", nodes=3, cluster="sim") as cluster:
        cluster.stop("n3", for_good=True).heal()
        cluster.wait_for_operations(20)
        assert not cluster.client("n3", stay=True).read("k").is_ok
    evidence = cluster.result.result.evidence
    assert read_stopped_nodes(evidence.facts) == ["n3"]
    final = [op for op in evidence.history if op.start_ns >= evidence.phase_start_ns("final")]
    assert {op.node for op in final if op.took_effect} <= {"n1", "n2"}
    assert any(op.took_effect for op in final)
    assert splitbrain.run(replay=cluster.result.result.path).valid


@pytest.mark.thorough
def test_a_lost_majority_is_not_accused(splitbrain):
    with pytest.raises(AssertionError, match="left n2, n3 stopped"):  # noqa: PT012, SIM117
        with splitbrain.start(system="raft", nodes=3, cluster="sim") as cluster:
            cluster.wait_for_operations(20)
            cluster.kill("n2", "n3", for_good=True)
    assert not cluster.result.anomalies


@pytest.mark.thorough
def test_start_ends_the_faults_of_only_its_nodes(splitbrain):
    with splitbrain.start(system="raft", nodes=3, cluster="sim", load=False) as cluster:
        cluster.stop("n1", for_good=True)
        cluster.kill("n2", "n3")
        cluster.start("n1", "n2")
        values = iter(range(1000))
        cluster.wait_until(lambda: cluster.client("n1").write("k", next(values)))
        assert not cluster.client("n3", stay=True).read("k").is_ok


@pytest.mark.thorough
def test_the_simulator_refuses_what_it_lacks(splitbrain):
    with splitbrain.start(system="raft", cluster="sim") as cluster:
        for step in (
            lambda: cluster.host("n1").get("/etc/hosts"),
            lambda: cluster.daemons("n1"),
            lambda: cluster.run("n1", "true", wait=False),
            lambda: cluster.signal("n1", "SIGHUP"),
            lambda: cluster.start("n1", configure=lambda node, spec: spec),
            cluster.start,
        ):
            with pytest.raises(UsageError):
                step()
        cluster.wait_for_operations(20)
    for arguments in ({"stopped": ["n1"]}, {"configure": lambda node, spec: spec}):
        with pytest.raises(pytest.fail.Exception, match="use embedded"):  # noqa: SIM117
            with splitbrain.start(system="raft", cluster="sim", **arguments):
                pass


def test_a_stopped_node_keeps_a_daemon_that_serves_all_nodes_unless_it_has_no_other():
    registry = replace(SPEC, name="registry", serves_all_nodes=True)
    assert list_withheld([registry, SPEC]) == [SPEC]
    assert list_withheld([registry]) == [registry]


@pytest.mark.parametrize(
    ("starts_load", "step", "has_load"),
    [(True, PauseLoad(), True), (False, PauseLoad(), False), (False, ResumeLoad(), True)],
)
def test_a_script_has_load_if_it_starts_with_it_or_resumes_it(starts_load, step, has_load):
    calls = (Call(step, SourceLine("test_it.py", 1, "")),)
    assert Script(test="test_it", starts_load=starts_load, calls=calls).has_load == has_load
