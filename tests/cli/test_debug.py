"""`run --debug` and `pytest --splitbrain-debug`, and the clock that waits for a debugger."""

import asyncio
import io
import pdb  # noqa: T100
import sys
import time
from contextlib import closing
from pathlib import Path

import pytest
from pseudo_terminal import Terminal

from splitbrain import ConnectedClient, Ok, load_evidence
from splitbrain.cli.main import run_command
from splitbrain.core.exit_code import BAD_USAGE
from splitbrain.user_code.debug_clock import DEBUG_CLOCK
from splitbrain.user_code.watchdog import TimeLimits, watched

RUN = ("run", "--debug", "--cluster=sim", "--nodes=3", "--time-limit=2", "--seed=1")
LIMIT_S = 1.0


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.thorough
def test_no_timeout_counts_the_time_at_a_prompt():
    class SlowUser(io.StringIO):
        def readline(self):
            time.sleep(1.3 * LIMIT_S)
            return "next\n"

    class Client(ConnectedClient):
        async def connect(self, timeout_s):
            debugger = pdb.Pdb(stdin=SlowUser(), stdout=io.StringIO(), readrc=False)
            debugger.reset()
            debugger.interaction(sys._getframe(), None)
            return await asyncio.sleep(0.01, "connection")

        async def read(self, connection, key, argument):
            return await asyncio.sleep(0.01, Ok(1))

    limits = TimeLimits(idle_s=LIMIT_S, total_s=LIMIT_S)
    with DEBUG_CLOCK.debugging(), closing(Client()) as client:
        assert watched(lambda: client.invoke("read", 1, None, LIMIT_S), limits) == Ok(1)
    assert DEBUG_CLOCK.stopped_ns() == 0


@pytest.mark.thorough
@pytest.mark.parametrize(("more", "clients"), [((), 1), (("--concurrency=3",), 3)])
def test_each_operation_and_fault_is_printed(more, clients, capsys):
    run_command([*RUN, "--nemesis=kill", "--interval=1", *more])
    printed, evidence = capsys.readouterr().err, load_evidence("store/latest")
    assert evidence.facts["clients"]["concurrency"] == clients
    assert printed.count(" invoke ") == len(evidence.history) > 0
    assert printed.count(" ok  ") == sum(op.outcome == "ok" for op in evidence.history)
    assert "fault kill-1 active" in printed


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("role", "body"),
    [
        ("checker", "def check(self, evidence): helper()"),
        ("nemesis", "def inject(self, testbed, resolved): helper()"),
        ("workload", "async def process(self, client): helper()\n def checkers(*_): return []"),
        ("system", "helper()"),
    ],
)
def test_the_traceback_of_any_plugin_is_printed_once(role, body, capsys):
    head = f"import splitbrain as sb\ndef helper(): 1 / 0\nclass Own(sb.{role.title()}):"
    vocabulary = "vocabulary = sb.Vocabulary.of('read')"
    Path(f"raising_{role}.py").write_text(f"{head}\n {vocabulary}\n {body}\n")
    run_command([*RUN, f"--{role}=raising_{role}.py"])
    assert capsys.readouterr().err.count("line 2, in helper") == 1


@pytest.mark.parametrize("option", ["--test-count=2", "--client-processes=2", "--cluster=replay"])
def test_what_has_no_terminal_is_refused(option, capsys):
    assert run_command([*RUN, option]) == BAD_USAGE
    assert "--debug" in capsys.readouterr().err


IN_PYTEST = """
import splitbrain as sb

class Stops(sb.Checker):
    calls = 0

    def check(self, evidence):
        self.calls += 1
        if self.calls == 1:
            breakpoint()
        print("still", "shown")
        return sb.Verdict.of([])

def test(splitbrain):
    assert splitbrain.run(cluster="sim", nodes=3, nemesis="none", time_limit=2, checker=Stops)
    print("captured", "again")
"""


@pytest.mark.slow("other cases in CI take all its branches", but=["True"])
@pytest.mark.parametrize("is_separate", [False, True])
def test_pytest_gives_its_terminal_to_the_run(monkeypatch, is_separate):
    Path("test_stops.py").write_text(IN_PYTEST)
    Path("conftest.py").write_text(
        "from splitbrain.cli import from_python\n"
        f"from_python.needs_own_program = lambda _: {is_separate}"
    )
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    words = ("pytest", "-p", "splitbrain.pytest_plugin", "--splitbrain-debug")
    with closing(Terminal(*words)) as terminal:
        assert "p0 n1 invoke" in terminal.until("(Pdb) ")
        terminal.type("continue\n")
        code, output = terminal.finish()
    assert code == 0, output
    assert "still shown" in output
    assert "captured again" not in output
