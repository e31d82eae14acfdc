"""Sweeps of file operations, on a store with planted bugs and on its correct form."""

import re
import tarfile

import pytest
from swept_project import Project

from splitbrain.engine.store.sweep_file import Outcome

pytestmark = pytest.mark.embedded

WITH_CLIENT = """
from swept_notebook import Notebook

def test_it(splitbrain):
    with splitbrain.start(system=Notebook, options={options}, load=False) as cluster:
        client = cluster.client("n1")
        assert client.write("a", 1)
        assert client.write("b", 2)
        assert client.read("a").result == 1
"""
WITH_DRIVER = """
from swept_notebook import Notebook, call

def read(cluster):
    with cluster.record("read", "a") as reading:
        reading.result = int(call(cluster.address("n1"), "a")) or None

def test_it(splitbrain):
    with splitbrain.start(
        system=Notebook, options={{"bug": "no-sync"}}, workload="none", checkers=["linearizable"],
        after_crash={check},
    ) as cluster:
        with cluster.record("write", "a", 1):
            call(cluster.address("n1"), "a 1")
        read(cluster)
"""


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path, "--cluster embedded --splitbrain-sweep-jobs 2")


def sweep(project, selection, exit_code, **options):
    project.write(WITH_CLIENT.format(options=options))
    return project.run_pytest(f"--splitbrain-sweep={selection}", exit_code=exit_code)


def find_line(word, output):
    return re.search(rf"^  {word} +(.*)", output, re.MULTILINE)[1]


def list_trials(project, outcome):
    return [name for name, it in project.read_outcomes().items() if it is outcome]


def test_a_correct_store_survives_images_and_errors(project):
    output = sweep(project, "files,io-error@n1/sync/log/*", 0)
    outcomes = project.read_outcomes()
    assert {*outcomes.values()} == {Outcome.SURVIVED}
    assert {"kill@n1/write/format.new/1", "torn-write@n1/write/log/1"} <= outcomes.keys()
    assert "io-error@n1/sync/log/1" in outcomes
    assert "only the start" not in output


def test_a_crash_in_the_first_start_is_confirmed_stored_and_exported(project):
    output = sweep(project, "kill@n1/*format*", 1, bug="in-place")
    assert list_trials(project, Outcome.FAILED) == ["kill@n1/write/format/1"]
    assert "no-recovery: notebook on n1 exits: the format is unknown" in output
    assert find_line("proof", output).startswith("confirmed: a real kill")
    with tarfile.open(project.folder / find_line("files", output) / "n1.tar.gz") as image:
        assert [(it.name, it.size) for it in image if it.isfile()] == [
            ("var/lib/notebook/format", 0)
        ]
    assert "the format is unknown" in project.run(find_line("replay", output), 1)


@pytest.mark.slow("CI sweeps this store's files when it is correct, and with two of its bugs")
def test_a_write_must_survive_the_second_restart(project):
    output = sweep(project, "torn-write", 1, bug="torn-tail")
    assert "torn-write@n1/write/log/1" in list_trials(project, Outcome.FAILED)
    assert "1 window" in output
    assert find_line("proof", output).startswith("only modelled")


@pytest.mark.slow("CI sweeps this store's files when it is correct, and with two of its bugs")
@pytest.mark.parametrize("promises", [True, False])
def test_a_power_cut_is_blamed_only_against_a_promise(project, promises):
    selection = "kill@end,data-lost"
    output = sweep(project, selection, int(promises), bug="no-sync", survives_power_cut=promises)
    assert project.read_outcomes()["kill@end"] is Outcome.SURVIVED
    assert bool(list_trials(project, Outcome.FAILED)) is promises
    assert ("promises no durability" in output) is not promises


@pytest.mark.slow("CI sweeps this store's files when it is correct, and with two of its bugs")
@pytest.mark.parametrize("restarts", [True, False])
def test_a_start_at_the_second_attempt_needs_a_supervisor(project, restarts):
    options = {"bug": "second-attempt", "restarts": restarts}
    output = sweep(project, "kill@n1/write/format/1", int(not restarts), **options)
    outcome = Outcome.SECOND_ATTEMPT if restarts else Outcome.FAILED
    assert list_trials(project, outcome) == ["kill@n1/write/format/1"]
    assert "starts only at the second attempt" in output


@pytest.mark.slow("CI decides this without hosts")
def test_a_finding_that_a_real_kill_does_not_repeat_is_unknown(project):
    output = sweep(project, "kill@end", 1, bug="birth")
    assert list_trials(project, Outcome.UNKNOWN) == ["kill@end"]
    assert "a real kill there did not repeat it" in output


@pytest.mark.slow("CI has a sweep that tests nothing, and so does not pass")
def test_a_hang_never_passes(project):
    output = sweep(project, "kill@n1/write/format/1", 1, bug="hang")
    assert "the system does not get ready" in output
    assert list_trials(project, Outcome.FAILED) or "overloaded" in output


@pytest.mark.slow("CI sweeps this store's files when it is correct, and with two of its bugs")
def test_an_ignored_error_is_found_by_a_rerun(project):
    assert "lost-write" in sweep(project, "io-error@n1/write/log/1", 1, bug="ignores-errors")


@pytest.mark.slow("CI sweeps this store's files when it is correct, and with two of its bugs")
def test_one_node_crashes_among_live_peers(project):
    project.write(WITH_CLIENT.format(options={}).replace("load=", "nodes=2, load="))
    project.run("pytest --splitbrain-sweep=node-crash@n1/sync/log/1,kill@n1/sync/log/1", 0)
    assert len(list_trials(project, Outcome.SURVIVED)) == 2


@pytest.mark.slow("CI sweeps this store's files when it is correct, and with two of its bugs")
def test_an_own_driver_checks_the_data_in_its_function(project):
    project.write(WITH_DRIVER.format(check=None))
    assert "only the start was checked" in project.run("pytest --splitbrain-sweep=data-lost", 1)

    project.write(WITH_DRIVER.format(check="read"))
    output = project.run("pytest --splitbrain-sweep=data-lost", 1)
    assert "1 trial: 1 fails" in project.run(find_line("replay", output), 1)


@pytest.mark.slow("CI sweeps this store's files when it is correct, and with two of its bugs")
def test_an_assertion_in_that_function_fails_the_trial(project):
    project.write(WITH_DRIVER.format(check="lambda cluster: pytest.fail('not all there')"))
    output = project.run("pytest --splitbrain-sweep=kill@end", 1)
    assert re.search(
        r"^after-crash: Failed: not all there \(test_it.py:\d+\)", output, re.MULTILINE
    )
