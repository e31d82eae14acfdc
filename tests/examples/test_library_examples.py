"""The job queue, the lock and the cancelled requests of the guides, on their real libraries."""

import pytest

HUNT = ("splitbrain", "hunt", "--for", "1m", "--fail-fast", "--no-shrink", "--workers", "1")
RUN = ("splitbrain", "run", "--time-limit", "4", "--seed", "1")


@pytest.mark.parametrize("name", ["jobs", "lock"])
def test_an_example_has_under_100_lines(repository, name):
    files = (repository / "examples" / name).glob("*.py")
    assert 0 < sum(len(file.read_text().splitlines()) for file in files) < 100


@pytest.mark.slow("CI has hunts that find the bugs of other systems of one's own")
@pytest.mark.wheel
@pytest.mark.embedded
def test_a_hunt_finds_the_lost_job_and_the_fix_passes(example):
    project = example("jobs")
    assert "lost-element" in project.run(*HUNT, "--seed", "1", status=1).stdout
    project.run(*RUN, "--nemesis", "kill", "--option", "fixed=true")


@pytest.mark.slow("CI has hunts that find the bugs of other systems of one's own")
@pytest.mark.wheel
@pytest.mark.embedded
def test_a_hunt_finds_the_stalled_holder_and_both_fixes_pass(example):
    project = example("lock")
    report = project.run(*HUNT, "--seed", "1", "--system", "locks.py:Plain", status=1).stdout
    assert "mutual-exclusion-violation" in report
    assert "fencing" in report
    stalls = ("--nemesis", "none", "--parameter", "stall_ms=5000")
    for name in ("Fenced", "LeaseOnly"):
        project.run(*RUN, *stalls, "--system", f"locks.py:{name}")


@pytest.mark.wheel
@pytest.mark.embedded
def test_redis_py_survives_cancelled_requests(example):
    options = ("--system", "cancelled.py", "--nemesis", "cancel", "--rate", "200")
    example("snippets").run(*RUN, *options)


@pytest.mark.slow("CI has these steps with other systems, and a valid run of PostgreSQL")
@pytest.mark.wheel
@pytest.mark.embedded
def test_postgres_recovers_in_all_scenarios(example):
    assert "11 passed" in example("postgres_recovery").run("pytest").stdout
