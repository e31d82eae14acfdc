"""What accepting a finding covers, and what it must not cover."""

import re
from dataclasses import replace
from itertools import product

import pytest
from failing_runs import (
    ALL,
    BAD_CATCH_UP,
    DELAY,
    LOCAL_READS,
    LOST_IN_FAILOVER,
    NO_SYNC,
    POWER,
    accept,
    crash,
    hunted,
    missed,
    outage,
    run,
)
from msgspec import structs

from splitbrain import catalog
from splitbrain.cli.main import run_command
from splitbrain.core.errors import UsageError
from splitbrain.core.exit_code import BAD_USAGE, INVALID, VALID
from splitbrain.core.findings import FORMER_SIGNATURE, Trigger
from splitbrain.engine.findings.accepted import AcceptedFinding, as_toml, read_accepted
from splitbrain.engine.findings.earlier import read_earlier_findings
from splitbrain.engine.findings.mistakes import describe_likely_mistakes
from splitbrain.search.hunt.write_up import remember_finding

KILL = [("kill", "n1", 12, 20)]
SEGFAULT = "killed by SIGSEGV"


def entry(*anomalies, triggers=("power-cut",), system="mydb.py", **more):
    anomalies = anomalies or ("linearizable: lost-write",)
    return AcceptedFinding(
        name="it",
        reason="issue 7",
        system=system,
        anomalies=anomalies,
        triggers=tuple(map(Trigger, triggers)),
        **more,
    )


def is_accepted(result, *entries):
    return hunted([result], accepted=entries).exit_code == VALID


def test_an_accepted_finding_is_counted_and_avoided_but_does_not_fail(tmp_path):
    [accepted] = accept([NO_SYNC[0], NO_SYNC[2]], tmp_path, reason='a "known"\n[[bug]] \x7f é')
    assert accepted.is_about("/elsewhere/mydb.py:MyDb")
    assert not accepted.is_about("other.py")
    hunt = hunted(NO_SYNC, accepted=[accepted])
    [entry] = hunt.summary().failures
    assert (hunt.exit_code, entry.seeds) == (VALID, [0, 1, 2])
    assert entry.accepted == 'a "known"\n[[bug]] \x7f é'
    assert accepted.avoid == ("loses-unsynced",)


@pytest.mark.parametrize(
    "other",
    [
        *LOCAL_READS,
        BAD_CATCH_UP,
        LOST_IN_FAILOVER,
        run(POWER, crash("another crash", 21)),
        run(POWER, outage(50)),
        run(POWER, missed("thin-air-read", 10, 22)),
        run([("disk", "n1", 12, 20)], crash("short log", 21)),
        run(
            [*POWER, ("kill", "n2", 42, 50)],
            missed("lost-write", 10, 22),
            missed("lost-write", 40, 60),
        ),
    ],
)
def test_an_accepted_finding_hides_no_other_bug(other, tmp_path):
    assert hunted([other], accepted=accept(NO_SYNC, tmp_path)).exit_code == INVALID


def test_accepting_stale_reads_does_not_accept_a_loss(tmp_path):
    accepted = accept([run(POWER, missed("stale-read", 10, 22))], tmp_path)
    assert hunted([NO_SYNC[1]], accepted=accepted).exit_code == INVALID


def test_accept_keeps_comments_and_names_the_findings_that_exist(tmp_path, capsys):
    (tmp_path / "accepted.toml").write_text("# ours\r\n", encoding="utf-8-sig")
    assert accept(NO_SYNC, tmp_path) == accept(NO_SYNC, tmp_path)
    assert (tmp_path / "accepted.toml").read_text().startswith("# ours")
    assert run_command(["accept", "lost", "--reason=x", f"--store={tmp_path}"]) == BAD_USAGE
    assert "the latest are lost-write" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        ('"issue 7"', '" "', "needs a reason"),
        ('["power-cut"]', "[]", "one trigger"),
        ('"logs: crash-in-log"', '"crash-in-log"', "with its checker"),
        ("avoid", "avid", "avid"),
        ("[[finding]]", "[[", "line"),
    ],
)
def test_a_mistake_in_the_file_is_named(tmp_path, old, new, error):
    accept(NO_SYNC, tmp_path)
    file = tmp_path / "accepted.toml"
    file.write_text(file.read_text().replace(old, new))
    with pytest.raises(UsageError, match=error):
        read_accepted(file)


@pytest.mark.parametrize(
    ("named", "hunted_system", "is_about"),
    [
        ("mydb.py:Fast", "db/mydb.py:Fast", True),
        ("mydb.py:Fast", "db/mydb.py:Safe", False),
        ("mydb.py:Fast", "mydb.py", True),
        ("mydb.py", "mydb.py:Safe", True),
        ("mydb.py:Fast", "other.py:Fast", False),
        ("etcd", "etcd", True),
    ],
)
def test_an_entry_is_about_one_file_and_class(named, hunted_system, is_about):
    assert entry(system=named).is_about(hunted_system) == is_about


def test_only_the_listed_signatures_are_accepted():
    accepted = entry("logs: crash-in-log", signatures=("a, in f",))
    assert is_accepted(run(POWER, crash("a, in f", 21)), accepted)
    assert not is_accepted(run(POWER, crash("a, in g", 21)), accepted)
    assert not is_accepted(run(POWER, crash("a, in f", 21)), entry("logs: crash-in-log"))


def test_an_accepted_crash_explains_an_outage_only_in_its_own_run():
    accepted = entry("logs: crash-in-log", "recovery: no-recovery", signatures=("a, in f",))
    assert is_accepted(run(POWER, crash("a, in f", 21), outage(22)), accepted)
    assert not is_accepted(run(POWER, outage(22)), accepted)
    assert is_accepted(run(POWER, outage(22)), entry("recovery: no-recovery"))


def test_wrong_data_is_accepted_without_the_crash_that_once_came_with_it():
    accepted = entry("linearizable: lost-write", "logs: crash-in-log", signatures=("a, in f",))
    assert is_accepted(run(POWER, missed("lost-write", 10, 22)), accepted)


@pytest.mark.parametrize(
    ("listed", "trigger", "seen", "expected"),
    [
        ("lost-write", "power-cut", "lost-element", True),
        ("lost-write", "power-cut", "stale-read", True),
        ("lost-write", "power-cut", "thin-air-read", False),
        ("stale-read", "power-cut", "nonlinearizable", True),
        ("stale-read", "power-cut", "stale-read", True),
        ("nonlinearizable", "power-cut", "stale-read", False),
        ("thin-air-read", "power-cut", "lost-write", False),
        ("lost-write", "any", "lost-write", True),
        ("lost-write", "any", "lost-element", False),
        ("stale-read", "any", "nonlinearizable", False),
    ],
)
def test_other_names_of_an_anomaly_are_covered_only_with_a_trigger(listed, trigger, seen, expected):
    accepted = entry(f"linearizable: {listed}", triggers=[trigger])
    assert is_accepted(run(POWER, missed(seen, 10, 22)), accepted) == expected


def test_stale_reads_are_accepted_under_their_name_in_other_checkers():
    seen = run(POWER, missed("read-your-writes-violation", 10, 22))
    assert is_accepted(seen, entry("linearizable: stale-read"))


def test_a_delay_counts_only_where_nothing_else_happened():
    accepted = entry("linearizable: stale-read", triggers=["slowness"])
    assert is_accepted(run([DELAY], missed("stale-read", 15, 40)), accepted)
    assert not is_accepted(BAD_CATCH_UP, accepted)


def test_a_trigger_that_is_not_the_likeliest_counts_too():
    both = run([*KILL, ("clock", "n1", 13, 30)], missed("stale-read", 10, 22))
    for trigger in ("outage", "clock"):
        assert is_accepted(both, entry("linearizable: stale-read", triggers=[trigger]))


def test_anomalies_that_come_with_the_same_fault_as_an_accepted_one_need_no_trigger():
    accepted = entry("linearizable: stale-read", triggers=["lagging-node"])
    faults = [("kill", "n1", 10, 30)]
    lagging, other = missed("stale-read", 15, 40), missed("stale-read", 15, 40, node="n3")
    assert not is_accepted(run(faults, other), accepted)
    assert is_accepted(run(faults, lagging, other), accepted)


def test_an_accepted_finding_never_takes_in_a_new_one():
    accepted = entry("linearizable: stale-read")
    runs = [run(POWER, missed(name, 10, 22)) for name in ("stale-read", "lost-write")]
    for ordered in (runs, runs[::-1]):
        findings = hunted(ordered, accepted=[accepted]).findings
        assert [finding.is_accepted for finding in findings] == [False, True]


def test_a_fault_after_an_anomaly_is_not_its_trigger():
    assert not is_accepted(run([("power", ALL, 30, 40)], missed("stale-read", 10, 22)), entry())


def test_an_entry_of_an_earlier_release_accepts_its_crash_now_that_it_has_frames():
    found = crash(f"{SEGFAULT}, in commit", 21)
    found = replace(found, evidence=({**found.evidence[0], FORMER_SIGNATURE: SEGFAULT},))
    anomalies = ("logs: crash-in-log", "recovery: no-recovery")
    assert is_accepted(run(POWER, found, outage(22)), entry(*anomalies, signatures=(SEGFAULT,)))
    assert not is_accepted(
        run(POWER, found), entry(*anomalies, signatures=(f"{SEGFAULT}, in load",))
    )


RUNS = [
    *NO_SYNC,
    *LOCAL_READS,
    BAD_CATCH_UP,
    LOST_IN_FAILOVER,
    run([DELAY], missed("stale-read", 15, 40)),
    run([], missed("stale-read", 15, 40)),
    run(POWER, missed("lost-write", 10, 22)),
    run(POWER, outage(22)),
    run(POWER, missed("thin-air-read", 10, 22)),
    run(KILL, crash(SEGFAULT, 21)),
]


@pytest.mark.thorough
def test_known_skips_exactly_the_findings_that_a_hunt_accepts(tmp_path):
    entries, stored = [], []
    for number, result in enumerate(RUNS):
        store = tmp_path / str(number)
        store.mkdir()
        entries.append(accept([result], store))
        for finding in hunted([result], store).findings:
            remember_finding(finding, store)
        stored.append((result, read_earlier_findings(store, result.plan.system)))
    for accepted, (result, earlier) in product(entries, stored):
        known = [finding.as_known_finding() for finding in accepted]
        is_skipped = all(finding.is_accepted(known) for finding in earlier)
        assert is_skipped == is_accepted(result, *accepted)


@pytest.mark.parametrize(("signature", "warns"), [(SEGFAULT, True), (f"{SEGFAULT}, in f", False)])
def test_accepting_a_crash_without_frames_warns_now_and_in_each_hunt(
    tmp_path, capsys, signature, warns
):
    accepted = accept([run(KILL, crash(signature, 21))], tmp_path)
    assert ("also accepts other bugs" in capsys.readouterr().out) == warns
    assert len([*describe_likely_mistakes(accepted, "mydb.py")]) == warns


@pytest.mark.parametrize(
    ("finding", "warning"),
    [
        (
            entry("linearizable: stale-raed"),
            "unknown anomaly 'stale-raed': did you mean 'stale-read'?",
        ),
        (entry("raft: double-votes"), "did you mean 'double-vote'?"),
        (
            entry(system="mybd.py"),
            "is ignored, since its system is 'mybd.py': did you mean 'mydb.py'?",
        ),
        (entry(system="mydb.py:MyDB"), "did you mean 'mydb.py:MyDb'?"),
        (entry(system="postgress"), "did you mean 'postgres'?"),
        (entry(system="unheard-of"), "there is no system 'unheard-of'"),
        (entry("mine: stale-reads", signatures=("of my checker",)), None),
        (entry("list-append: G2-item-realtime"), None),
        (entry("linearizable: stale-raed", system="etcd"), None),
        (entry(system="mydb2.py"), None),
        (entry(system="elsewhere.py"), None),
    ],
)
def test_a_misspelt_name_is_reported_but_another_system_is_not(tmp_path, finding, warning):
    (tmp_path / "mydb2.py").touch()
    lines = [*describe_likely_mistakes([finding], f"{tmp_path}/mydb.py:MyDb")]
    assert [warning in line for line in lines] == [True] * bool(warning)


def test_no_documented_anomaly_counts_as_misspelt(repository):
    page = (repository / "docs/reference/anomalies.md").read_text()
    row = r"^\| (`[^|]*)\||^\| \[[^|]*(?:checkers|reference)/[^|]*\|(.*)"
    cells = re.findall(row, page, re.MULTILINE)
    names = {*re.findall("`([^`]+)`", " ".join(map("".join, cells)))} - {*catalog.CHECKERS}
    assert {"lost-write", "double-vote"} < names
    assert not [*describe_likely_mistakes([entry(*(f"raft: {name}" for name in names))], "mydb.py")]


def test_a_hunt_prints_the_warnings_about_its_file(tmp_path, capsys):
    file = tmp_path / "accepted.toml"
    file.write_text(as_toml(entry("linearizable: stale-raed", system="raft")))
    unwritable = f"--summary={tmp_path}/missing/a.md"  # ends the hunt before its first run
    run_command(["hunt", "--system=raft", "--cluster=sim", f"--accepted={file}", unwritable])
    assert "warning: the accepted finding it names the unknown anomaly" in capsys.readouterr().err


def test_accepting_a_finding_accepts_each_variant_and_its_former_name_only_one(tmp_path):
    invented = missed("thin-air-read", 10, 23)
    cut = run(POWER, missed("lost-write", 10, 22), invented)
    killed = run([("kill", ALL, 12, 20)], missed("lost-write", 10, 22))
    both = accept([cut, killed], tmp_path)
    assert hunted([cut, killed], accepted=both).exit_code == VALID
    assert not is_accepted(run([("kill", ALL, 12, 20)], invented), *both)
    options = ["--reason=x", f"--store={tmp_path}", f"--accepted={tmp_path}/one.toml"]
    assert run_command(["accept", "lost-write-power-cut", *options]) == 0
    one = read_accepted(tmp_path / "one.toml")
    assert (is_accepted(cut, *one), is_accepted(killed, *one)) == (True, False)


def test_a_new_finding_never_has_the_name_of_an_accepted_one():
    accepted = [structs.replace(entry(), name="lost-write")]
    hunt = hunted([run(POWER, missed("lost-write", 10, 22)), LOST_IN_FAILOVER], accepted=accepted)
    names = {finding.name: finding.accepted for finding in hunt.summary().failures}
    assert names == {"lost-write": "issue 7", "lost-write-2": None}
    [alone] = hunted([LOST_IN_FAILOVER]).findings.summaries(["lost-write"])
    assert alone.name == "lost-write-2"
