"""Test the demonstration on embedded hosts."""

from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain.core.evidence import Evidence
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly, Status, Verdict, invalid, valid
from splitbrain.demos import embedded


def result(status: Status, **verdicts: Verdict) -> RunResult:
    return RunResult(
        label="raft register",
        path=Path("run"),
        status=status,
        verdicts=verdicts,
        evidence=Evidence(),
    )


def broken(name: str) -> Verdict:
    return invalid([Anomaly(name=name, explanation="it must not be")])


def test_demo_runs_the_correct_system_and_three_bugs() -> None:
    correct, *bugs = embedded.scenes()
    assert correct.bug is None
    assert "partition,kill,pause,clock" in correct.arguments
    assert [scene.bug.name for scene in bugs if scene.bug] == list(embedded.BUGS)
    assert all(("--bug", scene.name) == scene.arguments[1:3] for scene in bugs)


def test_the_correct_system_must_be_valid() -> None:
    correct = embedded.scenes()[0]
    good = result(Status.VALID, linearizable=valid())
    assert correct.as_expected(good)
    assert not correct.as_expected(replace(good, failure="the harness failed"))
    assert not correct.as_expected(result(Status.UNKNOWN))
    assert not correct.as_expected(result(Status.INVALID, linearizable=broken("stale-read")))


@pytest.mark.parametrize("position", [1, 2, 3])
def test_a_bug_must_be_found_by_its_checker_under_its_name(position: int) -> None:
    scene = embedded.scenes()[position]
    assert scene.bug is not None
    found = {scene.bug.checker: broken(scene.bug.anomaly)}
    assert scene.as_expected(result(Status.INVALID, **found))
    assert not scene.as_expected(result(Status.INVALID, **{scene.bug.checker: broken("other")}))
    assert not scene.as_expected(result(Status.INVALID, stats=broken(scene.bug.anomaly)))
    assert not scene.as_expected(result(Status.VALID, linearizable=valid()))


@pytest.mark.parametrize(
    ("name", "first", "is_repeated"),
    [
        ("correct", result(Status.INVALID, linearizable=broken("stale-read")), False),
        ("correct", replace(result(Status.UNKNOWN), failure="the harness failed"), False),
        ("correct", result(Status.UNKNOWN), True),
        ("early-effect", result(Status.VALID), True),
    ],
)
def test_only_misses_and_unknown_runs_are_repeated(name, first, is_repeated, monkeypatch, tmp_path):
    played = []

    def expected(scene):
        if scene.bug is None:
            return result(Status.VALID)
        return result(Status.INVALID, **{scene.bug.checker: broken(scene.bug.anomaly)})

    def play(planned, store, console, **_):
        played.append([scene.name for scene in planned])
        results = {scene.name: expected(scene) for scene in planned}
        return results | {name: first} if len(played) == 1 else results

    monkeypatch.setattr(embedded.embedded, "status", lambda: ("ok", []))
    monkeypatch.setattr(embedded.tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(embedded, "_play", play)
    assert (embedded.main(), played[1:]) == ((0, [[name]]) if is_repeated else (1, []))


@pytest.mark.parametrize(
    ("status", "what", "is_simulated"),
    [
        ("MISSING", "Linux", True),
        ("DEGRADED", "nft, for partitions", True),
        ("DEGRADED", "users other than root on the hosts", False),
    ],
)
def test_the_simulator_stands_in_for_hosts(status, what, is_simulated, monkeypatch, tmp_path):
    played = []
    monkeypatch.setattr(embedded.embedded, "status", lambda: (status, [(what, "get it")]))
    monkeypatch.setattr(embedded.tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(embedded, "_play", lambda planned, *_: played.extend(planned))
    embedded.main()
    assert ["sim" in scene.arguments for scene in played] == [is_simulated] * 4


@pytest.mark.slow("CI runs the demo on hosts, and finds each of its bugs in the simulator")
def test_the_simulator_shows_the_same_bugs(monkeypatch, tmp_path, capfd):
    monkeypatch.setattr(embedded.embedded, "status", lambda: ("MISSING", [("root", "use sudo")]))
    monkeypatch.setattr(embedded.tempfile, "tempdir", str(tmp_path))
    assert embedded.main() == 0
    printed = capfd.readouterr()
    *lines, last = (printed.err + printed.out).splitlines()
    assert len(lines) < 100
    for checker in ("linearizable", "causal", "regular"):
        assert f"✗ {checker}: " in printed.out
    assert last == "these runs were simulated; real nodes need root (use sudo)"
