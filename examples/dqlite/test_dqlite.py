"""dqlite stays linearizable while a follower is killed, and the follower joins again."""

from pathlib import Path

HERE = Path(__file__).parent


def test_a_follower_is_killed(splitbrain):
    run = splitbrain.run(
        system=str(HERE / "dqlite.py"),
        schedule=HERE / "kill-follower.json",
        time_limit=10,
        rate=30,
    )
    assert run.valid, run.explanation
