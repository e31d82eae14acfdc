"""A start that fails is reported with its cause alone."""

from pathlib import Path

import pytest
from command_line import run_cli

pytestmark = [pytest.mark.embedded, pytest.mark.thorough]

SYSTEM = """
from splitbrain import DaemonSpec


class Own:
    name, facts, usual_nodes = "own", {{}}, 1

    def install(self, host, topology):
        pass

    def daemons(self, node, topology):
        first = ("/bin/sh", "-c", "echo no such setting; exit 3")
        return [
            DaemonSpec(name="store", argv=first, ready_port=7000),
            DaemonSpec(name="proxy", argv=("/bin/true",), after=("{after}",)),
        ]

    def client(self, vocabulary, topology):
        return object
"""


@pytest.mark.parametrize(
    ("after", "cause", "logs"),
    [("store", "no such setting", ["store.log"]), ("stroe", "starts after 'stroe'", [])],
)
def test_logs_of_daemons_that_never_started_are_not_missed(
    tmp_path: Path, after: str, cause: str, logs: list[str]
):
    (tmp_path / "own.py").write_text(SYSTEM.format(after=after))
    done = run_cli("run", "--system", "own.py", "--nemesis", "none", cwd=tmp_path)
    shown = " ".join(done.stdout.split())
    assert cause in shown
    assert "not collected" not in shown
    assert [path.name for path in tmp_path.glob("store/latest/logs/n1/*")] == logs
