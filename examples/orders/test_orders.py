"""The books stay right when sessions end, unless an order takes two transactions."""

from orders import EndSessions

from splitbrain.pytest_plugin import Runner


def test_the_books_are_right(splitbrain: Runner) -> None:
    run = splitbrain.run(nemesis={EndSessions: "db", "kill": "db"}, time_limit=8)
    assert run.valid, run.explanation


def test_two_commits_are_caught(splitbrain: Runner) -> None:
    run = splitbrain.run(
        options={"bug": "two-commits"},
        nemesis={EndSessions: "db", "kill": "api"},
        time_limit=8,
    )
    assert "wrong-total" in run.anomalies, run.explanation
